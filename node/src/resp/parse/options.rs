//! Parses the optional arguments of commands.

use bytes::Bytes;

use super::SYNTAX;
use super::args::{float, span_ms};
use crate::wire::{Scored, Set, SetIf};

fn name(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).to_uppercase()
}

fn unsupported(option: &str, command: &str) -> String {
    format!("ERR unsupported option '{option}' of {command}")
}

pub(super) fn set(key: Bytes, value: Bytes, options: &[Bytes]) -> Result<Set, String> {
    let mut set = Set {
        key,
        value,
        ..Set::default()
    };
    let mut options = options.iter();
    while let Some(arg) = options.next() {
        let option = name(arg);
        match (option.as_str(), set.condition()) {
            ("NX", SetIf::Always) => set.set_condition(SetIf::Absent),
            ("XX", SetIf::Always) => set.set_condition(SetIf::Present),
            ("GET", _) => set.get = true,
            ("EX" | "PX", _) if set.expires_in_ms == 0 => {
                let unit_ms = if option == "EX" { 1_000 } else { 1 };
                set.expires_in_ms = span_ms("SET", options.next().ok_or(SYNTAX)?, unit_ms)?;
            }
            ("EXAT" | "PXAT" | "KEEPTTL", _) => return Err(unsupported(&option, "SET")),
            _ => return Err(SYNTAX.to_owned()),
        }
    }
    Ok(set)
}

/// Parses the scores and members of ZADD.
pub(super) fn scored(args: &[Bytes]) -> Result<Vec<Scored>, String> {
    let first = name(&args[0]);
    if ["NX", "XX", "GT", "LT", "CH", "INCR"].contains(&&*first) {
        return Err(unsupported(&first, "ZADD"));
    }
    if !args.len().is_multiple_of(2) {
        return Err(SYNTAX.to_owned());
    }
    let pairs = args.as_chunks().0.iter().map(|[score, member]| {
        Ok(Scored {
            score: float(score).ok_or("ERR value is not a valid float")?,
            member: member.clone(),
        })
    });
    pairs.collect()
}

/// Returns true if `WITHSCORES` is given.
pub(super) fn with_scores(command: &str, options: &[Bytes]) -> Result<bool, String> {
    match options {
        [] => Ok(false),
        [option, ..] => match name(option).as_str() {
            "WITHSCORES" if options.len() == 1 => Ok(true),
            option @ ("LIMIT" | "BYSCORE" | "BYLEX" | "REV") => Err(unsupported(option, command)),
            _ => Err(SYNTAX.to_owned()),
        },
    }
}
