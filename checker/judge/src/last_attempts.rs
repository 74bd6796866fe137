//! Reclassifies operations that were recorded as failed, but may have taken effect.
//!
//! A store may retry a request internally, and respond with the result of the last attempt. Histories written by older
//! versions of keyquake may record some of these responses as `fail`, but the operation is in fact indeterminate,
//! because an earlier attempt may have taken effect.

use std::borrow::Cow;

use elle_rs::history::{Event, Kind, Op};
use keyquake_record::changes;

/// The error classes that only prove that the store's last attempt at a request failed. An earlier attempt may have
/// succeeded.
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

/// The reason why a verdict has no certificate if any operation in the history was reclassified.
pub(crate) const REOPENED: &str =
    "some operations that the history records as failed were treated as indeterminate";

/// Returns the event to check. A failure that only reflects the last attempt is turned into `info`.
pub(crate) fn reopened(event: &Event) -> Cow<'_, Event> {
    match event {
        Event::Op(op) if is_last_attempt(op) => Cow::Owned(Event::Op(Op {
            kind: Kind::Info,
            ..op.clone()
        })),
        _ => Cow::Borrowed(event),
    }
}

/// Returns whether an operation is a write that failed with one of the error classes in [`CLASSES`].
fn is_last_attempt(op: &Op) -> bool {
    op.kind == Kind::Fail && changes(&op.action) && {
        let error = op.error.as_deref().unwrap_or_default();
        let class = error.split(':').next().unwrap_or_default();
        CLASSES.contains(&class)
    }
}
