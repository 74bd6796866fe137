//! Parses RESP data commands into operations.

mod args;
mod options;

use bytes::Bytes;

use super::script::{self, Script};
use crate::command;
use crate::wire::{self, Kind, step::Op};
use args::{float, integer, key_and_value, score_range, span_ms};

const SYNTAX: &str = "ERR syntax error";

/// Every command that [`parse`] supports.
const COMMANDS: &str = "GET SET SETEX SETNX GETDEL INCR EVAL \
    DEL EXISTS EXPIRE PEXPIRE TTL PTTL TYPE \
    RPUSH LRANGE LLEN LINDEX LPOS LREM \
    HSET HMSET HGET HMGET HGETALL HEXISTS HLEN HDEL HINCRBY \
    SADD SREM SISMEMBER SMEMBERS SCARD \
    ZADD ZREM ZSCORE ZCARD ZCOUNT ZINCRBY ZRANGE ZREVRANGE ZRANGEBYSCORE ZREVRANGEBYSCORE";

/// Parses a data command. Returns `Ok(None)` if the command is not a data command.
///
/// # Errors
/// Returns the complete error line for the reply.
pub fn operation(name: &str, args: &[Bytes]) -> Result<Option<Op>, String> {
    if !COMMANDS.split(' ').any(|known| known == name) {
        return Ok(None);
    }
    let op = parse(name, args.get(1..).unwrap_or_default())?.ok_or_else(|| wrong_arity(name))?;
    command::check(&op).map_err(|text| format!("ERR {text}"))?;
    Ok(Some(op))
}

/// Returns Redis's error for a wrong number of arguments.
pub fn wrong_arity(name: &str) -> String {
    format!(
        "ERR wrong number of arguments for '{}' command",
        name.to_lowercase()
    )
}

/// Returns the operation of a command, or `None` if it has the wrong number of arguments.
fn parse(name: &str, arguments: &[Bytes]) -> Result<Option<Op>, String> {
    Ok(Some(match (name, arguments) {
        ("GET", [key]) => Op::Get(wire::Get { key: key.clone() }),
        ("SET", [key, value, options @ ..]) => {
            Op::Set(options::set(key.clone(), value.clone(), options)?)
        }
        ("SETEX", [key, seconds, value]) => Op::Set(wire::Set {
            expires_in_ms: span_ms(name, seconds, 1_000)?,
            ..key_and_value(key, value)
        }),
        ("SETNX", [key, value]) => Op::Set(wire::Set {
            condition: wire::SetIf::Absent.into(),
            answers_integer: true,
            ..key_and_value(key, value)
        }),
        ("GETDEL", [key]) => Op::GetDel(wire::GetDel { key: key.clone() }),
        ("INCR", [key]) => Op::Incr(wire::Incr { key: key.clone() }),
        ("EVAL", [text, keys, arguments @ ..]) => eval(text, keys, arguments)?,

        ("DEL", keys @ [_, ..]) => Op::Del(wire::Del {
            keys: keys.to_vec(),
        }),
        ("EXISTS", keys @ [_, ..]) => Op::Exists(wire::Exists {
            keys: keys.to_vec(),
        }),
        ("EXPIRE" | "PEXPIRE", [key, time]) => {
            let unit_ms = if name == "EXPIRE" { 1_000 } else { 1 };
            let in_ms = integer(time)?.checked_mul(unit_ms);
            Op::Expire(wire::Expire {
                key: key.clone(),
                in_ms: in_ms.ok_or_else(|| args::invalid_expiry(name))?,
            })
        }
        ("TTL" | "PTTL", [key]) => Op::Ttl(wire::Ttl {
            key: key.clone(),
            in_ms: name == "PTTL",
        }),
        ("TYPE", [key]) => Op::TypeOf(wire::TypeOf { key: key.clone() }),

        _ => return parse_by_type(name, arguments),
    }))
}

/// Parses the commands of lists, hashes, sets and sorted sets.
fn parse_by_type(name: &str, arguments: &[Bytes]) -> Result<Option<Op>, String> {
    let Some((key, arguments)) = arguments.split_first() else {
        return Ok(None);
    };
    let key = key.clone();
    Ok(Some(match (name, arguments) {
        ("RPUSH", items @ [_, ..]) => Op::Rpush(wire::RPush {
            key,
            items: items.to_vec(),
        }),
        ("LRANGE", [start, stop]) => Op::Lrange(wire::LRange {
            key,
            start: integer(start)?,
            stop: integer(stop)?,
        }),
        ("LINDEX", [index]) => Op::Lindex(wire::LIndex {
            key,
            index: integer(index)?,
        }),
        ("LPOS", [item]) => Op::Lpos(wire::LPos {
            key,
            item: item.clone(),
        }),
        ("LREM", [count, item]) => Op::Lrem(wire::LRem {
            key,
            count: integer(count)?,
            item: item.clone(),
        }),

        ("HSET" | "HMSET", pairs @ [_, _, ..]) if pairs.len().is_multiple_of(2) => {
            let field = |[name, value]: &[Bytes; 2]| wire::Field {
                name: name.clone(),
                value: value.clone(),
            };
            Op::Hset(wire::HSet {
                key,
                fields: pairs.as_chunks().0.iter().map(field).collect(),
                answers_ok: name == "HMSET",
            })
        }
        ("HGET", [_]) | ("HMGET", [_, ..]) => Op::Hget(wire::HGet {
            key,
            fields: arguments.to_vec(),
            answers_array: name == "HMGET",
        }),
        ("HINCRBY", [field, by]) => Op::HincrBy(wire::HIncrBy {
            key,
            field: field.clone(),
            by: integer(by)?,
        }),

        ("SADD", members @ [_, ..]) => Op::Sadd(wire::SAdd {
            key,
            members: members.to_vec(),
        }),

        ("ZADD", [_, _, ..]) => Op::Zadd(wire::ZAdd {
            key,
            members: options::scored(arguments)?,
        }),
        ("ZINCRBY", [by, member]) => Op::ZincrBy(wire::ZIncrBy {
            key,
            by: Some(wire::Scored {
                member: member.clone(),
                score: float(by).ok_or("ERR value is not a valid float")?,
            }),
        }),
        ("ZSCORE", [member]) => Op::Zscore(wire::ZScore {
            key,
            member: member.clone(),
        }),
        ("ZCOUNT", [min, max]) => Op::Zcount(wire::ZCount {
            key,
            range: Some(score_range(min, max)?),
        }),
        ("ZRANGE" | "ZREVRANGE", [start, stop, options @ ..]) => Op::Zrange(wire::ZRange {
            key,
            start: integer(start)?,
            stop: integer(stop)?,
            reversed: name == "ZREVRANGE",
            with_scores: options::with_scores(name, options)?,
        }),
        ("ZRANGEBYSCORE" | "ZREVRANGEBYSCORE", [one, other, options @ ..]) => {
            let reversed = name == "ZREVRANGEBYSCORE";
            let (min, max) = if reversed { (other, one) } else { (one, other) };
            Op::ZrangeByScore(wire::ZRangeByScore {
                key,
                range: Some(score_range(min, max)?),
                reversed,
                with_scores: options::with_scores(name, options)?,
            })
        }

        _ => return Ok(parse_for_kinds(name, key, arguments)),
    }))
}

/// Parses the commands that have an equivalent for several data types, such as LLEN, HLEN, SCARD and ZCARD.
fn parse_for_kinds(name: &str, key: Bytes, arguments: &[Bytes]) -> Option<Op> {
    let kind = match name.as_bytes().first()? {
        b'L' => Kind::List,
        b'H' => Kind::Hash,
        b'S' => Kind::Set,
        _ => Kind::SortedSet,
    };
    let kind = kind.into();
    Some(match (name, arguments) {
        ("LLEN" | "HLEN" | "SCARD" | "ZCARD", []) => Op::Size(wire::Size { key, kind }),
        ("HEXISTS" | "SISMEMBER", [member]) => Op::Contains(wire::Contains {
            key,
            kind,
            member: member.clone(),
        }),
        ("HDEL" | "SREM" | "ZREM", members @ [_, ..]) => Op::Remove(wire::Remove {
            key,
            kind,
            members: members.to_vec(),
        }),
        ("HGETALL" | "SMEMBERS", []) => Op::ReadAll(wire::ReadAll { key, kind }),
        _ => return None,
    })
}

fn eval(text: &[u8], keys: &[u8], arguments: &[Bytes]) -> Result<Op, String> {
    let script = script::find(text).ok_or(
        "ERR unsupported command 'EVAL' with this script: only compare-and-set and transfer are \
         supported",
    )?;
    match (script, keys, arguments) {
        (Script::CompareAndSet, b"1", [key, expected, value]) => {
            Ok(Op::CompareAndSet(wire::CompareAndSet {
                key: key.clone(),
                expected: expected.clone(),
                value: value.clone(),
            }))
        }
        (Script::CompareAndSet, ..) => {
            Err("ERR the compare-and-set script takes 1 key and 2 arguments".to_owned())
        }
        (Script::Transfer, b"2", [from, to, amount, opening_balance]) => {
            Ok(Op::Transfer(wire::Transfer {
                keys: vec![from.clone(), to.clone()],
                amount: integer(amount)?,
                opening_balance: integer(opening_balance)?,
            }))
        }
        (Script::Transfer, ..) => {
            Err("ERR the transfer script takes 2 keys and 2 arguments".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_parses_and_requires_arguments() {
        for name in COMMANDS.split(' ') {
            let refused = operation(name, &[name.to_owned().into()]);
            assert_eq!(refused, Err(wrong_arity(name)));
            let args = ["", "1", "2", "3", "4", "5", "6", "7"].map(Bytes::from);
            let takes_some = (2..8).any(|count| operation(name, &args[..count]).is_ok());
            assert!(takes_some || name == "EVAL", "{name}");
        }
        assert_eq!(operation("PING", &["PING".into()]), Ok(None));
    }
}
