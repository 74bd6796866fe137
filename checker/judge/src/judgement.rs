//! The contents of `verdict.json`, from which reports are generated.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

use elle_rs::history::file::TornTail;
use keyquake_invariants::Invariant;
use keyquake_record::{InvariantVerdict, Verdict};
use serde::{Deserialize, Serialize};

use crate::severity::Severity;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Judgement {
    /// The worst verdict of any invariant.
    pub verdict: Verdict,
    pub invariants: Vec<InvariantVerdict>,
    /// The root causes of all findings, earliest first. Empty until the whole run has been checked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<RootCause>,
    /// Statistics of the run.
    pub stats: Stats,
}

impl Judgement {
    /// Returns the verdict on an invariant, if it was checked.
    pub fn invariant(&self, id: impl AsRef<str>) -> Option<&InvariantVerdict> {
        let id = id.as_ref();
        self.invariants.iter().find(|invariant| invariant.id == id)
    }

    /// Adds a verdict from the audit of the disks. If the invariant already has a verdict, the worse one wins.
    pub fn merge(&mut self, new: InvariantVerdict) {
        self.merge_with_prefix("on the disks: ", new);
    }

    /// Like [`Judgement::merge`], for a verdict on another history of the run.
    pub fn merge_history(&mut self, new: InvariantVerdict) {
        self.merge_with_prefix("", new);
    }

    fn merge_with_prefix(&mut self, source: &str, new: InvariantVerdict) {
        let all = &mut self.invariants;
        if let Some(old) = all.iter_mut().find(|old| old.id == new.id) {
            match new.verdict.cmp(&old.verdict) {
                Ordering::Less => {}
                // A check that had no subject says nothing about the invariant if another check had one.
                Ordering::Equal if new.is_unexercised() => {}
                Ordering::Equal if old.is_unexercised() => old.reason = new.reason,
                Ordering::Equal => old.reason += &format!("; {source}{}", new.reason),
                Ordering::Greater => old.reason = new.reason,
            }
            old.verdict = old.verdict.max(new.verdict);
            old.findings.extend(new.findings);
            for item in new.unchecked {
                if !old.unchecked.contains(&item) {
                    old.unchecked.push(item);
                }
            }
            if let Some(count) = new.exercised {
                *old.exercised.get_or_insert(0) += count;
            }
        } else {
            let own = all
                .iter()
                .position(|one| Invariant::is_among(&one.id, &Invariant::OF_SUITE));
            all.insert(own.unwrap_or(all.len()), new);
        }
        self.total();
    }

    /// Sets the overall verdict to the worst verdict of any invariant.
    pub fn total(&mut self) {
        let verdicts = self.invariants.iter().map(|one| one.verdict);
        self.verdict = verdicts.max().unwrap_or(Verdict::Inconclusive);
    }
}

/// Formats one line per invariant, followed by the overall verdict.
impl fmt::Display for Judgement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for invariant in &self.invariants {
            writeln!(f, "{invariant}")?;
        }
        write!(f, "{}", self.verdict)
    }
}

/// The name of a finding, which is the same in runs, campaigns and gates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindingName {
    /// The ID, such as `F-3k9q`.
    pub id: String,
    pub title: String,
    pub severity: Severity,
}

impl fmt::Display for FindingName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} ({})", self.id, self.title, self.severity)
    }
}

/// A finding of the run: the most likely cause of one or more violations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootCause {
    /// Verdicts written by earlier versions have no name.
    #[serde(flatten)]
    pub name: Option<FindingName>,
    /// The invariant of the finding that represents this cause. `anomaly` and `explanation` come from the same finding.
    pub invariant: String,
    /// The anomaly's name.
    pub anomaly: String,
    pub explanation: String,
    /// The number of locations or keys in which the anomaly was found.
    pub count: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// The time of the first occurrence, in nanoseconds since the start of the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_ns: Option<u64>,
    /// The relevant line from the store's log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub said: Option<String>,
    /// Distinguishes this cause from others with the same anomaly by naming the call, the workload or the kind of file.
    /// It is stable across runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub about: Option<String>,
    /// Findings that the cause may explain.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub consequences: Vec<Consequence>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consequence {
    /// The name of the consequence, unless it has the ID of its cause.
    #[serde(flatten)]
    pub name: Option<FindingName>,
    pub invariant: String,
    pub anomaly: String,
    /// The number of locations or keys in which the anomaly was found.
    pub count: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stats {
    pub events: u64,
    /// The time from the start of the run to its last event, in nanoseconds.
    pub duration_ns: u64,
    /// Whether the history has its end marker (`Phase::End`) and is not truncated.
    pub complete: bool,
    /// The partial record that was discarded at the end of the file.
    pub torn: Option<TornTail>,
    /// The statistics of each workload, such as `register` or `append`.
    pub workloads: BTreeMap<String, WorkloadStats>,
    pub faults: FaultStats,
    /// What the audit covered, if the run had encryption keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<EncryptionStats>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptionStats {
    /// The number of ciphertexts that were read. All those with the same key and nonce count as one.
    pub ciphertexts: u64,
    /// The IDs of the `ENC-*` invariants that have no verdict.
    pub not_applicable: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkloadStats {
    pub invoked: u64,
    pub ok: u64,
    pub fail: u64,
    pub info: u64,
    pub open: u64,
    /// The number of successful operations that read a value.
    pub ok_reads: u64,
    /// The number of successful operations that wrote a value.
    pub ok_writes: u64,
    pub keys: u64,
    /// The maximum number of concurrent operations.
    pub concurrency: u64,
    /// The number of operations that started while another operation on the same key was in flight.
    pub contended: u64,
}

impl WorkloadStats {
    /// Adds the counts of another workload, which has its own keys and clients.
    pub(crate) fn add(&mut self, other: &WorkloadStats) {
        self.invoked += other.invoked;
        self.ok += other.ok;
        self.fail += other.fail;
        self.info += other.info;
        self.open += other.open;
        self.ok_reads += other.ok_reads;
        self.ok_writes += other.ok_writes;
        self.keys += other.keys;
        self.concurrency = self.concurrency.max(other.concurrency);
        self.contended += other.contended;
    }
}

/// The number of faults in each state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultStats {
    /// The faults in the plan, or `None` if the history has no plan.
    pub planned: Option<u32>,
    pub armed: u32,
    /// The faults that were observed to be in effect for their entire scheduled duration.
    pub effective: u32,
    /// The faults that had no observable effect, or whose effect ended earlier than scheduled.
    pub ineffective: u32,
    pub healed: u32,
    /// The faults that could not be healed.
    pub heal_failed: u32,
}
