//! Checks that a member that halts repeatedly does so at the same entry, and has not applied that entry.

use keyquake_record::{OutcomeFacts, StepSubject};
use keyquake_rollout::Outcome;

use super::StepContext;
use super::outcome::{HALT, OutcomeSubject};
use crate::operator::ExitReason;
use crate::rollout::{HaltComparison, Members, StepRule};

const RULE: &str = "a member that cannot apply an entry must halt at that entry on every start, and its applied \
    index must not pass it";

impl StepContext<'_> {
    /// Records whether a halted node halted at the same entry as before, and returns a description.
    pub(super) async fn halted(&self, node: u16, reason: Option<&ExitReason>) -> Option<String> {
        let spec = self.run.cluster.spec(node).await.ok()?;
        // Skip the check if the release is unknown, because the rules don't say where such a node must halt.
        let setup = self.operator.setup(&spec).ok()?;
        // Skip the check if the node halted while installing a snapshot, because it then reports the snapshot's index
        // instead of the entry's.
        if reason.is_some_and(|reason| reason.snapshot) {
            return None;
        }
        let name = self.run.cluster.id(node);
        let index = reason.and_then(|reason| reason.index);
        let now = index.map_or_else(
            || "did not log the entry at which it halted this time".to_owned(),
            |index| format!("now halted at entry {index}"),
        );
        let (outcome, evidence) = match self.rollout.halted(node, setup, index) {
            HaltComparison::First => return self.check_not_applied(node, index?).await,
            HaltComparison::Same(first) => (
                Outcome::Unchanged,
                format!("{name} halted at entry {first}, as before"),
            ),
            HaltComparison::Other(first) => (
                Outcome::Changed,
                format!("{name} previously halted at entry {first}, but {now}"),
            ),
            HaltComparison::Unstated => (
                Outcome::Unknown,
                format!(
                    "{name} has halted before and {now}; it is unknown whether it halted at the same entry both times"
                ),
            ),
        };
        self.record_halt_index(node, &outcome, &evidence);
        let passed = match index {
            Some(index) => self.check_not_applied(node, index).await,
            None => None,
        };
        Some(match passed {
            Some(passed) => format!("{evidence}; {passed}"),
            None => evidence,
        })
    }

    /// Checks that a halted process that is still running has not applied the entry. A process that has exited can't
    /// be queried, so it is checked on its next start.
    async fn check_not_applied(&self, node: u16, index: u64) -> Option<String> {
        if !self.run.cluster.status(node).is_up() {
            return None;
        }
        let applied = self.operator.progress(node).await.ok()?.applied;
        let outcome = if applied < index {
            Outcome::Unchanged
        } else {
            Outcome::Changed
        };
        let name = self.run.cluster.id(node);
        let evidence =
            format!("{name} halted at entry {index} and reports applied index {applied}");
        self.record_halt_index(node, &outcome, &evidence);
        Some(evidence)
    }

    fn record_halt_index(&self, node: u16, outcome: &Outcome, evidence: &str) {
        let rule = StepRule {
            invariant: HALT,
            outcomes: vec![],
            because: RULE.to_owned(),
            members: Members::new(),
            modelled: None,
        };
        let about = OutcomeSubject {
            facts: OutcomeFacts::of(StepSubject::halt_index(self.run.cluster.id(node)), None),
            node: Some(node),
            expected: &[Outcome::Unchanged],
        };
        self.outcome(&rule, about, outcome, evidence);
    }
}
