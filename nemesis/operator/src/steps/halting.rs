//! Checks that a member which halts again halts at the same entry, and has not applied it.

use keyquake_record::{OutcomeFacts, StepSubject};
use keyquake_rollout::Outcome;

use super::StepContext;
use super::outcome::{HALT, OutcomeSubject};
use crate::operator::ExitReason;
use crate::rollout::{HaltComparison, Members, StepRule};

const RULE: &str = "a member that can't apply an entry halts at it, at every start, and its applied index does not pass it";

impl StepContext<'_> {
    /// A node has halted for this reason. Records whether it halted at the same entry as before, and returns that in words.
    pub(super) async fn halted(&self, node: u16, reason: Option<&ExitReason>) -> Option<String> {
        let spec = self.run.cluster.spec(node).await.ok()?;
        // Nothing is expected of an unknown release.
        let setup = self.operator.setup(&spec).ok()?;
        // Where a snapshot has taken the place of entries, it halts at the snapshot.
        if reason.is_some_and(|reason| reason.snapshot) {
            return None;
        }
        let name = self.run.cluster.id(node);
        let index = reason.and_then(|reason| reason.index);
        let now = index.map_or_else(
            || "says no index now".to_owned(),
            |index| format!("halts at entry {index} now"),
        );
        let (outcome, evidence) = match self.rollout.halted(node, setup, index) {
            HaltComparison::First => return self.check_not_applied(node, index?).await,
            HaltComparison::Same(first) => (
                Outcome::Unchanged,
                format!("{name} halts at entry {first}, as before"),
            ),
            HaltComparison::Other(first) => (
                Outcome::Changed,
                format!("{name} halted at entry {first} before, and {now}"),
            ),
            HaltComparison::Unstated => (
                Outcome::Unknown,
                format!(
                    "{name} has halted before as well, and {now}; whether it is the same entry is unknown"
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

    /// Checks that a process which stays up as it halts has not applied the entry. A process that has ended can't be asked;
    /// its next start tells.
    async fn check_not_applied(&self, node: u16, index: u64) -> Option<String> {
        if !self.run.cluster.status(node).is_up() {
            return None;
        }
        let applied = self.operator.progress(node).await.ok()?.applied;
        let outcome = match applied < index {
            true => Outcome::Unchanged,
            false => Outcome::Changed,
        };
        let name = self.run.cluster.id(node);
        let evidence =
            format!("{name} has halted at entry {index}, and says to have applied {applied}");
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
