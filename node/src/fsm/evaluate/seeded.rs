//! Seeded bugs that change the effect of a command on a list or set.

use super::head::size;
use crate::bugs::{self, Bug};
use crate::fsm::{FsmError, View, rows};
use crate::wire::Kind;

/// For `old-keys-evicted`: returns the error that a client gets for an undecryptable row, which would otherwise halt
/// the replica.
pub(super) fn error_reply(error: &FsmError) -> Option<&'static str> {
    (bugs::on(Bug::OldKeysEvicted) && matches!(error, FsmError::Envelope(_)))
        .then_some("ERR the value's key is not loaded")
}

/// For `last-member-returns`: returns true if a member's row is left behind when the member is removed.
pub(super) fn keeps_last_member(kind: Kind, members: u64) -> bool {
    kind == Kind::Set && members == 1 && bugs::on(Bug::LastMemberReturns)
}

/// For `last-member-returns`: logs that the bug took effect if a member is added to an empty set that still has a
/// leftover row.
pub(super) fn notice_last_member(view: &View<'_>, key: &[u8]) -> Result<(), FsmError> {
    if bugs::on(Bug::LastMemberReturns) && !view.below(&rows::members(key))?.is_empty() {
        bugs::took_effect(Bug::LastMemberReturns);
    }
    Ok(())
}

/// For `list-returns-in-exec`: restores a list that an earlier step of the same command deleted, and returns its
/// length.
pub(super) fn restore_list(view: &mut View<'_>, key: &[u8]) -> Result<u64, FsmError> {
    let head = rows::list_length(key);
    if !bugs::on(Bug::ListReturnsInExec) || view.writes().get(&head) != Some(&None) {
        return Ok(0);
    }
    let Some(length) = view.before(&head)? else {
        return Ok(0);
    };
    let length = size(&length.body)?;
    for position in 0..length {
        let item = rows::list_item(key, position);
        if let Some(value) = view.before(&item)? {
            view.put_value(item, value);
        }
    }
    bugs::took_effect(Bug::ListReturnsInExec);
    Ok(length)
}
