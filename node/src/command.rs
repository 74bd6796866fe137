//! Builds and validates the commands of both client protocols.

use std::slice;

use bytes::Bytes;

use crate::wire::{Batch, Command, Step, command, step};

/// The maximum key length. Longer keys would exceed the storage engine's limit once the timestamp and prefix are
/// added.
pub const KEY_LIMIT: usize = 60_000;
/// The maximum value length. A log entry must fit into one message between nodes.
pub const VALUE_LIMIT: usize = 64 << 20;

/// The error for committing a transaction that another node has already aborted.
pub const ABORTED: &str = "ERR transaction aborted";
/// The error for a transfer whose source account has insufficient funds.
pub const NOT_COVERED: &str = "ERR the balance is too low";

/// Builds a command with a single step.
pub fn single(op: step::Op) -> Command {
    Command {
        body: Some(command::Body::Single(Step { op: Some(op) })),
        ..Command::default()
    }
}

/// Builds a MULTI/EXEC command, whose steps are applied atomically as one log entry.
pub fn batch(ops: Vec<step::Op>) -> Command {
    let steps = ops.into_iter().map(|op| Step { op: Some(op) }).collect();
    Command {
        body: Some(command::Body::Batch(Batch { steps })),
        ..Command::default()
    }
}

/// Returns the steps of a client command.
pub fn steps(command: &Command) -> &[Step] {
    match &command.body {
        Some(command::Body::Single(step)) => slice::from_ref(step),
        Some(command::Body::Batch(batch)) => &batch.steps,
        _ => &[],
    }
}

/// Returns true if a command is read-only and can bypass the log.
pub fn is_read(command: &Command) -> bool {
    matches!(&command.body, Some(command::Body::Single(step)) if only_reads(step))
}

pub fn only_reads(step: &Step) -> bool {
    let Some(op) = &step.op else {
        return false;
    };
    use step::Op;
    matches!(
        op,
        Op::RawGet(_)
            | Op::Get(_)
            | Op::Exists(_)
            | Op::Lrange(_)
            | Op::Ttl(_)
            | Op::TypeOf(_)
            | Op::Size(_)
            | Op::Contains(_)
            | Op::ReadAll(_)
            | Op::Lindex(_)
            | Op::Lpos(_)
            | Op::Hget(_)
            | Op::Zscore(_)
            | Op::Zcount(_)
            | Op::Zrange(_)
            | Op::ZrangeByScore(_)
            | Op::IsSealing(_)
    )
}

/// Checks the sizes of a step's keys and values before it is proposed.
///
/// # Errors
/// Returns elastickv's error text if a key or value is too large.
pub fn check(op: &step::Op) -> Result<(), &'static str> {
    if longest_key(op) > KEY_LIMIT {
        return Err("invalid request: key too long");
    }
    if value_bytes(op) > VALUE_LIMIT {
        return Err("value too large");
    }
    Ok(())
}

pub fn keys(op: &step::Op) -> &[Bytes] {
    use step::Op;
    slice::from_ref(match op {
        Op::Del(o) => return &o.keys,
        Op::Exists(o) => return &o.keys,
        Op::Transfer(o) => return &o.keys,
        Op::IsSealing(_) => return &[],
        Op::RawPut(o) => &o.key,
        Op::RawDelete(o) => &o.key,
        Op::RawGet(o) => &o.key,
        Op::Set(o) => &o.key,
        Op::Get(o) => &o.key,
        Op::Incr(o) => &o.key,
        Op::Rpush(o) => &o.key,
        Op::Lrange(o) => &o.key,
        Op::CompareAndSet(o) => &o.key,
        Op::GetDel(o) => &o.key,
        Op::Expire(o) => &o.key,
        Op::Book(o) => &o.key,
        Op::Lrem(o) => &o.key,
        Op::Hset(o) => &o.key,
        Op::HincrBy(o) => &o.key,
        Op::Sadd(o) => &o.key,
        Op::Zadd(o) => &o.key,
        Op::ZincrBy(o) => &o.key,
        Op::Remove(o) => &o.key,
        Op::Ttl(o) => &o.key,
        Op::TypeOf(o) => &o.key,
        Op::Size(o) => &o.key,
        Op::Contains(o) => &o.key,
        Op::ReadAll(o) => &o.key,
        Op::Lindex(o) => &o.key,
        Op::Lpos(o) => &o.key,
        Op::Hget(o) => &o.key,
        Op::Zscore(o) => &o.key,
        Op::Zcount(o) => &o.key,
        Op::Zrange(o) => &o.key,
        Op::ZrangeByScore(o) => &o.key,
    })
}

/// Returns the combined length of a step's longest key and its longest member, because a row key contains both.
fn longest_key(op: &step::Op) -> usize {
    use step::Op;
    fn longest<'a>(items: impl IntoIterator<Item = &'a Bytes>) -> usize {
        items.into_iter().map(Bytes::len).max().unwrap_or(0)
    }
    let member = match op {
        Op::Hset(o) => longest(o.fields.iter().map(|field| &field.name)),
        Op::HincrBy(o) => o.field.len(),
        Op::Sadd(o) => longest(&o.members),
        Op::Zadd(o) => longest(o.members.iter().map(|scored| &scored.member)),
        Op::ZincrBy(o) => longest(o.by.iter().map(|by| &by.member)),
        Op::Remove(o) => longest(&o.members),
        Op::Contains(o) => o.member.len(),
        Op::Hget(o) => longest(&o.fields),
        Op::Zscore(o) => o.member.len(),
        _ => 0,
    };
    longest(keys(op)) + member
}

fn value_bytes(op: &step::Op) -> usize {
    match op {
        step::Op::RawPut(o) => o.value.len(),
        step::Op::Set(o) => o.value.len(),
        step::Op::Rpush(o) => o.items.iter().map(Bytes::len).sum(),
        step::Op::CompareAndSet(o) => o.value.len() + o.expected.len(),
        step::Op::Hset(o) => o.fields.iter().map(|field| field.value.len()).sum(),
        _ => 0,
    }
}
