//! Makes one fault last longer than the store's allowed recovery time, so that the unaffected nodes must serve clients
//! during the fault.

use std::time::Duration;

use keyquake_nemesis::generate::last_heal;
use keyquake_nemesis::{PlannedFault, Target};
use keyquake_systems::StoreFacts;

/// The time by which a long fault outlasts the recovery bound.
const MARGIN: Duration = Duration::from_secs(4);
/// The part of the margin that unplanned reconnect backoff may use up.
const BACKOFF_TOLERANCE: Duration = Duration::from_secs(1);
/// The part of a default run that a long fault replaces. The run is extended by the rest of the fault.
const SLOT: Duration = Duration::from_secs(9);
const FAULT_GAP: Duration = Duration::from_secs(1);

/// Returns the shortest duration of a long fault.
pub fn long_hold(recovery_bound: Duration) -> Duration {
    recovery_bound + MARGIN
}

/// Returns whether the fault at `position` is a long one that `backoff` would cut short. A slow restart causes more
/// reconnect backoff than the plan allows for, and the fault would then end before the recovery bound has expired.
pub fn is_cut_short(
    faults: &[PlannedFault],
    position: usize,
    backoff: Duration,
    recovery_bound: Duration,
) -> bool {
    let planned = &faults[position];
    planned.kind.isolates.is_some()
        && planned.hold >= long_hold(recovery_bound)
        && backoff > longest_backoff(faults, position) + BACKOFF_TOLERANCE
}

/// Returns the longest backoff that the faults before `position` cause if they keep to the plan.
fn longest_backoff(faults: &[PlannedFault], position: usize) -> Duration {
    faults[position].at.saturating_sub(faults[0].at)
}

/// Makes the first fault that isolates a single node a long one, and drops the faults that would overlap it. Returns
/// the schedule and the run's duration, which exceeds `time` only if it `may_extend`. Returns `None` if no fault fits.
pub fn with_long_fault(
    faults: &[PlannedFault],
    time: Duration,
    may_extend: bool,
    has_pauses: bool,
    store: &StoreFacts,
) -> Option<(Vec<PlannedFault>, Duration)> {
    let position = faults.iter().position(|planned| {
        let hits_one = match &planned.target {
            Target::Leader | Target::LeaderOf(_) | Target::Follower => true,
            Target::Nodes(nodes) => nodes.len() == 1,
            _ => false,
        };
        planned.kind.isolates.is_some() && hits_one
    })?;
    let at = faults[position].at;
    // The bound starts only once the nodes have reconnected after the earlier faults.
    let backoff = store.max_backoff.min(longest_backoff(faults, position));
    let bound = store.recovery_bound;
    // An outage counts only while clients send requests. The margin covers one pause, but a longer fault has several.
    let pauses = if has_pauses {
        long_hold(bound).saturating_sub(SLOT) / 2
    } else {
        Duration::ZERO
    };
    let hold = long_hold(bound) + backoff + pauses;
    let slot = if may_extend { hold.min(SLOT) } else { hold };
    if at + slot > Duration::from_millis(last_heal(time)) {
        return None;
    }
    let added = hold - slot;
    let mut faults = faults.to_vec();
    faults[position].hold = hold;
    let mut later = faults.split_off(position + 1);
    later.retain(|planned| planned.at >= at + slot + FAULT_GAP);
    later.iter_mut().for_each(|planned| planned.at += added);
    faults.append(&mut later);
    Some((faults, time + added))
}

#[cfg(test)]
mod tests {
    use keyquake_nemesis::{KILL, PARTITION_HALVES};

    use super::*;

    #[test]
    fn only_unplanned_backoff_cuts_a_long_fault_short() {
        let seconds = Duration::from_secs;
        let check = |hold, backoff| {
            let faults = [(2_000, 1_000), (9_000, hold)]
                .map(|(at, hold)| PlannedFault::held(at, hold, &KILL, Target::Leader));
            is_cut_short(&faults, 1, seconds(backoff), seconds(15))
        };
        assert!(check(26_000, 18));
        assert!(!check(26_000, 7));
        assert!(!check(3_000, 18));
    }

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
        let long = |faults: &[PlannedFault], store: &str, may_extend| {
            let store = keyquake_systems::facts(store.parse().unwrap());
            let (faults, time) = with_long_fault(faults, time, may_extend, false, &store)?;
            let seconds = |one: &PlannedFault| (one.at.as_secs(), one.hold.as_secs());
            Some((Vec::from_iter(faults.iter().map(seconds)), time.as_secs()))
        };
        for (store, hold) in [("etcd", 9), ("nats", 19), ("elastickv", 23), ("vault", 24)] {
            let expected = (vec![(2, 2), (6, hold), (7 + hold, 2)], 21 + hold);
            assert_eq!(long(&generated, store, true), Some(expected), "{store}");
        }
        assert_eq!(
            long(&generated, "etcd", false),
            long(&generated, "etcd", true)
        );
        assert_eq!(long(&generated, "vault", false), None);
        let nats = keyquake_systems::facts("nats".parse().unwrap());
        let (paused, _) = with_long_fault(&generated, time, true, true, &nats).unwrap();
        assert_eq!(paused[1].hold.as_secs(), 24);
        assert_eq!(long(&generated[3..], "etcd", true), None);
        assert_eq!(long(&generated[..1], "etcd", true), None);
    }
}
