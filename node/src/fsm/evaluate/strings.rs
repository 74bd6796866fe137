//! Strings, and the scripts that operate on them.

use super::replies::{bulk_or_nil, integer, nil, ok};
use super::{NOT_AN_INTEGER, OVERFLOW, StepError, StepResult, head, parse_integer};
use crate::command::NOT_COVERED;
use crate::fsm::view::Value;
use crate::fsm::{FsmError, View, rows};
use crate::wire::{self, Kind, SetIf};

fn string(view: &View<'_>, key: &[u8]) -> Result<Option<Vec<u8>>, StepError> {
    Ok(head::of_kind(view, key, Kind::String)?.map(|value| value.body))
}

/// Overwrites the key, regardless of its type.
fn put(view: &mut View<'_>, key: &[u8], body: Vec<u8>, expires_at: u64) -> Result<(), FsmError> {
    head::erase(view, key)?;
    view.put_value(rows::redis_string(key), Value { body, expires_at });
    Ok(())
}

pub(super) fn get(view: &View<'_>, key: &[u8]) -> StepResult {
    Ok(bulk_or_nil(string(view, key)?))
}

pub(super) fn get_del(view: &mut View<'_>, key: &[u8]) -> StepResult {
    let old = string(view, key)?;
    if old.is_some() {
        head::erase(view, key)?;
    }
    Ok(bulk_or_nil(old))
}

pub(super) fn set(view: &mut View<'_>, set: &wire::Set) -> StepResult {
    let old = if set.get {
        string(view, &set.key)?
    } else {
        None
    };
    let wanted = match set.condition() {
        SetIf::Always => true,
        SetIf::Absent => head::find(view, &set.key)?.is_none(),
        SetIf::Present => head::find(view, &set.key)?.is_some(),
    };
    if wanted {
        let expires_at = match set.expires_in_ms {
            0 => 0,
            in_ms => view.now().saturating_add(in_ms),
        };
        put(view, &set.key, set.value.to_vec(), expires_at)?;
    }
    Ok(match (set.get, wanted) {
        (true, _) => bulk_or_nil(old),
        (false, _) if set.answers_integer => integer(i64::from(wanted)),
        (false, true) => ok(),
        (false, false) => nil(),
    })
}

pub(super) fn incr(view: &mut View<'_>, key: &[u8]) -> StepResult {
    let (old, expires_at) = match head::of_kind(view, key, Kind::String)? {
        Some(Value { body, expires_at }) => (
            parse_integer(&body).ok_or(StepError::Refused(NOT_AN_INTEGER))?,
            expires_at,
        ),
        None => (0, 0),
    };
    let new = old.checked_add(1).ok_or(StepError::Refused(OVERFLOW))?;
    put(view, key, new.to_string().into_bytes(), expires_at)?;
    Ok(integer(new))
}

pub(super) fn compare_and_set(view: &mut View<'_>, cas: &wire::CompareAndSet) -> StepResult {
    let equal = string(view, &cas.key)?.as_deref() == Some(&cas.expected[..]);
    if equal {
        put(view, &cas.key, cas.value.to_vec(), 0)?;
    }
    Ok(integer(i64::from(equal)))
}

fn balance(view: &View<'_>, key: &[u8], opening_balance: i64) -> Result<i64, StepError> {
    match string(view, key)? {
        Some(text) => parse_integer(&text).ok_or(StepError::Refused(NOT_AN_INTEGER)),
        None => Ok(opening_balance),
    }
}

/// Applies one half of a transfer between groups, either the debit or the credit. The debit replies with 1 and the
/// credit with 0, so that their sum equals the reply of [`transfer`].
pub(super) fn book(view: &mut View<'_>, book: &wire::Book) -> StepResult {
    let old = balance(view, &book.key, book.opening_balance)?;
    let new = match book.pays {
        true if old < book.amount => return Err(StepError::Refused(NOT_COVERED)),
        true => old.checked_sub(book.amount),
        false => old.checked_add(book.amount),
    };
    let new = new.ok_or(StepError::Refused(OVERFLOW))?;
    put(view, &book.key, new.to_string().into_bytes(), 0)?;
    Ok(integer(book.pays.into()))
}

/// Transfers an amount between two accounts. Like the Lua script that it implements, this reads both balances before
/// writing either. A transfer from an account to itself therefore increases its balance by the amount.
pub(super) fn transfer(view: &mut View<'_>, transfer: &wire::Transfer) -> StepResult {
    let [from, to] = &transfer.keys[..] else {
        return Err(StepError::Refused(super::INVALID));
    };
    let balance = |key: &[u8]| balance(view, key, transfer.opening_balance);
    let (paying, paid) = (balance(from)?, balance(to)?);
    let amount = transfer.amount;
    if paying < amount {
        return Ok(integer(0));
    }
    let paying = paying.checked_sub(amount);
    let paid = paid.checked_add(amount);
    let (Some(paying), Some(paid)) = (paying, paid) else {
        return Err(StepError::Refused(OVERFLOW));
    };
    put(view, from, paying.to_string().into_bytes(), 0)?;
    put(view, to, paid.to_string().into_bytes(), 0)?;
    Ok(integer(1))
}
