//! Generates the schedule of a trial whose faults outlast the store's recovery bound.
//!
//! An outage that lasts as long as a fault is a violation only if it exceeds that bound. Brief faults therefore cannot
//! reveal a store that never fails over, waits for a lagging member, or depends on its clock.

use std::time::Duration;

use keyquake_nemesis::generate::{FAULT_GAP, HOLD, last_heal, possible, target};
use keyquake_nemesis::{CLOCK, FaultKind, PlannedFault, SeededRng, Target, confine_damage};
use toml::{Table, Value};

use crate::generate::draft::Draft;
use crate::generate::kind::{ClusterSize, OtherFaults, Preferences, TrialKind};
use crate::generate::long_fault::long_hold;
use crate::generate::state::keep_steady;
use crate::generate::swarm;

pub static SUSTAINED: TrialKind = TrialKind {
    name: "sustained",
    share: |_| 2,
    prefers: Preferences::of_size(ClusterSize::Tolerant),
    faults: &[|kind| kind == &CLOCK],
    other_faults: OtherFaults::Stopping,
    schedule,
    ..TrialKind::BASE
};

const KEY: [u8; 32] = *b"keyquake sustained_______ plan 1";
/// The range of times that are added to the shortest long fault, in milliseconds. An outage may start only after an
/// election, or once a backlog has built up.
const MARGIN: (u64, u64) = (1_000, 2_500);
/// Clock offsets that exceed typical election timeouts and leases. Other trials cover small offsets and drift.
const OFFSETS: [&str; 6] = ["3s", "-3s", "30s", "-30s", "10m", "-10m"];

fn schedule(draft: &mut Draft<'_>) {
    let (plan, allowed) = (&draft.plan, &draft.allowed);
    let Some(faults) = generate(
        plan.seed,
        plan.time,
        plan.cluster.nodes,
        &allowed.faults,
        draft.store.recovery_bound,
    ) else {
        return swarm::random(draft);
    };
    draft.set_faults(faults);
    keep_steady(&mut draft.plan);
}

/// Checks whether the store must keep serving during this fault, even if it targets the leader.
fn is_tolerated(kind: &FaultKind, nodes: u16) -> bool {
    kind.needs_clocks || (kind.isolates.is_some() && nodes >= 3)
}

/// Returns the shortest duration of a trial, in steps of 5 s, that has room for two faults that outlast the bound.
pub fn sustained_time(recovery_bound: Duration) -> Duration {
    let needed_ms = 2 * (FAULT_GAP.1 + long_hold(recovery_bound).as_millis() as u64 + MARGIN.1);
    let mut time = Duration::ZERO;
    while last_heal(time) < needed_ms {
        time += Duration::from_secs(5);
    }
    time
}

/// Generates consecutive faults of the `enabled` kinds. Those that the store must tolerate outlast `recovery_bound`, as
/// far as time allows. Returns `None` if no fault can last that long.
fn generate(
    seed: u64,
    time: Duration,
    nodes: u16,
    enabled: &[&'static FaultKind],
    recovery_bound: Duration,
) -> Option<Vec<PlannedFault>> {
    let mut rng = SeededRng::new(KEY, seed);
    let mut kinds = rng.shuffled(&possible(nodes, enabled));
    // Start with the long faults, because brief ones can fill the remaining time.
    kinds.sort_by_key(|kind| !is_tolerated(kind, nodes));
    let end = last_heal(time);
    let mut at = rng.between(FAULT_GAP);
    let mut schedule = Vec::new();
    for kind in kinds.into_iter().cycle() {
        let long = long_hold(recovery_bound).as_millis() as u64 + rng.between(MARGIN);
        let fault = if is_tolerated(kind, nodes) && at + long <= end {
            long_fault(&mut rng, at, long, kind)
        } else if !schedule.is_empty() && at + HOLD.0 <= end {
            let hold = rng.between(HOLD).min(end - at);
            let target = target(&mut rng, kind, nodes);
            PlannedFault::generated(&mut rng, at, hold, kind, target)
        } else {
            break;
        };
        at += fault.hold.as_millis() as u64 + rng.between(FAULT_GAP);
        schedule.push(fault);
    }
    confine_damage(&mut schedule, nodes);
    (!schedule.is_empty()).then_some(schedule)
}

/// Returns a fault on the leader. An isolated leader tests the failover, and then lags like any other member.
fn long_fault(rng: &mut SeededRng, at: u64, hold: u64, kind: &'static FaultKind) -> PlannedFault {
    let mut fault = PlannedFault::generated(rng, at, hold, kind, Target::Leader);
    if kind.needs_clocks {
        let offset = OFFSETS[rng.below(OFFSETS.len() as u64) as usize];
        fault.details = Table::from_iter([("offset".to_owned(), Value::from(offset))]);
    }
    fault
}

#[cfg(test)]
mod tests {
    use keyquake_nemesis::{FAULTS, KILL, NETWORK_HOLD, validate};

    use super::*;

    const TIME: Duration = Duration::from_secs(40);
    const BOUND: Duration = Duration::from_secs(5);

    #[test]
    fn schedules_are_valid_and_outlast_the_bound() {
        for seed in 0..300 {
            let other = SeededRng::new(KEY, !seed).shuffled(&FAULTS)[0];
            for (nodes, bound) in [(1, BOUND), (3, BOUND), (5, 3 * BOUND)] {
                let schedule = generate(seed, TIME, nodes, &[&KILL, &CLOCK, other], bound).unwrap();
                let end = validate(&schedule, nodes, 0).unwrap();
                assert!(end <= Duration::from_millis(last_heal(TIME)), "{seed}");
                assert!(schedule[0].hold >= bound + Duration::from_secs(5), "{seed}");
            }
        }
    }

    #[test]
    fn only_tolerated_faults_are_long() {
        for seed in 0..50 {
            let schedule = generate(seed, TIME, 3, &[&NETWORK_HOLD, &KILL, &CLOCK], BOUND).unwrap();
            let long = schedule.iter().filter(|fault| fault.hold > BOUND);
            let mut names = Vec::from_iter(long.map(|fault| fault.kind.name));
            names.sort_unstable();
            assert_eq!(names, ["clock", "kill"], "{seed}");
        }
    }

    #[test]
    fn needs_a_tolerated_fault_and_enough_time() {
        assert_eq!(generate(1, TIME, 3, &[], BOUND), None);
        assert_eq!(generate(1, TIME, 3, &[&NETWORK_HOLD], BOUND), None);
        assert_eq!(generate(1, TIME, 2, &[&KILL], BOUND), None);
        assert_eq!(generate(1, 2 * BOUND, 3, &[&KILL], BOUND), None);
    }
}
