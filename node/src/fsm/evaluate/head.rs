//! The head row of a key. This row exists as long as the key does, and stores the key's expiry. It also contains a
//! string's value, a list's length, or a collection's type and size.

use super::{StepError, WRONG_TYPE};
use crate::fsm::view::Value;
use crate::fsm::{FsmError, View, rows};
use crate::wire::Kind;

/// The head row of a key.
pub(super) struct Head {
    pub(super) kind: Kind,
    pub(super) row: Vec<u8>,
    pub(super) value: Value,
}

/// Returns the head of a key, or `None` if the key does not exist.
pub(super) fn find(view: &View<'_>, key: &[u8]) -> Result<Option<Head>, FsmError> {
    for (kind, row) in [
        (Some(Kind::String), rows::redis_string(key)),
        (Some(Kind::List), rows::list_length(key)),
        (None, rows::collection(key)),
    ] {
        if let Some(value) = view.live(&row)? {
            let stored = || Kind::try_from(i32::from(*value.body.first()?)).ok();
            let kind = kind.or_else(stored).ok_or_else(malformed)?;
            return Ok(Some(Head { kind, row, value }));
        }
    }
    Ok(None)
}

/// Returns the value of a key's head.
///
/// # Errors
/// Fails if the key holds a different type.
pub(super) fn of_kind(view: &View<'_>, key: &[u8], kind: Kind) -> Result<Option<Value>, StepError> {
    match find(view, key)? {
        Some(head) if head.kind != kind => Err(StepError::Refused(WRONG_TYPE)),
        head => Ok(head.map(|head| head.value)),
    }
}

/// Returns a key's number of items or members and its expiry. Both are 0 if the key does not exist.
///
/// # Errors
/// See [`of_kind`].
pub(super) fn size_and_expiry(
    view: &View<'_>,
    key: &[u8],
    kind: Kind,
) -> Result<(u64, u64), StepError> {
    match of_kind(view, key, kind)? {
        Some(value) => Ok((size(&value.body)?, value.expires_at)),
        None => Ok((0, 0)),
    }
}

/// Reads the number of items or members from the head of a list or collection.
pub fn size(body: &[u8]) -> Result<u64, FsmError> {
    let size = body.last_chunk().ok_or_else(malformed)?;
    Ok(u64::from_le_bytes(*size))
}

fn malformed() -> FsmError {
    FsmError::Row("store: the head of a list or collection is malformed".to_owned())
}

/// Removes all rows of a key, even if the key has expired, so that a new key with the same name does not inherit them.
pub(super) fn erase(view: &mut View<'_>, key: &[u8]) -> Result<(), FsmError> {
    view.remove(rows::redis_string(key));
    if let Some(head) = view.value(&rows::list_length(key))? {
        view.remove(rows::list_length(key));
        for position in 0..size(&head.body)? {
            view.remove(rows::list_item(key, position));
        }
    }
    if view.value(&rows::collection(key))?.is_some() {
        view.remove(rows::collection(key));
        for (member, _) in view.below(&rows::members(key))? {
            view.remove(rows::member(key, &member));
        }
    }
    Ok(())
}
