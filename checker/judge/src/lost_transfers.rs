//! Finds the balances that the acknowledged transfers of a bank cannot have left at the end of a run.
//!
//! The bank's model checks only the total, which stays the same if whole transfers are lost.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::Path;

use elle_rs::history::{Key, Kind};
use keyquake_invariants::Anomaly;
use keyquake_record::{Violation, counted, object_entries};
use serde::Deserialize;

#[derive(Deserialize)]
struct Transfer {
    from: Key,
    to: Key,
    amount: i64,
    /// The least that the source may have gained while the transfer was in flight.
    #[serde(skip)]
    lowest: i64,
}

/// The least and the most that each account may have gained.
#[derive(Default)]
struct Gains {
    least: HashMap<Key, i64>,
    most: HashMap<Key, i64>,
}

type Balances = BTreeMap<Key, i64>;

/// Returns a violation if every final read shows balances that are impossible.
pub(crate) fn lost_transfers(
    path: &Path,
    total: i64,
    final_ns: u64,
) -> io::Result<Option<Violation>> {
    let reads = final_reads(path, final_ns)?;
    let Some((read, balances)) = reads.first() else {
        return Ok(None);
    };
    let opening = total / balances.len() as i64;
    let gains = Gains::of(path, opening, final_ns)?;
    let describe = |balances: &Balances| {
        let sum = (balances.values()).fold(0, |sum: i64, one| sum.saturating_add(*one));
        let of_account = balances.iter().find_map(|(account, balance)| {
            let [least, most] = [&gains.least, &gains.most]
                .map(|gains| opening + gains.get(account).unwrap_or(&0));
            (!(least..=most).contains(balance))
                .then(|| format!("account {account} holds {balance}, but the transfers left it with {least} to {most}"))
        });
        of_account.or_else(|| {
            (sum != total).then(|| format!("the accounts hold {sum} instead of {total}"))
        })
    };
    let is_lasting = reads.iter().all(|(_, one)| describe(one).is_some());
    Ok(describe(balances)
        .filter(|_| is_lasting)
        .map(|text| Violation {
            anomaly: Anomaly::Lost.into(),
            ops: vec![*read],
            explanation: format!(
                "the balances are wrong according to their {}: {text}",
                counted(reads.len(), "final read")
            ),
            ..Violation::default()
        }))
}

/// Returns the invocation and the result of each final read. A read with a key is one of the unused bank.
fn final_reads(path: &Path, final_ns: u64) -> io::Result<Vec<(u64, Balances)>> {
    let (mut open, mut reads) = (HashMap::new(), Vec::new());
    for entry in object_entries(path)? {
        let entry = entry?;
        if entry.time_ns < final_ns || entry.function != "read" {
            continue;
        }
        if entry.kind == Kind::Invoke {
            open.insert(entry.process, entry.index);
        } else if let Some(started) = open.remove(&entry.process)
            && entry.kind == Kind::Ok
            && entry.key.is_none()
            && entry.error.is_none()
            && let Ok(balances) = Balances::deserialize(entry.value())
            && !balances.is_empty()
        {
            reads.push((started, balances));
        }
    }
    Ok(reads)
}

impl Gains {
    fn of(path: &Path, opening: i64, final_ns: u64) -> io::Result<Gains> {
        let (mut gains, mut open) = (Gains::default(), HashMap::<u32, Transfer>::new());
        for entry in object_entries(path)? {
            let entry = entry?;
            if entry.function != "transfer" {
                continue;
            }
            if entry.kind == Kind::Invoke {
                let transfer = Transfer::deserialize(entry.value())?;
                let source = transfer.from;
                gains.widen(source, transfer.to, transfer.amount);
                open.insert(entry.process, transfer);
                for one in open.values_mut().filter(|one| one.from == source) {
                    one.lowest = one.lowest.min(gains.least[&source]);
                }
            } else if let Some(one) = open.remove(&entry.process) {
                // A transfer without sufficient funds is acknowledged too.
                let has_moved = opening + one.lowest >= 0 && entry.time_ns < final_ns;
                match entry.kind {
                    Kind::Ok if has_moved => gains.widen(one.to, one.from, -one.amount),
                    Kind::Fail => gains.widen(one.from, one.to, -one.amount),
                    _ => {}
                }
            }
        }
        Ok(gains)
    }

    fn widen(&mut self, downwards: Key, upwards: Key, amount: i64) {
        *self.least.entry(downwards).or_default() -= amount;
        *self.most.entry(upwards).or_default() += amount;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether the final reads of two accounts show a loss after sequential transfers from the first one.
    fn is_lost(transfers: &[(&str, i64)], reads: &[[i64; 2]]) -> bool {
        let pair = |time: u64, kind: &str, fields: String| {
            ["invoke", kind].map(|kind| {
                format!("{{\"process\": 0, \"time\": {time}, \"type\": \"{kind}\", {fields}}}\n")
            })
        };
        let transfers = transfers.iter().flat_map(|(kind, amount)| {
            pair(
                0,
                kind,
                format!(r#""f": "transfer", "value": {{"from": 1, "to": 2, "amount": {amount}}}"#),
            )
        });
        let reads = reads.iter().flat_map(|[one, two]| {
            pair(
                1,
                "ok",
                format!(r#""f": "read", "value": {{"1": {one}, "2": {two}}}"#),
            )
        });
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, String::from_iter(transfers.chain(reads))).unwrap();
        lost_transfers(file.path(), 20, 1).unwrap().is_some()
    }

    #[test]
    fn a_transfer_is_lost_only_if_it_certainly_moved_money() {
        assert!(is_lost(&[("ok", 4)], &[[10, 10], [10, 10]]));
        assert!(!is_lost(&[("ok", 4)], &[[10, 10], [6, 14]]));
        assert!(!is_lost(&[("info", 4), ("fail", 3)], &[[10, 10]]));
        assert!(!is_lost(&[("info", 4), ("fail", 3)], &[[6, 14]]));
        assert!(!is_lost(&[("ok", 8), ("ok", 8)], &[[2, 18]]));
        assert!(is_lost(&[("ok", 8), ("ok", 8)], &[[10, 10]]));
        assert!(is_lost(&[("info", 4)], &[[6, 10]]));
    }
}
