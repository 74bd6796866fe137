//! Generates the schedules of campaign trials, following swarm testing (Groce et al., ISSTA 2012).
//!
//! A schedule is a sequence of episodes, each of which has one or more faults and ends with a healed cluster. A trial
//! repeats a few [`Pattern`]s of episodes many times, because most bugs appear only if a fault hits a narrow time
//! window.
//!
//! If operator steps are enabled, a store file's steps alternate with the episodes. Where possible, a fault interrupts
//! or overlaps each task. An online key rotation counts as a task on the leader.

use std::time::Duration;

use keyquake_nemesis::generate::{FAULT_GAP, last_heal, possible};
use keyquake_nemesis::{
    CLOCK, FILE_DAMAGE, FaultKind, NETWORK_DEGRADED, PlannedFault, SeededRng, confine_damage,
};
use keyquake_operator::ROTATE_KEY;

use super::draft::Draft;
use super::episodes::{BRIEF, Episodes, Pattern, healed_at};
use super::maintenance::is_task;
use super::state::LoadChanges;

const KEY: [u8; 32] = *b"keyquake swarm   ________ plan 1";
/// The range of start times of the first episode, in milliseconds.
const FIRST_AT: (u64, u64) = (500, 2_400);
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

/// Gives a trial random patterns of faults and a random load.
pub fn random(draft: &mut Draft<'_>) {
    Swarm::new(draft).apply(draft);
    LoadChanges::vary(draft);
}

/// How a schedule uses the tasks of a store file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tasks {
    /// Every second episode is a step, which may be a task.
    AmongSteps,
    /// Every episode is a task with a fault.
    UnderFaults,
    /// Every second episode is a series of tasks.
    InSeries,
}

/// The settings of one schedule.
pub struct Swarm {
    rng: SeededRng,
    patterns: Vec<Pattern>,
    /// The start of the first episode, in milliseconds.
    pub first_at: u64,
    pub time: Duration,
    pub tasks: Tasks,
}

impl Swarm {
    /// Picks a few random patterns.
    pub fn new(draft: &Draft<'_>) -> Swarm {
        let mut rng = SeededRng::new(KEY, draft.plan.seed);
        let mut patterns = rng.shuffled(&PATTERNS);
        // Don't overlap faults if files may be damaged. `confine_damage` redirects faults from a damaged node to the
        // leader, which the overlapping fault may already be targeting.
        patterns.retain(|pattern| {
            *pattern != Pattern::Overlap || !draft.allowed.faults.contains(&&FILE_DAMAGE)
        });
        patterns.truncate(1 + rng.below(PATTERNS_MAX) as usize);
        Swarm::start(draft, rng, patterns)
    }

    pub fn with_patterns(draft: &Draft<'_>, patterns: &[Pattern]) -> Swarm {
        Swarm::start(
            draft,
            SeededRng::new(KEY, draft.plan.seed),
            patterns.to_vec(),
        )
    }

    fn start(draft: &Draft<'_>, mut rng: SeededRng, patterns: Vec<Pattern>) -> Swarm {
        Swarm {
            first_at: rng.between(FIRST_AT),
            rng,
            patterns,
            time: draft.plan.time,
            tasks: Tasks::AmongSteps,
        }
    }

    pub fn apply(self, draft: &mut Draft<'_>) {
        draft.set_faults(generate(self, draft));
    }
}

pub fn generate(swarm: Swarm, draft: &Draft<'_>) -> Vec<PlannedFault> {
    let Swarm {
        mut rng,
        patterns,
        first_at: mut at,
        time,
        tasks,
    } = swarm;
    let (nodes, steps, end) = (
        draft.plan.cluster.nodes,
        draft.steps.as_ref(),
        last_heal(time),
    );
    let mut episodes = Episodes {
        kinds: rng.shuffled(&possible(nodes, &draft.allowed.faults)),
        rng,
        nodes,
        has_spare: false,
        recovery_bound: draft.store.recovery_bound,
    };
    let task_pairs = match steps {
        Some(steps) if tasks == Tasks::UnderFaults => episodes.task_pairs(steps),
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
            (Some(steps), _) if tasks == Tasks::InSeries && steps.tasks(0).next().is_some() => {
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
