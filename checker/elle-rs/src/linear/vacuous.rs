//! Detects histories that must not be reported as valid, either because no response could have been wrong or because
//! the verdict depends on how the values are interpreted.

use super::model::NEVER;
use super::names::ModelName;
use super::operations::Operations;
use super::ops::{Micro, Op, OpKind};
use super::report::{Method, Outcome, PartReport};
use super::values::{NIL, ValueId};

fn undecided(reports: &[PartReport], reason: String) -> PartReport {
    let sum = |of: fn(&PartReport) -> u64| reports.iter().map(of).sum();
    PartReport {
        key: None,
        object: None,
        operations: sum(|part| part.operations),
        pending: sum(|part| part.pending),
        method: Method::Exact,
        note: None,
        outcome: Outcome::Undecided { reason },
    }
}

/// Summarizes the responses for one object. If none of them reveals its state, the history is trivially linearizable.
#[derive(Default)]
struct ResponseSummary {
    /// Whether any operation was acknowledged.
    acknowledged: bool,
    /// Whether any response reveals the state of the object.
    seen: bool,
    /// Whether the object was ever non-empty.
    anything: bool,
}

impl ResponseSummary {
    fn learn(&mut self, op: Op, operations: &Operations<'_>, decides: &InitialModel) {
        let is_something = |value_id: ValueId| {
            let value = operations.values.value(value_id);
            let mut parts = value.parts();
            let is_empty = parts.as_mut().is_some_and(|parts| parts.next().is_none());
            let counts = matches!(decides.model, ModelName::Counter | ModelName::Set);
            let is_zero = counts && value.int() == Some(0);
            let is_text = operations.values.is_empty_text(value_id);
            value_id != decides.initial && value_id != NIL && !is_empty && !is_text && !is_zero
        };
        let (seen, anything) = match op.verb {
            OpKind::Read => (true, is_something(op.a)),
            OpKind::Write | OpKind::Append | OpKind::Enqueue => (false, op.a != NIL),
            // The response to an addition may reveal that the element was absent.
            OpKind::Add => (op.b != NIL, true),
            OpKind::Delete | OpKind::DequeueUnseen => (false, false),
            OpKind::Refused | OpKind::Absent | OpKind::DequeueNothing => (true, false),
            OpKind::Update
            | OpKind::Acquire
            | OpKind::Release
            | OpKind::Remove
            | OpKind::Present
            | OpKind::Dequeue => (true, true),
            OpKind::Transaction => {
                let steps = operations.ops.transaction(op.a);
                let reads = |micro: &Micro| matches!(micro, Micro::Read(..));
                let holds =
                    |&(Micro::Read(_, value) | Micro::Write(_, value)): &Micro| is_something(value);
                (steps.iter().any(reads), steps.iter().any(holds))
            }
        };
        self.acknowledged = true;
        self.seen |= seen;
        self.anything |= anything;
    }
}

pub(super) struct InitialModel {
    pub model: ModelName,
    pub initial: ValueId,
}

/// Returns an inconclusive report if all parts are valid but none of them proves anything about the store.
pub(super) fn nothing(
    operations: &Operations<'_>,
    decides: &InitialModel,
    reports: &[PartReport],
) -> Option<PartReport> {
    let is_valid = |part: &PartReport| matches!(part.outcome, Outcome::Valid { .. });
    if !reports.iter().all(is_valid) {
        return None;
    }
    let mut summary = ResponseSummary::default();
    for part in &operations.parts {
        let acknowledged = part.entries.iter().filter(|entry| !entry.is_pending());
        for entry in acknowledged {
            summary.learn(entry.op, operations, decides);
            if summary.seen && summary.anything {
                return None;
            }
        }
        for drain in &part.drains {
            let has_response = drain.finish != NEVER;
            summary.acknowledged |= has_response;
            summary.seen |= has_response;
            summary.anything |= !drain.taken.is_empty();
        }
    }
    let reason = match summary {
        ResponseSummary { seen: true, anything: true, .. } => return None,
        _ if operations.read == 0 => {
            "the history has no operations from clients, so it proves nothing about the store".to_owned()
        }
        ResponseSummary { acknowledged: false, .. } => format!(
            "no operation was acknowledged ({} invoked); the clients may never have reached the store",
            operations.read
        ),
        ResponseSummary { seen: false, .. } => {
            "nothing was read, so no response could have been wrong; add reads to the workload"
                .to_owned()
        }
        ResponseSummary { .. } => {
            "all reads returned the initial state, and no write is known to have taken effect; add writes to the \
             workload"
                .to_owned()
        }
    };
    Some(undecided(reports, reason))
}

/// Adds a note to the first finding if several reads all returned the initial value, which suggests a client bug.
pub(super) fn note_unread_writes(
    operations: &Operations<'_>,
    decides: &InitialModel,
    reports: &mut [PartReport],
) {
    let first = reports
        .iter_mut()
        .find_map(|report| match &mut report.outcome {
            Outcome::Violated { finding, .. } => Some(finding),
            _ => None,
        });
    let (Some(finding), ModelName::Register | ModelName::CasRegister | ModelName::KvMap) =
        (first, decides.model)
    else {
        return;
    };
    let entries = operations.parts.iter().flat_map(|part| &part.entries);
    let mut reads = entries.filter(|entry| {
        !entry.is_pending() && matches!(entry.op.verb, OpKind::Read | OpKind::Update)
    });
    if reads.clone().nth(1).is_some() && reads.all(|entry| entry.op.a == decides.initial) {
        finding.explanation += "; no read observed any write";
    }
}

/// Compares the verdicts for a history whose pairs could be either plain values or `[key value]`. Returns an
/// inconclusive report if they differ.
pub(super) fn either(wrapped: &[PartReport], plain: &[PartReport]) -> Option<PartReport> {
    let summarize = |parts: &[PartReport]| {
        let any = |is: fn(&Outcome) -> bool| parts.iter().any(|part| is(&part.outcome));
        if any(|outcome| matches!(outcome, Outcome::Violated { .. })) {
            "the history is not linearizable"
        } else if any(|outcome| matches!(outcome, Outcome::Undecided { .. })) {
            "the check is inconclusive"
        } else {
            "the history is linearizable"
        }
    };
    let (with_keys, without) = (summarize(wrapped), summarize(plain));
    let reason = format!(
        "it is unclear whether the values are [key value] or plain pairs: if they contain keys, {with_keys}, and \
         otherwise {without}; put the keys in a :key field, or invoke reads with [key nil]"
    );
    (with_keys != without).then(|| undecided(wrapped, reason))
}
