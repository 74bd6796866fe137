//! Makes one fault last longer than the store's allowed recovery time, so that the unaffected nodes must serve clients
//! during the fault.

use std::time::Duration;

use keyquake_nemesis::generate::last_heal;
use keyquake_nemesis::{PlannedFault, Target};

const HOLD: Duration = Duration::from_secs(9);
const FAULT_GAP: Duration = Duration::from_secs(1);

/// Extends the first fault that isolates a single node to [`HOLD`], and drops the faults that would overlap it.
/// Returns `None` if there is not enough time.
pub fn with_long_fault(faults: &[PlannedFault], time: Duration) -> Option<Vec<PlannedFault>> {
    let end = Duration::from_millis(last_heal(time));
    let hits_one = |target: &Target| match target {
        Target::Leader | Target::LeaderOf(_) | Target::Follower => true,
        Target::Nodes(nodes) => nodes.len() == 1,
        _ => false,
    };
    let may_last = |planned: &PlannedFault| {
        planned.kind.isolates.is_some() && hits_one(&planned.target) && planned.at + HOLD <= end
    };
    let position = faults.iter().position(may_last)?;
    let mut faults = faults.to_vec();
    faults[position].hold = HOLD;
    let over = faults[position].at + HOLD + FAULT_GAP;
    let later = faults.split_off(position + 1).into_iter();
    faults.extend(later.filter(|planned| planned.at >= over));
    Some(faults)
}

#[cfg(test)]
mod tests {
    use keyquake_nemesis::{KILL, PARTITION_HALVES};

    use super::*;

    #[test]
    fn extends_one_fault_and_drops_overlapping_ones() {
        let time = Duration::from_secs(30);
        let fault = |at, kind| PlannedFault::held(at, 2_000, kind, Target::Leader);
        let generated = [
            fault(2_000, &PARTITION_HALVES),
            fault(6_000, &KILL),
            fault(10_000, &KILL),
            fault(16_000, &KILL),
        ];
        let faults = with_long_fault(&generated, time).expect("time enough");
        let held: Vec<_> = faults.iter().map(|one| one.hold.as_secs()).collect();
        assert_eq!(held, [2, 9, 2]);
        assert_eq!(faults[2], generated[3]);
        assert_eq!(with_long_fault(&generated[3..], time), None);
        assert_eq!(with_long_fault(&generated[..1], time), None);
    }
}
