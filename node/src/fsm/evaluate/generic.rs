//! Commands that work on keys of any type, such as existence, type and expiry.

use bytes::Bytes;

use super::replies::{count, integer, status};
use super::{StepResult, head};
use crate::fsm::View;
use crate::fsm::view::Value;
use crate::wire::{self, Kind};

pub(super) fn del(view: &mut View<'_>, keys: &[Bytes]) -> StepResult {
    let mut deleted = 0;
    for key in keys {
        deleted += u64::from(head::find(view, key)?.is_some());
        head::erase(view, key)?;
    }
    Ok(count(deleted))
}

pub(super) fn exists(view: &View<'_>, keys: &[Bytes]) -> StepResult {
    let mut found = 0;
    for key in keys {
        found += u64::from(head::find(view, key)?.is_some());
    }
    Ok(count(found))
}

pub(super) fn type_of(view: &View<'_>, key: &[u8]) -> StepResult {
    Ok(status(match head::find(view, key)?.map(|head| head.kind) {
        None => "none",
        Some(Kind::String) => "string",
        Some(Kind::List) => "list",
        Some(Kind::Hash) => "hash",
        Some(Kind::Set) => "set",
        Some(Kind::SortedSet) => "zset",
    }))
}

pub(super) fn expire(view: &mut View<'_>, expire: &wire::Expire) -> StepResult {
    let Some(head) = head::find(view, &expire.key)? else {
        return Ok(integer(0));
    };
    match u64::try_from(expire.in_ms) {
        Ok(in_ms) if in_ms > 0 => {
            let expires_at = view.now().saturating_add(in_ms);
            let body = head.value.body;
            view.put_value(head.row, Value { body, expires_at });
        }
        _ => head::erase(view, &expire.key)?,
    }
    Ok(integer(1))
}

/// Like Redis, returns -2 if the key does not exist and -1 if it has no expiry.
pub(super) fn ttl(view: &View<'_>, ttl: &wire::Ttl) -> StepResult {
    let expires_at = head::find(view, &ttl.key)?.map(|head| head.value.expires_at);
    Ok(match expires_at {
        None => integer(-2),
        Some(0) => integer(-1),
        Some(at) => {
            let left_ms = at.saturating_sub(view.now());
            count(if ttl.in_ms {
                left_ms
            } else {
                left_ms.saturating_add(500) / 1_000
            })
        }
    })
}
