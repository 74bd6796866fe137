//! Generates the schedules of campaign trials, following swarm testing (Groce et al., ISSTA 2012).
//!
//! A schedule is a sequence of episodes, each of which has one or more faults and ends with a healed cluster. A trial
//! repeats a few [`Pattern`]s of episodes many times, because most bugs appear only if a fault hits a narrow time
//! window.

use std::time::Duration;

use keyquake_nemesis::generate::{FAULT_GAP, HOLD, last_heal, possible, target};
use keyquake_nemesis::{
    CLOCK, FILE_DAMAGE, FaultKind, Isolation, NETWORK_DEGRADED, PlannedFault, SeededRng, Target,
    Trigger, When, confine_damage,
};
use keyquake_operator::{ROTATE_KEY, TASK};

use super::maintenance::{MaintenanceSteps, TAKES};

const KEY: [u8; 32] = *b"keyquake swarm   ________ plan 1";
/// The range of start times of the first episode (a group of related faults). All times in this module are in
/// milliseconds, in multiples of 100.
const FIRST_AT: (u64, u64) = (500, 2_400);
/// The range of brief fault durations, most of which are too short for an election.
const BRIEF: (u64, u64) = (300, 900);
/// The range of long fault durations. They give a majority enough time to recover, and the affected node may fall so
/// far behind that it needs a snapshot.
const LONG: (u64, u64) = (9_000, 12_000);
/// The range of delays between the faults of one episode (a group of related faults).
const SOON: (u64, u64) = (0, 500);
/// The time reserved for a maintenance task that the store file defines.
const TASK_TAKES: u64 = 1_000;
/// The time reserved for starting a node whose files are damaged. Such a start may fail only after a timeout.
const DAMAGED_START_TAKES: Duration = Duration::from_secs(5);
/// The maximum number of different [`Pattern`]s in a trial.
const PATTERNS_MAX: u64 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pattern {
    Single,
    /// One fault hits a majority or the whole cluster.
    Quorum,
    /// A second fault hits while the cluster recovers from the first.
    Recovery,
    /// A second fault starts and is healed while the first is still active.
    Overlap,
    /// A node is down or isolated for a long time, and a second fault hits while it catches up.
    Absence,
    /// Brief faults follow each other quickly.
    Burst,
    /// A fault that leaves nodes running lasts longer than a store may take to recover.
    Sustained,
}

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
pub fn generate(
    seed: u64,
    time: Duration,
    nodes: u16,
    enabled: &[&'static FaultKind],
    steps: Option<&MaintenanceSteps>,
) -> Vec<PlannedFault> {
    let mut rng = SeededRng::new(KEY, seed);
    let mut patterns = rng.shuffled(&PATTERNS);
    // Don't overlap faults if files may be damaged. `confine_damage` redirects faults from a damaged node to the
    // leader, which the overlapping fault may already be targeting.
    patterns.retain(|pattern| *pattern != Pattern::Overlap || !enabled.contains(&&FILE_DAMAGE));
    patterns.truncate(1 + rng.below(PATTERNS_MAX) as usize);
    let mut at = rng.between(FIRST_AT);
    let mut swarm = Swarm {
        kinds: rng.shuffled(&possible(nodes, enabled)),
        rng,
        nodes,
        has_spare: false,
    };
    let end = last_heal(time);
    let mut schedule = Vec::new();
    let mut kinds = swarm.kinds.clone().into_iter().cycle();
    let mut is_step = swarm.rng.once_in(2);
    // An episode that is too long for the remaining time is dropped, and a shorter one may still fit.
    for _ in 0..end / BRIEF.0 {
        is_step = steps.is_some() && (!is_step || swarm.kinds.is_empty());
        let had_spare = swarm.has_spare;
        let episode = match (steps.filter(|_| is_step), swarm.kinds.is_empty()) {
            (Some(steps), _) => swarm.step(at, steps),
            (None, true) => break,
            (None, false) => {
                let kind = kinds.next().expect("there are kinds");
                let pattern = if SUSTAINABLE.contains(&kind) && swarm.rng.once_in(2) {
                    Pattern::Sustained
                } else {
                    swarm.pick(&patterns).unwrap_or(Pattern::Single)
                };
                let episode = swarm.episode(at, pattern, kind);
                episode
                    .filter(|episode| healed_at(episode) <= end)
                    .unwrap_or_else(|| swarm.single(at, kind))
            }
        };
        // Allow only one key rotation. It restarts every node, so a second one would leave little time for faults.
        let rotates = |entries: &[PlannedFault]| entries.iter().any(|one| one.kind == &ROTATE_KEY);
        if healed_at(&episode) > end || rotates(&episode) && rotates(&schedule) {
            swarm.has_spare = had_spare;
            continue;
        }
        at = healed_at(&episode) + swarm.rng.between(FAULT_GAP);
        schedule.extend(episode);
    }
    confine_damage(&mut schedule, nodes);
    schedule
}

/// Returns when the last of these faults or steps is planned to finish, in milliseconds.
fn healed_at(episode: &[PlannedFault]) -> u64 {
    let (mut start, mut end) = (Duration::ZERO, Duration::ZERO);
    for entry in episode {
        let takes = match entry.kind {
            kind if kind == &TASK => Duration::from_millis(TASK_TAKES),
            kind if kind == &FILE_DAMAGE => entry.hold + DAMAGED_START_TAKES,
            kind if kind.step => TAKES,
            _ => entry.hold,
        };
        let delay = if entry.when.is_some() {
            entry.at
        } else {
            start = entry.at;
            Duration::ZERO
        };
        end = end.max(start + delay + takes);
    }
    (end.as_millis() as u64).next_multiple_of(100)
}

struct Swarm {
    rng: SeededRng,
    nodes: u16,
    kinds: Vec<&'static FaultKind>,
    /// Whether a step has added the spare node.
    has_spare: bool,
}

impl Swarm {
    /// Returns the faults of one episode that follows `pattern` and starts with a fault of this `kind`. Returns `None`
    /// if the pattern is impossible with the enabled fault kinds or the cluster's size.
    ///
    /// Only the first fault may target a role such as `leader`, because there might be no leader afterwards.
    fn episode(
        &mut self,
        at: u64,
        pattern: Pattern,
        kind: &'static FaultKind,
    ) -> Option<Vec<PlannedFault>> {
        match pattern {
            Pattern::Single => Some(self.single(at, kind)),
            Pattern::Quorum => {
                let kind = Some(kind).filter(|kind| kind.stops_nodes())?;
                let count = self.pick(&[self.nodes / 2 + 1, self.nodes])?;
                let target = self.nodes_of(count);
                Some(vec![self.fault(at, HOLD, kind, target)])
            }
            Pattern::Recovery => {
                let first = self.single(at, kind);
                self.followed_by_hit(first)
            }
            Pattern::Overlap => self.overlap(at, kind),
            Pattern::Absence => {
                kind.isolates?;
                let order = self.order();
                let target = self.rng.one_node(order);
                let first = vec![self.fault(at, LONG, kind, target)];
                Some(self.followed_by_hit(first.clone()).unwrap_or(first))
            }
            Pattern::Sustained => {
                let target = target(&mut self.rng, kind, self.nodes);
                Some(vec![self.fault(at, LONG, kind, target)])
            }
            Pattern::Burst => {
                let mut episode = vec![self.fault_on_some(at, BRIEF, kind)?];
                for _ in 0..2 + self.rng.below(4) {
                    episode = self.followed_by_hit(episode)?;
                }
                Some(episode)
            }
        }
    }

    fn single(&mut self, at: u64, kind: &'static FaultKind) -> Vec<PlannedFault> {
        let target = target(&mut self.rng, kind, self.nodes);
        vec![self.fault(at, HOLD, kind, target)]
    }

    /// Appends a brief fault that starts soon after the episode is healed.
    fn followed_by_hit(&mut self, mut episode: Vec<PlannedFault>) -> Option<Vec<PlannedFault>> {
        let at = healed_at(&episode) + self.rng.between(SOON);
        let kind = self.kind_that(FaultKind::stops_nodes)?;
        episode.push(self.fault_on_some(at, BRIEF, kind)?);
        Some(episode)
    }

    fn overlap(&mut self, at: u64, kind: &'static FaultKind) -> Option<Vec<PlannedFault>> {
        let inner_kind = self.kind_that(FaultKind::stops_nodes)?;
        let inner_at = at + BRIEF.0 + self.rng.between(HOLD) / 200 * 100;
        let (target, inner) = if kind.needs_links || kind.needs_clocks {
            let target = target(&mut self.rng, kind, self.nodes);
            (target, self.fault_on_some(inner_at, BRIEF, inner_kind)?)
        } else {
            // Two faults cannot act on the same node at the same time, so pick two different nodes.
            let order = self.order();
            let (one, other) = (*order.first()?, *order.get(1)?);
            let inner = self.fault(inner_at, BRIEF, inner_kind, Target::Nodes(vec![other]));
            (Target::Nodes(vec![one]), inner)
        };
        let hold = healed_at(std::slice::from_ref(&inner)) - at + self.rng.between(BRIEF);
        Some(vec![self.fault(at, (hold, hold), kind, target), inner])
    }

    /// Returns an operator step. If it is a maintenance task, it may come with a fault that either interrupts the task
    /// or is already active when the task starts.
    fn step(&mut self, at: u64, steps: &MaintenanceSteps) -> Vec<PlannedFault> {
        let step = PlannedFault {
            at: Duration::from_millis(at),
            ..steps.step(&mut self.rng, &mut self.has_spare)
        };
        if step.kind != &TASK {
            return vec![step];
        }
        let is_sudden = |kind: &FaultKind| kind.isolates == Some(Isolation::Sudden);
        let leaves_node_up = |kind: &FaultKind| !kind.terminates_nodes && !kind.stops_nodes();
        let kind = self.kind_that(|kind| {
            let fits = kind.targets.left_out.is_none() && (kind.targets.fits)(&step.target);
            fits && (is_sudden(kind) || leaves_node_up(kind))
        });
        let Some(kind) = kind else {
            return vec![step];
        };
        let mut fault = self.fault(at, HOLD, kind, step.target.clone());
        if leaves_node_up(kind) {
            let at = step.at + Duration::from_millis(BRIEF.0);
            return vec![fault, PlannedFault { at, ..step }];
        }
        // Use a `sent` trigger. Tasks take between a millisecond and a second, and a `during` trigger is missed if the
        // task finishes first.
        fault.when = step.call().map(|task| When {
            trigger: Trigger::Sent(task.to_owned()),
            within: None,
        });
        let magnitude = 1 << self.rng.below(8);
        fault.at = Duration::from_millis(magnitude + self.rng.below(magnitude));
        vec![step, fault]
    }

    /// Returns a fault on a random set of nodes, or `None` if this kind is not suitable for brief faults.
    fn fault_on_some(
        &mut self,
        at: u64,
        hold: (u64, u64),
        kind: &'static FaultKind,
    ) -> Option<PlannedFault> {
        let count = 1 + self.rng.below(self.nodes.into()) as u16;
        let target = self.nodes_of(count);
        kind.stops_nodes()
            .then(|| self.fault(at, hold, kind, target))
    }

    fn fault(
        &mut self,
        at: u64,
        hold: (u64, u64),
        kind: &'static FaultKind,
        target: Target,
    ) -> PlannedFault {
        let hold = self.rng.between(hold);
        PlannedFault::generated(&mut self.rng, at, hold, kind, target)
    }

    fn nodes_of(&mut self, count: u16) -> Target {
        if count == self.nodes {
            return Target::All;
        }
        let mut nodes = self.order();
        nodes.truncate(count.into());
        nodes.sort_unstable();
        Target::Nodes(nodes)
    }

    fn order(&mut self) -> Vec<u16> {
        self.rng.shuffled(&Vec::from_iter(0..self.nodes))
    }

    fn kind_that(&mut self, fits: impl Fn(&FaultKind) -> bool) -> Option<&'static FaultKind> {
        let kinds: Vec<_> = self
            .kinds
            .iter()
            .copied()
            .filter(|kind| fits(kind))
            .collect();
        self.pick(&kinds)
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> Option<T> {
        self.rng.one_of(&mut items.to_vec())
    }
}

#[cfg(test)]
mod tests {
    use keyquake_nemesis::{FAULTS, KILL, NETWORK_HOLD, validate};

    use super::*;

    const TIME: Duration = Duration::from_secs(30);

    #[test]
    fn schedules_are_valid_and_leave_time_to_recover() {
        for seed in 0..1_000 {
            let mut kinds = SeededRng::new(KEY, !seed).shuffled(&FAULTS);
            kinds.truncate(3);
            for (nodes, seconds) in [(1, 30), (2, 5), (3, 30), (5, 60)] {
                let time = Duration::from_secs(seconds);
                let schedule = generate(seed, time, nodes, &kinds, None);
                let end = validate(&schedule, nodes, 0).unwrap();
                assert!(end <= Duration::from_millis(last_heal(time)), "{seed}");
            }
        }
    }

    #[test]
    fn wrong_clocks_and_bad_links_are_often_sustained() {
        for kind in SUSTAINABLE {
            let is_sustained = |seed: &u64| {
                let schedule = generate(*seed, TIME, 3, &[kind], None);
                schedule.iter().any(|fault| fault.hold.as_secs() >= 9)
            };
            assert!((0..100).filter(is_sustained).count() > 75, "{kind}");
        }
    }

    #[test]
    fn faults_overlap_hit_majorities_and_follow_each_other_closely() {
        let schedules: Vec<_> = (0..100)
            .map(|seed| generate(seed, TIME, 3, &[&KILL, &NETWORK_HOLD], None))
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
