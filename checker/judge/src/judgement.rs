//! The verdict as data: what `verdict.json` holds, and what reports are made from.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

use elle_rs::history::file::TornTail;
use keyquake_invariants::Invariant;
use serde::{Deserialize, Serialize};

use crate::finding::Finding;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// There was enough to look at, and it holds.
    Valid,
    /// The invariant could not be decided, or too little happened.
    Inconclusive,
    /// The invariant is broken; findings say where.
    Violated,
}

impl Verdict {
    /// The exit code of a program that ends with this verdict.
    pub fn exit_code(self) -> u8 {
        match self {
            Verdict::Valid => 0,
            Verdict::Violated => 1,
            Verdict::Inconclusive => 3,
        }
    }

    /// The word for it, as in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Verdict::Valid => "valid",
            Verdict::Violated => "violated",
            Verdict::Inconclusive => "inconclusive",
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Judgement {
    /// Violated if any invariant is, else inconclusive if any is, else valid.
    pub verdict: Verdict,
    pub invariants: Vec<InvariantVerdict>,
    /// The causes of all findings, first cause first; empty until all of a run is judged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<RootCause>,
    /// The run in numbers.
    pub stats: Stats,
}

impl Judgement {
    /// The verdict on one invariant, if it was judged.
    pub fn invariant(&self, id: impl AsRef<str>) -> Option<&InvariantVerdict> {
        let id = id.as_ref();
        self.invariants.iter().find(|invariant| invariant.id == id)
    }

    /// Adds a verdict. If the invariant has one already, the worse one holds.
    pub fn merge(&mut self, new: InvariantVerdict) {
        self.merge_behind("on the disks: ", new);
    }

    /// The same for a verdict on another history of the run.
    pub fn merge_history(&mut self, new: InvariantVerdict) {
        self.merge_behind("", new);
    }

    fn merge_behind(&mut self, source: &str, new: InvariantVerdict) {
        let all = &mut self.invariants;
        if let Some(old) = all.iter_mut().find(|old| old.id == new.id) {
            match new.verdict.cmp(&old.verdict) {
                Ordering::Less => {}
                Ordering::Equal => old.reason += &format!("; {source}{}", new.reason),
                Ordering::Greater => old.reason = new.reason,
            }
            old.verdict = old.verdict.max(new.verdict);
            old.findings.extend(new.findings);
        } else {
            let own = all
                .iter()
                .position(|one| Invariant::is_among(&one.id, &Invariant::OF_SUITE));
            all.insert(own.unwrap_or(all.len()), new);
        }
        self.total();
    }

    /// Makes the verdict that of the worst invariant.
    pub(crate) fn total(&mut self) {
        let verdicts = self.invariants.iter().map(|one| one.verdict);
        self.verdict = verdicts.max().unwrap_or(Verdict::Inconclusive);
    }
}

/// One line per invariant, then the total.
impl fmt::Display for Judgement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for invariant in &self.invariants {
            writeln!(f, "{invariant}")?;
        }
        write!(f, "{}", self.verdict)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvariantVerdict {
    /// The invariant: `LIN`, `SSER`, `DUR`, …
    pub id: String,
    pub verdict: Verdict,
    pub reason: String,
    /// The findings; empty unless violated.
    pub findings: Vec<Finding>,
}

/// One line for a person.
impl fmt::Display for InvariantVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:<13} {:<12} {}", self.id, self.verdict, self.reason)
    }
}

/// What most likely broke some invariants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootCause {
    /// The finding that stands for it: the invariant, the anomaly, and what is wrong in words.
    pub invariant: String,
    /// Its name in the field.
    pub anomaly: String,
    pub explanation: String,
    /// In how many places, or on how many keys, it was found.
    pub count: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// When it was seen first, in nanoseconds since the run began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_ns: Option<u64>,
    /// What the store's own log says of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub said: Option<String>,
    /// What tells it from others of the same anomaly, and is the same in every run: the call, the workload, the
    /// kind of file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub about: Option<String>,
    /// Findings that the cause may explain.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub consequences: Vec<Consequence>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consequence {
    pub invariant: String,
    pub anomaly: String,
    /// In how many places, or on how many keys, it was found.
    pub count: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stats {
    pub events: u64,
    /// From the beginning of the run to its last event, in nanoseconds.
    pub duration_ns: u64,
    /// Whether the history has its end (`Phase::End`) and was not torn.
    pub complete: bool,
    /// The bytes that were cut from the end of the file.
    pub torn: Option<TornTail>,
    /// By workload: `register`, `append`.
    pub workloads: BTreeMap<String, WorkloadStats>,
    pub faults: FaultStats,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkloadStats {
    pub invoked: u64,
    pub ok: u64,
    pub fail: u64,
    pub info: u64,
    pub open: u64,
    /// Of the successful ones: those that observed something.
    pub ok_reads: u64,
    /// Of the successful ones: those that changed something.
    pub ok_writes: u64,
    pub keys: u64,
    /// The most operations that were open at once.
    pub concurrency: u64,
    /// Operations begun while another one on the same key was open.
    pub contended: u64,
}

/// What the nemesis did, in numbers of faults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultStats {
    /// Faults of the plan; `None` for a history without one.
    pub planned: Option<u32>,
    pub armed: u32,
    /// Faults that were seen in force to the end of their hold.
    pub effective: u32,
    /// Faults that had no sign of effect, or lost it while they were held.
    pub ineffective: u32,
    pub healed: u32,
    /// Faults that could not be undone.
    pub heal_failed: u32,
}
