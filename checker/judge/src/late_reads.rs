//! Reads that may be late: each sees a value that was written, and none that was replaced long ago.
//!
//! This is what stores promise of eventually consistent reads. How late they may be is said by the recovery
//! bound; time in which something was broken does not count.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use elle_rs::history::words;
use keyquake_invariants::{Anomaly, Invariant};
use serde::Deserialize;

use crate::calm::Calm;
use crate::finding::{Finding, Location};
use crate::judgement::InvariantVerdict;
use crate::run::{count, inconclusive, valid, violated};

/// The name of this model in workloads.
pub(crate) const MODEL: &str = "late-reads";
/// A finding names at most this many operations.
const SHOWN: usize = 4;

#[derive(Deserialize)]
struct Line {
    #[serde(default)]
    index: u64,
    time: u64,
    process: u32,
    r#type: String,
    f: String,
    key: u64,
    value: Option<u64>,
    node: Option<String>,
}

struct Write {
    begun_ns: u64,
    ended: Ended,
}

#[derive(Clone, Copy, PartialEq)]
enum Ended {
    At(u64),
    /// The write took no effect.
    Refused,
    /// The write may take effect at any time.
    Unknown,
}

struct Read {
    index: u64,
    begun_ns: u64,
    ended_ns: u64,
    value: Option<u64>,
    node: Option<String>,
}

#[derive(Default)]
struct Register {
    writes: HashMap<u64, Write>,
    reads: Vec<Read>,
}

/// Judges such a history, for the invariant of this id.
pub(crate) fn judge(
    id: Invariant,
    path: &Path,
    calms: &[Calm],
    bound_ns: u64,
) -> io::Result<InvariantVerdict> {
    let mut registers: BTreeMap<u64, Register> = BTreeMap::new();
    let mut asked: HashMap<u32, Line> = HashMap::new();
    for line in BufReader::new(File::open(path)?).lines() {
        // A last line that was cut off completes nothing.
        let Ok(line) = serde_json::from_str::<Line>(&line?) else {
            continue;
        };
        let register = registers.entry(line.key).or_default();
        if line.r#type == "invoke" {
            if let ("write", Some(value)) = (&*line.f, line.value) {
                let write = Write {
                    begun_ns: line.time,
                    ended: Ended::Unknown,
                };
                register.writes.insert(value, write);
            }
            asked.insert(line.process, line);
            continue;
        }
        let Some(asked) = asked.remove(&line.process) else {
            continue;
        };
        match (&*asked.f, asked.value) {
            ("write", Some(value)) => {
                if let Some(write) = register.writes.get_mut(&value) {
                    write.ended = match &*line.r#type {
                        "ok" => Ended::At(line.time),
                        "fail" => Ended::Refused,
                        _ => Ended::Unknown,
                    };
                }
            }
            _ if line.r#type == "ok" => register.reads.push(Read {
                index: asked.index,
                begun_ns: asked.time,
                ended_ns: line.time,
                value: line.value,
                node: line.node,
            }),
            _ => {}
        }
    }
    Ok(conclude(id, &registers, calms, bound_ns))
}

fn conclude(
    id: Invariant,
    registers: &BTreeMap<u64, Register>,
    calms: &[Calm],
    bound_ns: u64,
) -> InvariantVerdict {
    let mut findings: BTreeMap<(Anomaly, Option<String>), Finding> = BTreeMap::new();
    let (mut reads, mut latest_ns) = (0, 0);
    for (key, register) in registers {
        let replaced = Replacements::of(register);
        for read in &register.reads {
            reads += 1;
            let (anomaly, explanation) = match replaced.by_then(register, read) {
                Err(anomaly) => {
                    let value = read.value.unwrap_or_default();
                    (
                        anomaly,
                        format!("a read of key {key} gave {value}, {}", why(anomaly)),
                    )
                }
                Ok(None) => continue,
                Ok(Some(since_ns)) => {
                    let late_ns = calm_between(calms, since_ns, read.begun_ns);
                    latest_ns = latest_ns.max(late_ns);
                    if late_ns <= bound_ns {
                        continue;
                    }
                    let late = words::time(late_ns);
                    let value = read
                        .value
                        .map_or("nothing".to_owned(), |one| one.to_string());
                    let text = format!(
                        "a read of key {key} gave {value}, which had been replaced for {late} without a fault"
                    );
                    (Anomaly::StaleRead, text)
                }
            };
            let finding = findings.entry((anomaly, read.node.clone()));
            let finding = finding.or_insert_with(|| Finding {
                anomaly: anomaly.into(),
                key: Some(*key),
                explanation,
                location: Location {
                    node: read.node.clone(),
                    ..Location::default()
                },
                places: Some(0),
                time_ns: Some(read.ended_ns),
                ..Finding::default()
            });
            finding.places = finding.places.map(|places| places + 1);
            if finding.ops.len() < SHOWN {
                finding.ops.push(read.index);
            }
        }
    }
    let bound = words::time(bound_ns);
    let looked_at = format!(
        "{} that may be late; the latest was {} behind, the bound is {bound}",
        count(reads, "read"),
        words::time(latest_ns)
    );
    match (findings.is_empty(), reads) {
        (false, _) => violated(id, looked_at, findings.into_values().collect()),
        (true, 0) => inconclusive(id, "no read succeeded".to_owned()),
        (true, _) => valid(id, looked_at),
    }
}

fn why(anomaly: Anomaly) -> &'static str {
    match anomaly {
        Anomaly::DirtyRead => "whose write was refused",
        _ => "which was never written until then",
    }
}

/// When values were replaced.
struct Replacements {
    /// Of acknowledged writes, by their beginning: when this one or one that began later was acknowledged
    /// first.
    first_ended: Vec<(u64, u64)>,
}

impl Replacements {
    fn of(register: &Register) -> Replacements {
        let ended = register
            .writes
            .values()
            .filter_map(|write| match write.ended {
                Ended::At(ended_ns) => Some((write.begun_ns, ended_ns)),
                _ => None,
            });
        let mut first_ended: Vec<_> = ended.collect();
        first_ended.sort_unstable();
        let mut first_ns = u64::MAX;
        for (_, ended_ns) in first_ended.iter_mut().rev() {
            first_ns = first_ns.min(*ended_ns);
            *ended_ns = first_ns;
        }
        Replacements { first_ended }
    }

    /// Since when the value that was read had certainly been replaced, if it had. The error: the anomaly of a
    /// value that can't have been there.
    fn by_then(&self, register: &Register, read: &Read) -> Result<Option<u64>, Anomaly> {
        let written_ns = match read.value.map(|value| register.writes.get(&value)) {
            None => None,
            Some(Some(write)) if write.begun_ns < read.ended_ns => match write.ended {
                Ended::At(ended_ns) => Some(ended_ns),
                Ended::Refused => return Err(Anomaly::DirtyRead),
                Ended::Unknown => return Ok(None),
            },
            Some(_) => return Err(Anomaly::ThinAir),
        };
        let next = |written_ns| {
            let later = self
                .first_ended
                .partition_point(|(begun_ns, _)| *begun_ns <= written_ns);
            self.first_ended.get(later)
        };
        let next = written_ns.map_or(self.first_ended.first(), next);
        Ok(next
            .map(|(_, ended_ns)| *ended_ns)
            .filter(|ended_ns| *ended_ns < read.begun_ns))
    }
}

/// How much of this time nothing was broken.
fn calm_between(calms: &[Calm], from_ns: u64, to_ns: u64) -> u64 {
    let overlap = |calm: &Calm| {
        let until_ns = calm.until_ns.unwrap_or(u64::MAX).min(to_ns);
        until_ns.saturating_sub(calm.since_ns.max(from_ns))
    };
    calms.iter().map(overlap).sum()
}
