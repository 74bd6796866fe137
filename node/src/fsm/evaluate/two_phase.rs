//! The participant side of cross-group transactions, which handles locks, prepared writes and commit decisions.

use bytes::Bytes;
use prost::Message;

use super::replies::{integer, ok};
use super::{StepError, StepResult, run_all};
use crate::bugs::{self, Bug};
use crate::command::{self, ABORTED};
use crate::fsm::view::Value;
use crate::fsm::{FsmError, View, rows};
use crate::wire::{Finish, Lock, Part, Prepared, PreparedWrite, Step};

const COMMITTED: u8 = 1;

fn decode<M: Message + Default>(body: &[u8]) -> Result<M, FsmError> {
    M::decode(body).map_err(|error| FsmError::Row(format!("store: row of a transaction: {error}")))
}

fn keys(steps: &[Step]) -> impl Iterator<Item = &Bytes> {
    steps
        .iter()
        .flat_map(|step| &step.op)
        .flat_map(command::keys)
}

/// Returns the first lock on any key of these steps.
fn first_lock(view: &View<'_>, steps: &[Step]) -> Result<Option<Lock>, FsmError> {
    for key in keys(steps) {
        if let Some(body) = view.get(&rows::lock(key))?.filter(|body| !body.is_empty()) {
            return decode(&body).map(Some);
        }
    }
    Ok(None)
}

/// Fails the command if one of its keys is locked. Returns true if a lock was ignored, which only a seeded bug does.
pub(super) fn respect_locks(view: &View<'_>, steps: &[Step]) -> Result<bool, StepError> {
    match first_lock(view, steps)? {
        None => Ok(false),
        Some(_) if steps.iter().all(command::only_reads) && bugs::acts(Bug::ReadsPassLocks) => {
            Ok(true)
        }
        Some(lock) => Err(StepError::Locked(lock)),
    }
}

/// Runs the steps, stages their writes and locks their keys until [`finish`].
pub(super) fn prepare(view: &mut View<'_>, part: &Part) -> StepResult {
    let has_passed = respect_locks(view, &part.steps)?;
    let replies = run_all(view, &part.steps)?;
    if has_passed {
        return Ok(replies);
    }
    let write = |(key, value): (&Vec<u8>, &Option<Value>)| PreparedWrite {
        key: key.clone().into(),
        body: value.as_ref().map(|value| value.body.clone().into()),
        expires_at: value.as_ref().map_or(0, |value| value.expires_at),
    };
    let prepared = Prepared {
        keys: keys(&part.steps).cloned().collect(),
        writes: view.writes().iter().map(write).collect(),
    };
    view.discard();
    let lock = part.lock.unwrap_or_default();
    for key in &prepared.keys {
        view.put(rows::lock(key), lock.encode_to_vec());
    }
    view.put(rows::prepared(lock.timestamp), prepared.encode_to_vec());
    Ok(replies)
}

/// Runs a transaction's steps in its primary group, and records that the transaction has committed. Fails if the
/// transaction has already been aborted.
pub(super) fn commit(view: &mut View<'_>, part: &Part) -> StepResult {
    let row = rows::decision(part.lock.unwrap_or_default().timestamp);
    let decision = view.get(&row)?;
    if decision
        .as_ref()
        .is_some_and(|decision| *decision != [COMMITTED])
    {
        return Err(StepError::Refused(ABORTED));
    }
    respect_locks(view, &part.steps)?;
    let replies = run_all(view, &part.steps)?;
    match decision {
        // The transaction is already committed, so discard the writes of this duplicate request.
        Some(_) => view.discard(),
        None => view.put(row, vec![COMMITTED]),
    }
    Ok(replies)
}

/// Aborts a transaction unless it is already committed. The reply is 1 if it is committed.
pub(super) fn decide(view: &mut View<'_>, timestamp: u64) -> StepResult {
    let row = rows::decision(timestamp);
    let decision = view.get(&row)?;
    if decision.is_none() {
        view.put(row, vec![!COMMITTED]);
    }
    Ok(integer(i64::from(decision == Some(vec![COMMITTED]))))
}

/// Unlocks the keys of a prepared transaction, and applies its writes if it committed.
pub(super) fn finish(view: &mut View<'_>, finish: &Finish) -> StepResult {
    let row = rows::prepared(finish.timestamp);
    let Some(body) = view.get(&row)? else {
        return Ok(ok());
    };
    let prepared: Prepared = decode(&body)?;
    view.remove(row);
    for key in &prepared.keys {
        // Release the lock by emptying its row instead of deleting it, because a lookup of a deleted row has to scan
        // all its tombstones.
        view.put(rows::lock(key), Vec::new());
    }
    for write in prepared.writes.into_iter().filter(|_| finish.commits) {
        let (key, expires_at) = (write.key.to_vec(), write.expires_at);
        match write.body.map(Vec::from) {
            Some(body) => view.put_value(key, Value { body, expires_at }),
            None => view.remove(key),
        }
    }
    Ok(ok())
}

/// Reserves this group's next batch of timestamps, and replies with the batch's sequence number.
pub(super) fn reserve_timestamps(view: &mut View<'_>) -> StepResult {
    let last = view.get(rows::TIMESTAMP_BATCHES)?;
    let next = last.map_or(Ok(0), |body| decode::<i64>(&body))? + 1;
    view.put(rows::TIMESTAMP_BATCHES.to_vec(), next.encode_to_vec());
    Ok(integer(next))
}
