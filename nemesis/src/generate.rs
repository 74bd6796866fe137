//! Generates a schedule of consecutive faults from a seed.
//!
//! The same inputs always produce the same schedule (see [`SeededRng`]).

use std::time::Duration;

use crate::faults::FAULTS;
use crate::kind::FaultKind;
use crate::planned::PlannedFault;
use crate::rng::SeededRng;
use crate::schedule::confine_damage;
use crate::target::Target;

/// The range of start times of the first fault. All times are in milliseconds, in multiples of 100.
const FIRST_AT: (u64, u64) = (1_800, 2_400);
/// The range of fault durations.
pub const HOLD: (u64, u64) = (1_500, 3_500);
/// The range of fault-free periods between two faults.
pub const FAULT_GAP: (u64, u64) = (1_000, 2_000);
/// The bounds of the recovery period after the last fault. It is 2 s in a short run, 6 s in a 30 s run, and never
/// more than 15 s.
const FINAL_RECOVERY: (u64, u64) = (2_000, 15_000);
/// The recovery period after the last fault is 40 % of the time by which a run is longer than this, clamped to
/// [`FINAL_RECOVERY`].
const SHORT: u64 = 15_000;

/// Returns the time, in milliseconds, by which the last fault of a run must be healed.
pub fn last_heal(duration: Duration) -> u64 {
    let total_ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let recovery_ms = total_ms.saturating_sub(SHORT) / 5 * 2;
    total_ms.saturating_sub(recovery_ms.clamp(FINAL_RECOVERY.0, FINAL_RECOVERY.1))
}

/// Returns the duration of a run whose last fault is healed at this time. This is the inverse of [`last_heal`].
fn time_until(last_heal: u64) -> u64 {
    let between = last_heal.saturating_sub(SHORT / 5 * 2).div_ceil(3) * 5;
    between.clamp(last_heal + FINAL_RECOVERY.0, last_heal + FINAL_RECOVERY.1)
}

/// Generates the schedule for a run of `duration` on `nodes` nodes: consecutive faults, with each enabled kind
/// equally frequent.
///
/// Steps, and kinds that need more nodes, are omitted. Seeds with the same lower 32 bits produce the same kinds in
/// the same order, but with different times and targets.
pub fn generate(
    seed: u64,
    duration: Duration,
    nodes: u16,
    enabled: &[&'static FaultKind],
) -> Vec<PlannedFault> {
    let kinds = possible(nodes, enabled);
    let mut schedule = Vec::new();
    if kinds.is_empty() {
        return schedule;
    }
    let mut rng = SeededRng::new(*b"keyquake nemesis ________ plan 1", seed);
    let end = last_heal(duration);
    let mut at = rng.between(FIRST_AT);
    let lower = seed & u64::from(u32::MAX);
    let mut round = if lower == seed {
        Vec::new()
    } else {
        // Seeds with the same lower 32 bits must use the fault kinds in the same order, so copy the order from the
        // schedule for those bits alone. Generate that schedule for twice the duration, so that it has enough faults.
        let same = generate(lower, 2 * duration, nodes, enabled).into_iter();
        same.rev().map(|planned| planned.kind).collect()
    };
    while at.saturating_add(HOLD.0) <= end {
        if round.is_empty() {
            round = rng.shuffled(&kinds);
        }
        let Some(kind) = round.pop() else { break };
        let target = target(&mut rng, kind, nodes);
        let hold = rng.between(HOLD).min(end - at);
        schedule.push(PlannedFault::generated(&mut rng, at, hold, kind, target));
        at += hold + rng.between(FAULT_GAP);
    }
    confine_damage(&mut schedule, nodes);
    schedule
}

/// Returns a run duration that is long enough for every seed to schedule each of `kinds` fault kinds once.
pub fn time_for(kinds: u64) -> Duration {
    let before_the_last = kinds.saturating_sub(1) * (HOLD.1 + FAULT_GAP.1);
    Duration::from_millis(time_until(FIRST_AT.1 + before_the_last + HOLD.0))
}

/// Returns the enabled kinds that work on a cluster of this size. They are in the order of [`FAULTS`], so the order
/// of names on the command line doesn't matter.
pub fn possible(nodes: u16, enabled: &[&'static FaultKind]) -> Vec<&'static FaultKind> {
    let possible = |kind: &&FaultKind| enabled.contains(kind) && nodes >= kind.nodes_min;
    FAULTS.into_iter().filter(possible).collect()
}

/// Picks a random target for a fault.
pub fn target(rng: &mut SeededRng, kind: &FaultKind, nodes: u16) -> Target {
    let order = rng.shuffled(&(0..nodes).collect::<Vec<_>>());
    (kind.draw_target)(rng, order)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::{
        KILL, PARTITION_HALVES, PARTITION_MAJORITY_RING, PARTITION_ONE, PARTITION_ONE_WAY, PAUSE,
    };
    use crate::schedule::tests::{to_toml, validate};

    const HALF_A_MINUTE: Duration = Duration::from_secs(30);

    /// The original six fault kinds. Adding new kinds must not change the schedules that are generated from these.
    const FIRST: [&FaultKind; 6] = [
        &KILL,
        &PAUSE,
        &PARTITION_ONE,
        &PARTITION_HALVES,
        &PARTITION_MAJORITY_RING,
        &PARTITION_ONE_WAY,
    ];

    #[test]
    fn schedule_of_a_seed_is_stable() {
        let generated = to_toml(&generate(1, HALF_A_MINUTE, 3, &FIRST));
        assert_eq!(
            generated,
            include_str!("../tests/drawn-from-seed-1.toml"),
            "stored runs can no longer be reproduced"
        );
    }

    #[test]
    fn default_fault_kinds_are_stable() {
        let mut names = FIRST.map(|kind| kind.name).to_vec();
        names.extend([
            "restart",
            "crash-loop",
            "slow-cpu",
            "pause-loop",
            "power-loss",
            "disk-error",
            "disk-slow",
            "bit-flip",
        ]);
        let by_default: Vec<_> = FAULTS
            .iter()
            .filter(|kind| !kind.only_by_name)
            .map(|kind| kind.name)
            .collect();
        assert_eq!(
            by_default, names,
            "every seed now generates a different plan; note this in CHANGELOG.md"
        );
    }

    #[test]
    fn longer_runs_have_a_longer_recovery_period() {
        let recovery_ms = |s| s * 1_000 - last_heal(Duration::from_secs(s));
        assert_eq!(
            [
                recovery_ms(10),
                recovery_ms(20),
                recovery_ms(30),
                recovery_ms(90)
            ],
            [2_000, 2_000, 6_000, 15_000]
        );
        for last in (0..100_000).step_by(100) {
            let total = time_until(last);
            let heals = [total, total + 100].map(|ms| last_heal(Duration::from_millis(ms)));
            assert!(
                heals[0] >= last && heals[0] < last + 10 && heals[1] >= heals[0],
                "{last}"
            );
        }
    }

    #[test]
    fn schedule_depends_only_on_seed_and_set_of_kinds() {
        let kinds = [&PAUSE, &KILL];
        let again = [&KILL, &PAUSE, &KILL];
        assert_eq!(
            generate(7, HALF_A_MINUTE, 3, &kinds),
            generate(7, HALF_A_MINUTE, 3, &again)
        );
        assert_ne!(
            generate(7, HALF_A_MINUTE, 3, &kinds),
            generate(8, HALF_A_MINUTE, 3, &kinds)
        );
    }

    #[test]
    fn upper_seed_bits_do_not_change_kinds() {
        let kinds = |seed| {
            generate(seed, HALF_A_MINUTE, 3, &FAULTS)
                .into_iter()
                .map(|of| of.kind)
        };
        for seed in 0..100 {
            let other = seed + (3 << 32);
            assert!(kinds(seed).zip(kinds(other)).all(|(one, same)| one == same));
            let [one, other] = [seed, other].map(|seed| generate(seed, HALF_A_MINUTE, 3, &FAULTS));
            assert_ne!(one, other);
        }
    }

    #[test]
    fn generated_schedules_are_valid() {
        for seed in 0..300 {
            for nodes in [1, 2, 3, 4, 5, 9] {
                for seconds in [0, 3, 5, 10, 30, 61] {
                    let duration = Duration::from_secs(seconds);
                    let schedule = generate(seed, duration, nodes, &FAULTS);
                    validate(&schedule, nodes).unwrap();
                    for planned in &schedule {
                        assert!(planned.at >= Duration::from_millis(1_800));
                        assert!((1_500..=3_500).contains(&planned.hold.as_millis()));
                        assert!(planned.at + planned.hold + Duration::from_secs(2) <= duration);
                    }
                    for pair in schedule.windows(2) {
                        assert!(pair[1].at - pair[0].at - pair[0].hold >= Duration::from_secs(1));
                    }
                }
            }
        }
    }

    #[test]
    fn kinds_are_evenly_distributed_and_mostly_target_the_leader() {
        let mut leaders = 0;
        let mut single = 0;
        for seed in 0..300 {
            let schedule = generate(seed, HALF_A_MINUTE, 3, &FAULTS);
            assert!(
                (4..=8).contains(&schedule.len()),
                "{} faults in 30 s",
                schedule.len()
            );
            let count = |name| {
                schedule
                    .iter()
                    .filter(|planned| planned.kind == name)
                    .count()
            };
            let counts = FAULTS.map(count);
            assert!(
                counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1,
                "{counts:?}"
            );
            for planned in schedule
                .iter()
                .filter(|planned| [&KILL, &PAUSE].contains(&planned.kind))
            {
                single += 1;
                leaders += usize::from(planned.target == Target::Leader);
            }
        }
        assert!(
            leaders * 2 > single && leaders < single,
            "{leaders} of {single}"
        );
    }
}
