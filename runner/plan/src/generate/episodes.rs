//! Generates episodes: groups of related faults and steps, after which the cluster is healed. All times are in
//! milliseconds, in multiples of 100.

use std::time::Duration;

use keyquake_nemesis::generate::{HOLD, target};
use keyquake_nemesis::{
    DISK_SLOW, FILE_DAMAGE, FaultKind, Isolation, PlannedFault, SeededRng, Target, Trigger, When,
};
use keyquake_operator::ROTATE_KEY;

use super::long_fault::long_hold;
use super::maintenance::{MaintenanceSteps, TAKES, is_task};

/// The range of brief fault durations, most of which are too short for an election.
pub const BRIEF: (u64, u64) = (300, 900);
/// The range of durations of an absence, in which a node may fall so far behind that it needs a snapshot.
const ABSENCE: (u64, u64) = (9_000, 12_000);
/// The most that a sustained fault adds to the duration of a long fault.
const SUSTAINED_SPREAD: u64 = 3_000;
/// The range of durations for which a leader is unavailable. Most stores start an election within this range.
const FAILOVER: (u64, u64) = (2_500, 5_500);
/// The range of delays between the faults of one episode.
const SOON: (u64, u64) = (0, 500);
/// The time reserved for a maintenance task that the store file defines.
const TASK_TAKES: u64 = 1_000;
const TASKS_IN_SERIES: u64 = 5;
/// The delay between a fault and the task that it overlaps. It is short, because a node may soon exit under the fault.
const TASK_DELAY: Duration = Duration::from_millis(100);
/// The time reserved for starting a node whose files are damaged. Such a start may fail only after a timeout.
const DAMAGED_START_TAKES: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pattern {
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
    /// The leader is stopped or isolated, or its disk hangs.
    Failover,
}

/// Returns when the last of these faults or steps is planned to finish, in milliseconds.
pub fn healed_at(episode: &[PlannedFault]) -> u64 {
    let (mut start, mut end) = (Duration::ZERO, Duration::ZERO);
    for entry in episode {
        let takes = match entry.kind {
            _ if is_task(entry) => Duration::from_millis(TASK_TAKES),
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

/// Checks whether a fault of this kind can interrupt a task, or be active when the task starts.
fn can_accompany(kind: &FaultKind, task: &PlannedFault) -> bool {
    let fits = kind.targets.left_out.is_none() && (kind.targets.fits)(&task.target);
    fits && (kind.isolates == Some(Isolation::Sudden) || leaves_node_up(kind))
}

fn leaves_node_up(kind: &FaultKind) -> bool {
    !kind.terminates_nodes && !kind.stops_nodes()
}

/// Generates the episodes of one trial.
pub struct Episodes {
    pub rng: SeededRng,
    pub nodes: u16,
    pub kinds: Vec<&'static FaultKind>,
    /// Whether a step has added the spare node.
    pub has_spare: bool,
    pub recovery_bound: Duration,
}

impl Episodes {
    /// Returns the faults of one episode that follows `pattern` and starts with a fault of this `kind`. Returns `None`
    /// if the pattern is impossible with the enabled fault kinds or the cluster's size.
    ///
    /// Only the first fault may target a role such as `leader`, because there might be no leader afterwards.
    pub fn episode(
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
                let first = vec![self.fault(at, ABSENCE, kind, target)];
                Some(self.followed_by_hit(first.clone()).unwrap_or(first))
            }
            Pattern::Sustained => {
                let target = target(&mut self.rng, kind, self.nodes);
                let long = long_hold(self.recovery_bound).as_millis() as u64;
                Some(vec![self.fault(
                    at,
                    (long, long + SUSTAINED_SPREAD),
                    kind,
                    target,
                )])
            }
            Pattern::Failover => Some(vec![self.failover(at, kind)?]),
            Pattern::Burst => {
                let mut episode = vec![self.fault_on_some(at, BRIEF, kind)?];
                for _ in 0..2 + self.rng.below(4) {
                    episode = self.followed_by_hit(episode)?;
                }
                Some(episode)
            }
        }
    }

    pub fn single(&mut self, at: u64, kind: &'static FaultKind) -> Vec<PlannedFault> {
        let target = target(&mut self.rng, kind, self.nodes);
        vec![self.fault(at, HOLD, kind, target)]
    }

    fn failover(&mut self, at: u64, kind: &'static FaultKind) -> Option<PlannedFault> {
        if kind == &DISK_SLOW {
            // The delay exceeds the fault's duration, so the disk hangs until the fault is healed.
            return Some(PlannedFault {
                details: toml::toml! { delay = "60s" },
                ..self.fault(at, FAILOVER, kind, Target::Leader)
            });
        }
        let hold = match kind.isolates? {
            Isolation::Sudden => FAILOVER,
            // A leader that shuts down usually transfers its leadership.
            Isolation::Orderly => BRIEF,
        };
        Some(self.fault(at, hold, kind, Target::Leader))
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
    pub fn step(&mut self, at: u64, steps: &MaintenanceSteps) -> Vec<PlannedFault> {
        let step = PlannedFault {
            at: Duration::from_millis(at),
            ..steps.step(&mut self.rng, &mut self.has_spare)
        };
        if !is_task(&step) {
            return vec![step];
        }
        match self.kind_that(|kind| can_accompany(kind, &step)) {
            Some(kind) => self.task_with_fault(at, &step, kind),
            None => vec![step],
        }
    }

    /// Returns random tasks in quick succession, or nothing if the store has none.
    pub fn task_series(&mut self, at: u64, steps: &MaintenanceSteps) -> Vec<PlannedFault> {
        let task = |index| {
            let node = self.rng.below(self.nodes.into()) as u16;
            let task = self.rng.one_of(&mut steps.tasks(node).collect())?;
            let at = Duration::from_millis(at + index * TASK_TAKES);
            Some(PlannedFault { at, ..task })
        };
        (0..TASKS_IN_SERIES).filter_map(task).collect()
    }

    /// Returns every combination of a task and a kind of fault that can accompany it, in random order.
    pub fn task_pairs(
        &mut self,
        steps: &MaintenanceSteps,
    ) -> Vec<(PlannedFault, &'static FaultKind)> {
        let mut pairs = Vec::new();
        for &kind in &self.kinds {
            let node = self.rng.below(self.nodes.into()) as u16;
            let tasks = steps.tasks(node).filter(|task| can_accompany(kind, task));
            pairs.extend(tasks.map(|task| (task, kind)));
        }
        self.rng.shuffled(&pairs)
    }

    pub fn task_with_fault(
        &mut self,
        at: u64,
        task: &PlannedFault,
        kind: &'static FaultKind,
    ) -> Vec<PlannedFault> {
        let step = PlannedFault {
            at: Duration::from_millis(at),
            ..task.clone()
        };
        let hold = if kind.terminates_nodes { BRIEF } else { HOLD };
        let mut fault = self.fault(at, hold, kind, step.target.clone());
        if leaves_node_up(kind) {
            let at = step.at + TASK_DELAY;
            return vec![fault, PlannedFault { at, ..step }];
        }
        if step.kind == &ROTATE_KEY && kind.is_crash && self.rng.once_in(2) {
            // The leader then has a key that its peers may not know yet.
            fault.at = Duration::ZERO;
            fault.when = Some(When {
                trigger: Trigger::Applying(ROTATE_KEY.name),
                within: None,
            });
            return vec![step, fault];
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

    pub fn pick<T: Copy>(&mut self, items: &[T]) -> Option<T> {
        self.rng.one_of(&mut items.to_vec())
    }
}
