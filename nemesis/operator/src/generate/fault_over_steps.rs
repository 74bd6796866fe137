//! Generates faults that span several steps: the operator keeps working while one node is down or isolated.

use keyquake_nemesis::{FaultKind, Isolation, PlannedFault, Target, Until};
use keyquake_rollout::Step;

use super::predict::{after, after_down, start_step, would_serve};
use super::step_kind::Kind;
use super::{CALL, GAP, SHORT_LOG, ScheduleBuilder, TRANSFER, is_plain};

/// The time between the start of the fault and the first step, and between the last step and the end of the fault.
const LEAD: u64 = 400;
/// The range of fault durations, long enough for two or three steps.
const HOLD: (u64, u64) = (2_000, 4_500);
/// The range of maximum durations of a fault that lasts until the other nodes have compacted their logs.
const UNTIL_SNAPSHOT: (u64, u64) = (5_000, 8_000);

impl ScheduleBuilder<'_> {
    /// Decides whether a fault spans steps, or forces a snapshot. Both hold for three in four faults, and for every
    /// fault of a trial until one has forced a snapshot.
    pub(super) fn usually(&mut self) -> bool {
        let lacks_snapshot = self.schedule.iter().all(|planned| planned.until.is_none());
        (self.is_trial() && lacks_snapshot) || !self.rng.once_in(4)
    }

    /// Adds a fault on one node and, during the fault, steps that don't need that node. Returns false if this is not
    /// possible now.
    pub(super) fn fault_over_steps(&mut self, kind: &'static FaultKind) -> bool {
        let mut voters = self.model.voters();
        let enough = voters.len() > 2;
        let every = self.beginning.snapshot_every;
        let cuts = every.is_some_and(|entries| entries <= SHORT_LOG);
        let until_snapshot = cuts && kind.isolates == Some(Isolation::Sudden) && self.usually();
        let holds = if until_snapshot { UNTIL_SNAPSHOT } else { HOLD };
        let fits = self.at + TRANSFER + holds.1 <= self.end;
        let Some(node) = self.rng.one_of(&mut voters).filter(|_| enough && fits) else {
            return false;
        };
        let ends = kind.may_terminate_nodes();
        if ends && !would_serve(&self.model, node) {
            return false;
        }
        if self.rng.once_in(2) && !self.transfer_to(node) {
            return false;
        }
        let hold = self.rng.between(holds);
        let over = self.at + hold;
        // Schedule the steps early in the fault, so that the other nodes' next snapshots include the steps' log
        // entries.
        let steps_over = if until_snapshot {
            self.at + hold.min(HOLD.1)
        } else {
            over
        };
        let target = Target::Nodes(vec![node]);
        self.schedule.push(PlannedFault {
            until: until_snapshot.then_some(Until::SnapshotOrTime),
            ..PlannedFault::generated(&mut self.rng, self.at, hold, kind, target)
        });
        if ends {
            self.model = after_down(&self.model, node);
        }
        self.at += LEAD;
        if until_snapshot {
            self.change_keys_without(node);
        }
        while self.at + CALL <= steps_over && self.step(&[node]) {}
        // Leave the node time to recover before the next step.
        self.at = self.at.max(over) + self.rng.between(GAP);
        if ends && let Some(setup) = self.model.setup(node) {
            let mut back: Step = start_step(&self.model, node, setup);
            if let Step::Start { was_serving, .. } = &mut back {
                *was_serving = true;
            }
            match after(&self.model, &back) {
                Some(next) => self.model = next,
                None => self.model.assume(&back),
            }
        }
        true
    }

    /// Rotates both keys, or else creates them, while a node is away. The node learns of them only from a snapshot.
    fn change_keys_without(&mut self, away: u16) {
        if !self.model.is_bootstrapped() {
            self.step_of(&[Kind::Progress], &[away]);
            return;
        }
        let mut rotations = self.possible_steps(&[Kind::Rotation], &[away]);
        rotations.retain(|(_, step)| is_plain(step));
        while let Some((kind, step)) = self.rng.one_of(&mut rotations) {
            self.take(kind, &step, &[away]);
        }
    }
}
