//! Generates the schedules of campaign trials, following swarm testing (Groce et al., ISSTA 2012).
//!
//! A schedule is a sequence of episodes, each of which has one or more faults and ends with a healed cluster. A trial
//! repeats a few [`Pattern`]s of episodes many times, because most bugs appear only if a fault hits a narrow time
//! window.

use std::time::Duration;

use keyquake_nemesis::generate::{FAULT_GAP, last_heal, possible};
use keyquake_nemesis::{
    CLOCK, FILE_DAMAGE, FaultKind, NETWORK_DEGRADED, PAUSE, PlannedFault, SeededRng, Target,
    confine_damage,
};
use keyquake_operator::ROTATE_KEY;

use super::TrialSchedule;
use super::episodes::{BRIEF, Episodes, Pattern, healed_at};
use super::maintenance::{MaintenanceSteps, is_task};

const KEY: [u8; 32] = *b"keyquake swarm   ________ plan 1";
/// The range of start times of the first episode, in milliseconds.
const FIRST_AT: (u64, u64) = (500, 2_400);
/// How long a lagging follower is paused, in milliseconds. Stores send a snapshot only after thousands of entries.
const LAG: u64 = 18_000;
/// The time by which a workload with large values has written one of each size, in milliseconds.
const POPULATED_AT: u64 = 15_000;
/// The minimum time that must remain for faults after [`POPULATED_AT`], in milliseconds.
const LATE_CRASHES_MIN: u64 = 8_000;
/// The maximum number of different [`Pattern`]s in a trial.
const PATTERNS_MAX: u64 = 3;

/// The faults that use [`Pattern::Sustained`] half of the time, whatever the other patterns of the trial are. In
/// production, wrong clocks and bad links usually last a long time.
static SUSTAINABLE: [&FaultKind; 2] = [&CLOCK, &NETWORK_DEGRADED];

const PATTERNS: [Pattern; 6] = [
    Pattern::Single,
    Pattern::Quorum,
    Pattern::Recovery,
    Pattern::Overlap,
    Pattern::Absence,
    Pattern::Burst,
];

/// Generates the schedule of a trial from the `enabled` kinds. With `steps`, every second episode is an operator step.
/// If the `focus` is on tasks and the store has any, every episode is a task with a fault.
pub fn generate(
    seed: u64,
    time: Duration,
    nodes: u16,
    enabled: &[&'static FaultKind],
    steps: Option<&MaintenanceSteps>,
    focus: TrialSchedule,
    recovery_bound: Duration,
) -> Vec<PlannedFault> {
    let mut rng = SeededRng::new(KEY, seed);
    let patterns = patterns(&mut rng, focus, enabled);
    let mut at = rng.between(FIRST_AT);
    let end = last_heal(time);
    if focus == TrialSchedule::Lag && enabled.contains(&&PAUSE) && nodes >= 3 && at + LAG <= end {
        // After a partition of this length, TCP's backoff would keep the follower disconnected. No other fault follows,
        // because a majority that includes the follower cannot serve until it has caught up.
        return vec![PlannedFault::held(at, LAG, &PAUSE, Target::Follower)];
    }
    if focus == TrialSchedule::LateCrashes && POPULATED_AT + LATE_CRASHES_MIN <= end {
        at = POPULATED_AT;
    }
    let mut episodes = Episodes {
        kinds: rng.shuffled(&possible(nodes, enabled)),
        rng,
        nodes,
        has_spare: false,
        recovery_bound,
    };
    let task_pairs = match steps {
        Some(steps) if focus == TrialSchedule::Tasks => episodes.task_pairs(steps),
        _ => Vec::new(),
    };
    let mut task_pairs = task_pairs.iter().cycle();
    let mut schedule = Vec::new();
    let mut kinds = episodes.kinds.clone().into_iter().cycle();
    let mut is_step = episodes.rng.once_in(2);
    // An episode that is too long for the remaining time is dropped, and a shorter one may still fit.
    for _ in 0..end / BRIEF.0 {
        is_step = steps.is_some() && (!is_step || episodes.kinds.is_empty());
        let had_spare = episodes.has_spare;
        let episode = match (steps.filter(|_| is_step), episodes.kinds.is_empty()) {
            _ if let Some((task, kind)) = task_pairs.next() => {
                episodes.task_with_fault(at, task, kind)
            }
            (Some(steps), _)
                if focus == TrialSchedule::FullSpeed && steps.tasks(0).next().is_some() =>
            {
                episodes.task_series(at, steps)
            }
            (Some(steps), _) => episodes.step(at, steps),
            (None, true) => break,
            (None, false) => {
                let kind = kinds.next().expect("there are kinds");
                let pattern = if SUSTAINABLE.contains(&kind) && episodes.rng.once_in(2) {
                    Pattern::Sustained
                } else {
                    episodes.pick(&patterns).unwrap_or(Pattern::Single)
                };
                let episode = episodes.episode(at, pattern, kind);
                episode
                    .filter(|episode| healed_at(episode) <= end)
                    .unwrap_or_else(|| episodes.single(at, kind))
            }
        };
        // Allow only one key rotation that restarts every node, because a second one would leave little time for faults.
        let rotates = |entries: &[PlannedFault]| {
            entries
                .iter()
                .any(|one| one.kind == &ROTATE_KEY && !is_task(one))
        };
        if healed_at(&episode) > end || rotates(&episode) && rotates(&schedule) {
            episodes.has_spare = had_spare;
            continue;
        }
        at = healed_at(&episode) + episodes.rng.between(FAULT_GAP);
        schedule.extend(episode);
    }
    confine_damage(&mut schedule, nodes);
    schedule
}

/// Returns the patterns of one trial.
fn patterns(
    rng: &mut SeededRng,
    focus: TrialSchedule,
    enabled: &[&'static FaultKind],
) -> Vec<Pattern> {
    match focus {
        TrialSchedule::Crashes | TrialSchedule::LateCrashes => {
            vec![Pattern::Recovery, Pattern::Burst]
        }
        TrialSchedule::FullSpeed => vec![Pattern::Single],
        TrialSchedule::Failover => vec![Pattern::Failover],
        _ => {
            let mut patterns = rng.shuffled(&PATTERNS);
            // Don't overlap faults if files may be damaged. `confine_damage` redirects faults from a damaged node to
            // the leader, which the overlapping fault may already be targeting.
            patterns
                .retain(|pattern| *pattern != Pattern::Overlap || !enabled.contains(&&FILE_DAMAGE));
            patterns.truncate(1 + rng.below(PATTERNS_MAX) as usize);
            patterns
        }
    }
}

#[cfg(test)]
mod tests {
    use keyquake_nemesis::{DISK_SLOW, FAULTS, KILL, NETWORK_HOLD, RESTART, validate};

    use super::TrialSchedule::{Crashes, Failover, Lag, LateCrashes, Random};
    use super::*;

    const TIME: Duration = Duration::from_secs(30);
    const BOUND: Duration = Duration::from_secs(5);

    #[test]
    fn schedules_are_valid_and_leave_time_to_recover() {
        for seed in 0..1_000 {
            let mut kinds = SeededRng::new(KEY, !seed).shuffled(&FAULTS);
            kinds.truncate(3);
            for (nodes, seconds) in [(1, 30), (2, 5), (3, 30), (5, 60)] {
                let time = Duration::from_secs(seconds);
                for focus in [Random, Crashes, LateCrashes, Failover, Lag] {
                    let schedule = generate(seed, time, nodes, &kinds, None, focus, BOUND);
                    let end = validate(&schedule, nodes, 0).unwrap();
                    assert!(end <= Duration::from_millis(last_heal(time)), "{seed}");
                }
            }
        }
    }

    #[test]
    fn crashes_and_clean_restarts_follow_each_other() {
        for seed in 0..100 {
            let schedule = generate(seed, TIME, 1, &[&KILL, &RESTART], None, Crashes, BOUND);
            let has = |kinds: [&FaultKind; 2]| {
                schedule
                    .windows(2)
                    .any(|pair| [pair[0].kind, pair[1].kind] == kinds)
            };
            assert!(has([&KILL, &RESTART]) && has([&RESTART, &KILL]), "{seed}");
        }
    }

    #[test]
    fn failover_isolates_the_leader_and_hangs_its_disk() {
        for seed in 0..100 {
            let schedule = generate(seed, TIME, 3, &[&PAUSE, &DISK_SLOW], None, Failover, BOUND);
            assert!(
                schedule[..2]
                    .iter()
                    .all(|fault| fault.target == Target::Leader),
                "{seed}"
            );
            assert!(
                schedule[..2]
                    .iter()
                    .any(|fault| fault.details.contains_key("delay")),
                "{seed}"
            );
        }
    }

    #[test]
    fn lagging_follower_misses_most_of_the_trial() {
        for seed in 0..100 {
            let [first] = generate(seed, TIME, 3, &[&KILL, &PAUSE], None, Lag, BOUND)
                .try_into()
                .unwrap();
            assert_eq!((first.kind, &first.target), (&PAUSE, &Target::Follower));
            assert!(first.hold > TIME / 2, "{seed}");
        }
    }

    #[test]
    fn wrong_clocks_and_bad_links_are_often_sustained() {
        for kind in SUSTAINABLE {
            let is_sustained = |seed: &u64| {
                let schedule = generate(*seed, TIME, 3, &[kind], None, Random, BOUND);
                schedule.iter().any(|fault| fault.hold.as_secs() >= 9)
            };
            assert!((0..100).filter(is_sustained).count() > 75, "{kind}");
        }
    }

    #[test]
    fn faults_overlap_hit_majorities_and_follow_each_other_closely() {
        let schedules: Vec<_> = (0..100)
            .map(|seed| generate(seed, TIME, 3, &[&KILL, &NETWORK_HOLD], None, Random, BOUND))
            .collect();
        let with = |has: &dyn Fn(&[PlannedFault]) -> bool| {
            let all = schedules.iter();
            all.filter(|schedule| schedule.windows(2).any(has)).count()
        };
        let end = |fault: &PlannedFault| fault.at + fault.hold;
        let counts = [
            with(&|pair| pair[0].kind == &KILL && pair[0].target == Target::All),
            with(&|pair| pair[0].kind == &KILL && pair[0].target.named().len() == 2),
            with(&|pair| pair[0].kind == &NETWORK_HOLD && end(&pair[1]) < end(&pair[0])),
            with(&|pair| {
                pair[1]
                    .at
                    .checked_sub(end(&pair[0]))
                    .is_some_and(|gap| gap.as_millis() <= 500)
            }),
            with(&|pair| pair[0].hold.as_secs() >= 9),
        ];
        // Each trial uses only some of the patterns.
        assert!(
            counts.iter().all(|count| (10..90).contains(count)),
            "{counts:?}"
        );
    }
}
