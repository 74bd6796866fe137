//! Extends each generated clock fault so that it overlaps the next fault. Clock skew is mostly harmful in combination
//! with another fault. For example, an overlong lease only matters if the leader is isolated.

use std::time::Duration;

use keyquake_nemesis::{PlannedFault, planned_clock_change};

/// How long an extended clock fault outlasts the fault that it overlaps. This is shorter than the fault-free period
/// that follows.
const HEALED_AFTER: Duration = Duration::from_millis(500);

/// Extends the clock faults in a schedule of consecutive faults.
pub fn over_next_faults(schedule: &mut [PlannedFault]) {
    for index in 1..schedule.len() {
        let next = &schedule[index];
        let (end, is_of_clocks) = (next.at + next.hold, next.kind.needs_clocks);
        let planned = &mut schedule[index - 1];
        // Don't extend a fault that speeds up the monotonic clock. Its healing time grows with its duration, which
        // would delay the rest of the schedule.
        let heals_at_once =
            planned_clock_change(planned).is_some_and(|change| change.monotonic_drift <= 0.0);
        if heals_at_once && !is_of_clocks {
            planned.hold = end + HEALED_AFTER - planned.at;
        }
    }
}

#[cfg(test)]
mod tests {
    use keyquake_nemesis::generate::generate;
    use keyquake_nemesis::{CLOCK, KILL, NETWORK_HOLD, validate};

    use super::*;

    #[test]
    fn only_clock_faults_overlap_the_next_fault() {
        let mut overlaps = 0;
        for seed in 0..50 {
            let mut schedule = generate(
                seed,
                Duration::from_secs(40),
                3,
                &[&CLOCK, &KILL, &NETWORK_HOLD],
            );
            over_next_faults(&mut schedule);
            validate(&schedule, 3, 0).unwrap();
            for pair in schedule
                .windows(2)
                .filter(|pair| pair[0].at + pair[0].hold > pair[1].at)
            {
                assert!(
                    pair[0].kind.needs_clocks && !pair[1].kind.needs_clocks,
                    "{seed}"
                );
                overlaps += 1;
            }
        }
        assert!(overlaps > 50, "{overlaps}");
    }
}
