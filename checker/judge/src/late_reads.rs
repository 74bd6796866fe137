//! Checks eventually consistent reads. Each read must return a value that was written. If that value has been
//! overwritten, the overwrite must be recent.
//!
//! The recovery bound limits how stale a read may be. Staleness is measured only while no fault is active.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{InvariantVerdict, Location, Violation, counted};
use serde::Deserialize;

use crate::availability::{Requirements, too_busy};
use crate::run::{inconclusive, seconds, valid, violated};

/// The maximum number of operations that a violation lists.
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
    started_ns: u64,
    outcome: WriteOutcome,
}

#[derive(Clone, Copy, PartialEq)]
enum WriteOutcome {
    At(u64),
    /// The write had no effect.
    Failed,
    /// The write may take effect at any time.
    Unknown,
}

struct Read {
    index: u64,
    started_ns: u64,
    end_ns: u64,
    value: Option<u64>,
    node: Option<String>,
}

#[derive(Default)]
struct Register {
    writes: HashMap<u64, Write>,
    reads: Vec<Read>,
}

/// Checks the history at `path`, and returns the verdict under the invariant `id`.
pub(crate) fn check(
    id: Invariant,
    path: &Path,
    required: &Requirements,
) -> io::Result<InvariantVerdict> {
    let mut registers: BTreeMap<u64, Register> = BTreeMap::new();
    let mut open: HashMap<u32, Line> = HashMap::new();
    for line in BufReader::new(File::open(path)?).lines() {
        // Skip a truncated last line.
        let Ok(line) = serde_json::from_str::<Line>(&line?) else {
            continue;
        };
        let register = registers.entry(line.key).or_default();
        if line.r#type == "invoke" {
            if let ("write", Some(value)) = (&*line.f, line.value) {
                let write = Write {
                    started_ns: line.time,
                    outcome: WriteOutcome::Unknown,
                };
                register.writes.insert(value, write);
            }
            open.insert(line.process, line);
            continue;
        }
        let Some(invocation) = open.remove(&line.process) else {
            continue;
        };
        match (&*invocation.f, invocation.value) {
            ("write", Some(value)) => {
                if let Some(write) = register.writes.get_mut(&value) {
                    write.outcome = match &*line.r#type {
                        "ok" => WriteOutcome::At(line.time),
                        "fail" => WriteOutcome::Failed,
                        _ => WriteOutcome::Unknown,
                    };
                }
            }
            _ if line.r#type == "ok" => register.reads.push(Read {
                index: invocation.index,
                started_ns: invocation.time,
                end_ns: line.time,
                value: line.value,
                node: line.node,
            }),
            _ => {}
        }
    }
    Ok(conclude(id, &registers, required))
}

fn conclude(
    id: Invariant,
    registers: &BTreeMap<u64, Register>,
    required: &Requirements,
) -> InvariantVerdict {
    let (fault_free, bound_ns) = (required.fault_free(), required.bound_ns);
    let unstarved = fault_free.without(&required.starved);
    let mut findings: BTreeMap<(Anomaly, Option<String>), Violation> = BTreeMap::new();
    let (mut reads, mut latest_ns) = (0_usize, 0);
    for (key, register) in registers {
        let replaced = Replacements::of(register);
        for read in &register.reads {
            reads += 1;
            let (anomaly, explanation) = match replaced.overwritten_since(register, read) {
                Err(anomaly) => {
                    let value = read.value.unwrap_or_default();
                    (
                        anomaly,
                        format!("a read of key {key} returned {value}, {}", why(anomaly)),
                    )
                }
                Ok(None) => continue,
                Ok(Some(since_ns)) => {
                    let late_ns = fault_free.overlap_ns(since_ns..read.started_ns);
                    latest_ns = latest_ns.max(late_ns);
                    if unstarved.overlap_ns(since_ns..read.started_ns) <= bound_ns {
                        continue;
                    }
                    let late = seconds(late_ns);
                    let value = read.value.map_or("nil".to_owned(), |one| one.to_string());
                    let text = format!(
                        "a read of key {key} returned {value}, which had been stale for {late} of fault-free time"
                    );
                    (Anomaly::StaleRead, text)
                }
            };
            let violation = findings.entry((anomaly, read.node.clone()));
            let violation = violation.or_insert_with(|| Violation {
                anomaly: anomaly.into(),
                key: Some(*key),
                explanation,
                location: Location {
                    node: read.node.clone(),
                    ..Location::default()
                },
                places: Some(0),
                time_ns: Some(read.end_ns),
                ..Violation::default()
            });
            violation.places = violation.places.map(|location_count| location_count + 1);
            if violation.ops.len() < SHOWN {
                violation.ops.push(read.index);
            }
        }
    }
    let bound = seconds(bound_ns);
    let summary = format!(
        "{}; maximum staleness {}, limit {bound}",
        counted(reads, "eventually consistent read"),
        seconds(latest_ns)
    );
    match (findings.is_empty(), reads) {
        (false, _) => violated(id, summary, findings.into_values().collect()),
        (true, 0) => inconclusive(id, "No read succeeded".to_owned()),
        (true, _) if latest_ns > bound_ns => {
            inconclusive(id, too_busy(&summary, &required.starved))
        }
        (true, _) => valid(id, summary),
    }
    .exercised_by(reads as u64)
}

fn why(anomaly: Anomaly) -> &'static str {
    match anomaly {
        Anomaly::DirtyRead => "although its write had failed",
        _ => "which had not been written at that time",
    }
}

/// An index for violation when a value was overwritten.
struct Replacements {
    /// One entry per acknowledged write, sorted by start time. Each entry holds the write's start time, and the
    /// earliest acknowledgement time among that write and all writes that started later.
    earliest_acks: Vec<(u64, u64)>,
}

impl Replacements {
    fn of(register: &Register) -> Replacements {
        let acknowledged = register
            .writes
            .values()
            .filter_map(|write| match write.outcome {
                WriteOutcome::At(end_ns) => Some((write.started_ns, end_ns)),
                _ => None,
            });
        let mut earliest_acks: Vec<_> = acknowledged.collect();
        earliest_acks.sort_unstable();
        let mut first_ns = u64::MAX;
        for (_, end_ns) in earliest_acks.iter_mut().rev() {
            first_ns = first_ns.min(*end_ns);
            *end_ns = first_ns;
        }
        Replacements { earliest_acks }
    }

    /// Returns the time by which the value that `read` returned had definitely been overwritten, or `None` if it may
    /// still have been current when the read started. Returns the anomaly as an error if the register can't have held
    /// the value.
    fn overwritten_since(&self, register: &Register, read: &Read) -> Result<Option<u64>, Anomaly> {
        let written_ns = match read.value.map(|value| register.writes.get(&value)) {
            None => None,
            Some(Some(write)) if write.started_ns < read.end_ns => match write.outcome {
                WriteOutcome::At(end_ns) => Some(end_ns),
                WriteOutcome::Failed => return Err(Anomaly::DirtyRead),
                WriteOutcome::Unknown => return Ok(None),
            },
            Some(_) => return Err(Anomaly::ThinAir),
        };
        let next = |written_ns| {
            let later = self
                .earliest_acks
                .partition_point(|(started_ns, _)| *started_ns <= written_ns);
            self.earliest_acks.get(later)
        };
        let next = written_ns.map_or(self.earliest_acks.first(), next);
        Ok(next
            .map(|(_, end_ns)| *end_ns)
            .filter(|end_ns| *end_ns < read.started_ns))
    }
}
