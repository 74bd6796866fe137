//! The semantics of every command, with one file per data type. Commands are evaluated at apply time, in log order
//! and on every replica, so this code must be deterministic. It must not depend on the node, on randomness or on any
//! clock other than the view's.

mod collection;
mod generic;
mod hashes;
mod head;
mod lists;
mod replies;
mod seeded;
mod sets;
mod sorted_sets;
mod strings;
mod two_phase;

pub use head::size;

use super::{FsmError, View};
use crate::command;
use crate::wire::{Command, Kind, Lock, Reply, Step, command::Body, reply, step};
use replies::{array, bulk_or_nil, integer, ok};

const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";
const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";
const OVERFLOW: &str = "ERR increment or decrement would overflow";
const INVALID: &str = "ERR invalid request";

/// The reason why a step produced no regular reply. A rejection contains the complete error message.
enum StepError {
    Refused(&'static str),
    /// A transaction holds a lock on one of the keys.
    Locked(Lock),
    Broken(FsmError),
}

impl From<FsmError> for StepError {
    fn from(error: FsmError) -> Self {
        seeded::error_reply(&error).map_or(StepError::Broken(error), StepError::Refused)
    }
}

type StepResult = Result<Reply, StepError>;

/// Evaluates a command. If any step is rejected, all of the command's writes are discarded.
///
/// # Errors
/// Fails only on errors that are fatal to a replica, such as a disk error or an unreadable row.
pub fn evaluate(view: &mut View<'_>, command: &Command) -> Result<Reply, FsmError> {
    match run_command(view, command) {
        Ok(reply) => Ok(reply),
        Err(StepError::Refused(text)) => {
            view.discard();
            Ok(replies::shape(reply::Shape::Error(text.to_owned())))
        }
        Err(StepError::Locked(lock)) => Ok(replies::shape(reply::Shape::Locked(lock))),
        Err(StepError::Broken(error)) => Err(error),
    }
}

fn run_command(view: &mut View<'_>, command: &Command) -> StepResult {
    if command.respects_locks {
        two_phase::respect_locks(view, command::steps(command))?;
    }
    match &command.body {
        Some(Body::Single(step)) => run(view, step),
        Some(Body::Batch(batch)) => run_all(view, &batch.steps),
        Some(Body::Prepare(part)) => two_phase::prepare(view, part),
        Some(Body::Commit(part)) => two_phase::commit(view, part),
        Some(Body::Decide(timestamp)) => two_phase::decide(view, *timestamp),
        Some(Body::Finish(finish)) => two_phase::finish(view, finish),
        Some(Body::ReserveTimestamps(_)) => two_phase::reserve_timestamps(view),
        None => Err(StepError::Refused(INVALID)),
    }
}

fn run_all(view: &mut View<'_>, steps: &[Step]) -> StepResult {
    let replies = steps.iter().map(|step| run(view, step));
    replies.collect::<Result<Vec<_>, _>>().map(array)
}

fn run(view: &mut View<'_>, step: &Step) -> StepResult {
    use step::Op;
    let Some(op) = &step.op else {
        return Err(StepError::Refused(INVALID));
    };
    match op {
        Op::RawPut(put) => {
            view.put(put.key.to_vec(), put.value.to_vec());
            Ok(ok())
        }
        Op::RawDelete(delete) => {
            view.remove(delete.key.to_vec());
            Ok(ok())
        }
        Op::RawGet(get) => Ok(bulk_or_nil(view.get(&get.key)?)),
        Op::IsSealing(_) => Ok(integer(view.has_storage_cutover().into())),

        Op::Del(del) => generic::del(view, &del.keys),
        Op::Exists(exists) => generic::exists(view, &exists.keys),
        Op::Expire(expire) => generic::expire(view, expire),
        Op::Ttl(ttl) => generic::ttl(view, ttl),
        Op::TypeOf(of) => generic::type_of(view, &of.key),

        Op::Set(set) => strings::set(view, set),
        Op::Get(get) => strings::get(view, &get.key),
        Op::GetDel(get) => strings::get_del(view, &get.key),
        Op::Incr(incr) => strings::incr(view, &incr.key),
        Op::CompareAndSet(cas) => strings::compare_and_set(view, cas),
        Op::Transfer(transfer) => strings::transfer(view, transfer),
        Op::Book(book) => strings::book(view, book),

        Op::Rpush(push) => lists::rpush(view, push),
        Op::Lrem(rem) => lists::lrem(view, rem),
        Op::Lrange(range) => lists::lrange(view, range),
        Op::Lindex(index) => lists::lindex(view, index),
        Op::Lpos(pos) => lists::lpos(view, pos),

        Op::Size(size) if size.kind() == Kind::List => lists::llen(view, &size.key),
        Op::Size(size) => collection::size(view, size),
        Op::Contains(contains) => collection::contains(view, contains),
        Op::Remove(remove) => collection::remove(view, remove),
        Op::ReadAll(all) if all.kind() == Kind::Hash => hashes::hgetall(view, &all.key),
        Op::ReadAll(all) => sets::smembers(view, &all.key),

        Op::Hset(set) => hashes::hset(view, set),
        Op::Hget(get) => hashes::hget(view, get),
        Op::HincrBy(incr) => hashes::hincrby(view, incr),
        Op::Sadd(add) => sets::sadd(view, add),

        Op::Zadd(add) => sorted_sets::zadd(view, add),
        Op::ZincrBy(incr) => sorted_sets::zincrby(view, incr),
        Op::Zscore(score) => sorted_sets::zscore(view, score),
        Op::Zcount(count) => sorted_sets::zcount(view, count),
        Op::Zrange(range) => sorted_sets::zrange(view, range),
        Op::ZrangeByScore(range) => sorted_sets::zrange_by_score(view, range),
    }
}

/// Parses a decimal integer the way Redis does.
fn parse_integer(text: &[u8]) -> Option<i64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}
