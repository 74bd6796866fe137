//! Counters, collections, accounts and groups of registers over the Redis protocol.
//!
//! Values are canaries. Set members and hash fields are plain names, because stores keep keys unencrypted.

use elle_rs::history::{Key, Value as Element};
use keyquake_formats::canary::Canary;
use keyquake_workloads::{
    ClientError, Collection, CollectionKind, Completion, OPENING_BALANCE, ObjectAction, PutIf,
    RegisterStep,
};
use redis_protocol::resp2::types::BytesFrame;

use super::counters::counter_start;
use super::names::{
    STRING_READS, account_name, counter_name, is_list, member, name, register_name, score, string,
};
use super::replies::Replies;
use super::{Command, Connection, transaction};
use crate::encoding;
use crate::errors::{self, Effect};

/// Transfers money unless the source has insufficient funds.
const TRANSFER: &str = "local from=tonumber(redis.call('GET',KEYS[1]) or ARGV[2]) \
    local to=tonumber(redis.call('GET',KEYS[2]) or ARGV[2]) local amount=tonumber(ARGV[1]) \
    if from<amount then return 0 end \
    redis.call('SET',KEYS[1],string.format('%d',from-amount)) \
    redis.call('SET',KEYS[2],string.format('%d',to+amount)) return 1";

pub(super) async fn invoke(
    connection: &mut Connection,
    canary: &Canary,
    action: &ObjectAction,
) -> Completion<ObjectAction> {
    let effect = Effect::of_object(action);
    if matches!(
        action,
        ObjectAction::Insert { .. }
            | ObjectAction::Watched { .. }
            | ObjectAction::Send { .. }
            | ObjectAction::Receive { .. }
            | ObjectAction::Acknowledge { .. }
    ) {
        return Completion::Fail(ClientError::unsupported());
    }
    let commands = Commands { canary };
    if let ObjectAction::Increment { key, .. } = action
        && let Err(outcome) = init_counter(connection, canary, *key).await
    {
        return outcome;
    }
    let result = match action {
        ObjectAction::Txn { steps } => {
            let commands = steps.iter().map(|step| commands.step(step)).collect();
            transaction::run(connection, commands, effect).await
        }
        ObjectAction::Balances { accounts } => {
            let read = |&(account, _): &(Key, _)| get(account_name(account));
            let commands = accounts.iter().map(read).collect();
            transaction::run(connection, commands, effect).await
        }
        ObjectAction::Renew { of, element } => {
            let commands = commands.renew(*of, *element).into();
            transaction::run(connection, commands, effect).await
        }
        _ => match connection.command(commands.single(action)).await {
            Ok(BytesFrame::Error(error)) => Err(errors::of_reply(&error, effect)),
            Ok(reply) => Ok(vec![reply]),
            Err(error) => Err(errors::indeterminate(error, effect)),
        },
    };
    match result {
        Ok(replies) => Replies::new(canary).completion(action, replies, effect),
        Err(outcome) => outcome,
    }
}

/// Initializes a counter with a nonzero start value unless the counter exists. If this fails, the increment is not
/// sent.
async fn init_counter(
    connection: &mut Connection,
    canary: &Canary,
    key: Key,
) -> Result<(), Completion<ObjectAction>> {
    let start = counter_start(canary, key);
    if start == 0 {
        return Ok(());
    }
    let set = command_from(["SET", &counter_name(key), &start.to_string(), "NX"]);
    match connection.command(set).await {
        Ok(BytesFrame::Error(error)) => Err(errors::of_reply(&error, Effect::None)),
        Ok(_) => Ok(()),
        Err(error) => Err(errors::indeterminate(error, Effect::None)),
    }
}

/// Returns the name of an operation's command, unless the operation has a varying number of them.
pub(super) fn command_name(canary: &Canary, action: &ObjectAction) -> Option<String> {
    let commands = Commands { canary };
    if let ObjectAction::Renew { of, element } = action {
        let [first, second] = commands.renew(*of, *element);
        return Some(format!("MULTI({}, {})", first.name()?, second.name()?));
    }
    commands.single(action).name().map(str::to_owned)
}

fn get(name: String) -> Command {
    Command::new("GET").arg(name)
}

struct Commands<'a> {
    canary: &'a Canary,
}

impl Commands<'_> {
    fn renew(&self, of: Collection, element: Element) -> [Command; 2] {
        [delete(of, 0), self.add_first(of, element)]
    }

    fn step(&self, step: &RegisterStep) -> Command {
        match *step {
            RegisterStep::Read { key, .. } if is_list(key) => {
                command_from(["LRANGE", &register_name(key), "-1", "-1"])
            }
            RegisterStep::Read { key, .. } => get(register_name(key)),
            RegisterStep::Write { key, value } => {
                let write = if is_list(key) { "RPUSH" } else { "SET" };
                command_from([write, &register_name(key), &self.canary.text(key, value)])
            }
        }
    }

    fn single(&self, action: &ObjectAction) -> Command {
        match *action {
            ObjectAction::Increment { key, .. } => command_from(["INCR", &counter_name(key)]),
            ObjectAction::Count { key, .. } => get(counter_name(key)),
            ObjectAction::Add {
                to,
                element,
                lifetime_ms,
                ..
            } => self.add(to, element, lifetime_ms),
            ObjectAction::Expire {
                of,
                element,
                lifetime_ms,
                ..
            } => {
                let name = string(of, element);
                match lifetime_ms {
                    Some(lifetime_ms) => command_from(["PEXPIRE", &name, &lifetime_ms.to_string()]),
                    // Overwriting a string removes its TTL. Not every store has `PERSIST`.
                    None => command_from(["SET", &name])
                        .arg(encoding::value(self.canary, of.key, element))
                        .arg("XX"),
                }
            }
            ObjectAction::Remove { from, element, .. } => self.remove(from, element),
            ObjectAction::Contains {
                of, element, way, ..
            } => self.contains(of, element, way),
            ObjectAction::Elements { of, way, .. } => elements(of, way),
            ObjectAction::Size { of, .. } => command_from([size(of.kind), &name(of)]),
            ObjectAction::Write { key, value } => {
                let value = self.canary.text(key, value);
                command_from(["SET", &encoding::register(key), &value])
            }
            ObjectAction::LateRead { key, .. } => get(encoding::register(key)),
            ObjectAction::Transfer { from, to, amount } => {
                let (from, to) = (account_name(from), account_name(to));
                let (amount, opening) = (amount.to_string(), OPENING_BALANCE.to_string());
                command_from(["EVAL", TRANSFER, "2", &from, &to, &amount, &opening])
            }
            ObjectAction::Delete { of, way, .. } => delete(of, way),
            ObjectAction::Put {
                to,
                element,
                condition,
                ..
            } => {
                let value = self.canary.text(to.key, element);
                match condition {
                    PutIf::Absent if element % 2 == 0 => command_from(["SETNX", &name(to), &value]),
                    PutIf::Absent => command_from(["SET", &name(to), &value, "NX"]),
                    PutIf::Present => command_from(["SET", &name(to), &value, "XX"]),
                    PutIf::Always => command_from(["SET", &name(to), &value]),
                }
            }
            // These actions are sent as several commands or are unsupported.
            _ => Command::default(),
        }
    }

    /// Adds the first element of a collection, using a command that every store accepts in a transaction.
    fn add_first(&self, to: Collection, element: Element) -> Command {
        match to.kind {
            CollectionKind::SortedSet => {
                let score = score(element).to_string();
                command_from(["ZINCRBY", &name(to), &score]).arg(member(element))
            }
            _ => self.add(to, element, None),
        }
    }

    fn add(&self, to: Collection, element: Element, lifetime_ms: Option<u64>) -> Command {
        let (name, member) = (name(to), member(element));
        let value = encoding::value(self.canary, to.key, element);
        let command =
            match to.kind {
                CollectionKind::Set => command_from(["SADD", &name]).arg(member),
                CollectionKind::Hash => command_from(["HSET", &name]).arg(member).arg(value),
                CollectionKind::SortedSet => {
                    command_from(["ZADD", &name, &score(element).to_string()]).arg(member)
                }
                CollectionKind::List => command_from(["RPUSH", &name]).arg(value),
                // elastickv rejects entries that are not valid UTF-8.
                CollectionKind::Stream => command_from(["XADD", &name, "*", "v"])
                    .arg(encoding::text(self.canary, to.key, element)),
                CollectionKind::Strings => command_from(["SET", &string(to, element)]).arg(value),
                CollectionKind::String => command_from(["SET", &name]).arg(value),
            };
        match lifetime_ms {
            Some(lifetime_ms) => command.arg("PX").arg(lifetime_ms.to_string()),
            None => command,
        }
    }

    fn remove(&self, from: Collection, element: Element) -> Command {
        let (name, member) = (name(from), member(element));
        match from.kind {
            CollectionKind::Set => command_from(["SREM", &name]).arg(member),
            CollectionKind::Hash => command_from(["HDEL", &name]).arg(member),
            CollectionKind::SortedSet => command_from(["ZREM", &name]).arg(member),
            CollectionKind::List | CollectionKind::Stream => command_from(["LREM", &name, "0"])
                .arg(encoding::value(self.canary, from.key, element)),
            CollectionKind::Strings => command_from(["DEL", &string(from, element)]),
            CollectionKind::String => command_from(["DEL", &name]),
        }
    }

    fn contains(&self, of: Collection, element: Element, way: u64) -> Command {
        let (name, member, score) = (name(of), member(element), score(element).to_string());
        match (of.kind, way % 3) {
            (CollectionKind::Set, _) => command_from(["SISMEMBER", &name]).arg(member),
            (CollectionKind::Hash, 0) => command_from(["HGET", &name]).arg(member),
            (CollectionKind::Hash, 1) => command_from(["HEXISTS", &name]).arg(member),
            (CollectionKind::Hash, _) => command_from(["HMGET", &name]).arg(member),
            (CollectionKind::SortedSet, 0) => command_from(["ZSCORE", &name]).arg(member),
            (CollectionKind::SortedSet, 1) => command_from(["ZCOUNT", &name, &score, &score]),
            (CollectionKind::SortedSet, _) => {
                command_from(["ZRANGEBYSCORE", &name, &score, &score])
            }
            (CollectionKind::List | CollectionKind::Stream, _) => {
                command_from(["LPOS", &name]).arg(encoding::value(self.canary, of.key, element))
            }
            (CollectionKind::String, _) => command_from(["GET", &name]),
            (CollectionKind::Strings, _) => {
                command_from([STRING_READS[(way % 5) as usize], &string(of, element)])
            }
        }
    }
}

fn command_from<const N: usize>(args: [&str; N]) -> Command {
    args.into_iter().fold(Command::default(), Command::arg)
}

fn delete(of: Collection, way: u64) -> Command {
    match (of.kind, way % 2) {
        (CollectionKind::String, 1) => command_from(["GETDEL", &name(of)]),
        _ => command_from(["DEL", &name(of)]),
    }
}

fn size(kind: CollectionKind) -> &'static str {
    match kind {
        CollectionKind::Set => "SCARD",
        CollectionKind::Hash => "HLEN",
        CollectionKind::SortedSet => "ZCARD",
        CollectionKind::List | CollectionKind::Strings => "LLEN",
        CollectionKind::Stream => "XLEN",
        CollectionKind::String => "EXISTS",
    }
}

fn elements(of: Collection, way: u64) -> Command {
    let name = name(of);
    match (of.kind, way % 4) {
        (CollectionKind::Set, _) => command_from(["SMEMBERS", &name]),
        (CollectionKind::String, _) => get(name),
        (CollectionKind::Hash, _) => command_from(["HGETALL", &name]),
        (CollectionKind::SortedSet, 0) => command_from(["ZRANGE", &name, "0", "-1"]),
        (CollectionKind::SortedSet, 1) => command_from(["ZREVRANGE", &name, "0", "-1"]),
        (CollectionKind::SortedSet, 2) => command_from(["ZRANGEBYSCORE", &name, "-inf", "+inf"]),
        (CollectionKind::SortedSet, _) => command_from(["ZREVRANGEBYSCORE", &name, "+inf", "-inf"]),
        (CollectionKind::Stream, 0) => command_from(["XREVRANGE", &name, "+", "-"]),
        (CollectionKind::Stream, 1) => command_from(["XREAD", "STREAMS", &name, "0"]),
        (CollectionKind::Stream, _) => command_from(["XRANGE", &name, "-", "+"]),
        (CollectionKind::List | CollectionKind::Strings, _) => {
            command_from(["LRANGE", &name, "0", "-1"])
        }
    }
}
