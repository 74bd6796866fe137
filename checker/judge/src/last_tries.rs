//! Recorded failures of operations that may have taken effect.
//!
//! A store may try one request several times by itself, and answers with what became of the last
//! try. Stored histories may call some of those answers `fail`. The operation is open all the same: an
//! earlier try may have taken effect.

use std::borrow::Cow;

use elle_rs::history::{Event, Kind, Op};
use keyquake_record::changes;

/// The classes that such answers were recorded under.
const CLASSES: [&str; 10] = [
    "write-conflict",
    "txn-locked",
    "txn-aborted",
    "clock-ceiling",
    "route-shifted",
    "cutover-barrier",
    "writer-barrier",
    "rotation-barrier",
    "compacted",
    "wrong-type",
];

/// Why what shows a verdict on such a history is not kept.
pub(crate) const REOPENED: &str =
    "some answers that the history calls failed were judged as unknown";

/// The event as it is judged: such an operation becomes `info`.
pub(crate) fn reopened(event: &Event) -> Cow<'_, Event> {
    match event {
        Event::Op(op) if is_last_try(op) => Cow::Owned(Event::Op(Op {
            kind: Kind::Info,
            ..op.clone()
        })),
        _ => Cow::Borrowed(event),
    }
}

/// Whether an operation that would have changed something failed with such an answer.
fn is_last_try(op: &Op) -> bool {
    op.kind == Kind::Fail && changes(&op.action) && {
        let error = op.error.as_deref().unwrap_or_default();
        let class = error.split(':').next().unwrap_or_default();
        CLASSES.contains(&class)
    }
}
