//! Verifies the totals and balances of a bank history.

use std::collections::HashMap;

use super::super::{VerifyError, same_length};
use super::forbids;
use crate::certificate::Certificate;
use crate::history::Kind;
use crate::history::stream::{Entry, Reader, Shape, Token, Value, known};
use crate::history::words::counted;
use crate::levels::Level;

/// The result of an acknowledged read.
#[derive(Clone)]
struct Read {
    bank: String,
    /// The sum of the balances, or `None` if a balance is missing.
    total: Option<i128>,
    least: i64,
    accounts: usize,
}

pub(super) fn verify(
    certificate: &Certificate,
    level: Level,
    mut reader: Reader,
) -> Result<String, VerifyError> {
    let (mut entries, mut open) = (0, HashMap::new());
    let mut reads: HashMap<u64, Read> = HashMap::new();
    while let Some(entry) = reader.next_entry()? {
        entries += 1;
        let Some(process) = entry.client() else {
            continue;
        };
        if entry.kind == Kind::Invoke {
            open.insert(process, entry.place);
            continue;
        }
        let invoked = open.remove(&process).unwrap_or(entry.place);
        if let Some(read) = read(&entry) {
            reads.insert(invoked, read);
        }
    }
    same_length(certificate, entries)?;
    let shown = match certificate.verdict.as_str() {
        "valid" if reader.torn().is_some() => Err("the history is truncated".to_owned()),
        "valid" => holds(certificate, level, &reads),
        "violated" => broken(certificate, level, &reads),
        other => Err(format!("unknown verdict {other:?}")),
    };
    shown.map_err(VerifyError::Refuted)
}

/// Returns the balances in a response, or `None` if the entry is not an acknowledged read.
fn read(entry: &Entry<'_>) -> Option<Read> {
    let moved = entry.function == Some(known::TRANSFER);
    if entry.kind != Kind::Ok || moved {
        return None;
    }
    // Without a key field, the value may have the form `[bank balances]`.
    let (bank, payload) = match entry.value.pair() {
        Some([bank, payload])
            if entry.key.is_nil() && bank.parts().is_none() && payload.parts().is_some() =>
        {
            (bank, payload)
        }
        _ => (entry.key, entry.value),
    };
    let parts: Vec<Value<'_>> = payload.parts()?.collect();
    let balances: Vec<Value<'_>> = match payload.token() {
        Token::Open(Shape::Map, _) => {
            let name = |key: &Value<'_>| key.name().map_or("", |key| entry.symbols.spelling(key));
            let keys = parts.iter().step_by(2).map(name);
            let payload = keys.filter(|key| ["from", "to", "amount"].contains(key));
            if payload.count() == 3 {
                return None;
            }
            parts.into_iter().skip(1).step_by(2).collect()
        }
        _ => parts,
    };
    let amounts = || balances.iter().map(|balance| balance.int());
    Some(Read {
        bank: bank.display(entry.symbols).to_string(),
        total: amounts().map(|amount| amount.map(i128::from)).sum(),
        least: amounts().flatten().min().unwrap_or(0),
        accounts: balances.len(),
    })
}

fn holds(
    certificate: &Certificate,
    level: Level,
    reads: &HashMap<u64, Read>,
) -> Result<String, String> {
    if !forbids(level, "wrong-total") {
        return Ok(format!("{level} permits any total"));
    }
    if certificate.total.is_none() && certificate.totals.is_empty() {
        return Err("the certificate does not specify the expected total balance".to_owned());
    }
    let total = |read: &Read| {
        let total = certificate.totals.get(&read.bank).copied();
        total.or(certificate.total).map(i128::from)
    };
    let overdrawn = |read: &Read| read.least < 0 && !certificate.overdrafts;
    let mut wrong: Vec<&u64> = reads
        .iter()
        .filter(|(_, read)| read.total.is_none() || read.total != total(read) || overdrawn(read))
        .map(|(position, _)| position)
        .collect();
    wrong.sort_unstable();
    match wrong.first() {
        _ if reads.values().all(|read| read.accounts == 0) => {
            Err("no operation read the accounts".to_owned())
        }
        Some(position) => Err(format!(
            "the read invoked at event {position} returned a wrong total, or a missing or negative balance"
        )),
        None => Ok(format!(
            "summed the balances in {}",
            counted(reads.len(), "read")
        )),
    }
}

fn broken(
    certificate: &Certificate,
    level: Level,
    reads: &HashMap<u64, Read>,
) -> Result<String, String> {
    let anomaly = certificate.anomaly.as_deref().unwrap_or_default();
    if !forbids(level, anomaly) {
        return Err(format!("{level} does not forbid {anomaly:?}"));
    }
    let shows = certificate
        .shows
        .as_ref()
        .ok_or("the certificate lists no reads")?;
    let named: Vec<Read> = shows
        .ops
        .iter()
        .map(|position| reads.get(position).cloned())
        .collect::<Option<_>>()
        .ok_or("the certificate lists an operation that is not a read of the accounts")?;
    let is_there = match (anomaly, &named[..]) {
        ("wrong-total", [a, b]) => {
            let are_known = a.total.is_some() && b.total.is_some();
            are_known && a.bank == b.bank && a.total != b.total
        }
        ("wrong-total", [one]) => {
            let should = certificate.total.map(i128::from);
            one.total.is_none() || (should.is_some() && one.total != should)
        }
        ("negative-balance", [one]) => one.least < 0 && !certificate.overdrafts,
        _ => false,
    };
    if is_there {
        Ok(format!("{anomaly}: the balances match the certificate"))
    } else {
        Err(format!("the listed reads do not exhibit {anomaly:?}"))
    }
}
