//! The record of a trial. All of it can be read from the trial's folder again.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::Context;
use jiff::Timestamp;
use keyquake_findings::{Sighting, Signature, has, is_about_time};
use keyquake_judge::Verdict;
use serde::{Deserialize, Serialize};

use crate::features::Features;
use crate::shard::Shard;

const NOTE: &str = "trial.json";
const NOTE_FORMAT: u32 = 1;

/// What the campaign adds to a run's own files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrialNote {
    pub format: u32,
    /// The number of trials that ran at the same time, itself included.
    pub side_by_side: u32,
    /// Whether its verdict counts. If a busy machine may explain it, the trial is repeated alone and does not count.
    pub counts: bool,
    /// The trial that it repeats.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeats: Option<String>,
    /// The file of a plan that the campaign runs again and again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// The reason for a missing verdict.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<String>,
    /// The job of many machines that it is a part of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<JobShard>,
}

/// A part of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobShard {
    pub job: String,
    pub shard: Shard,
}

impl Default for TrialNote {
    /// The note of a run outside of campaigns.
    fn default() -> Self {
        TrialNote {
            format: NOTE_FORMAT,
            side_by_side: 1,
            counts: true,
            repeats: None,
            plan: None,
            failed: None,
            part: None,
        }
    }
}

impl TrialNote {
    pub fn write(&self, folder: &Path) -> anyhow::Result<()> {
        let path = folder.join(NOTE);
        let text = serde_json::to_string_pretty(self)? + "\n";
        fs::write(&path, text).with_context(|| format!("failed to write {}", path.display()))
    }

    /// The note in a run's folder, if there is one.
    pub fn read(folder: &Path) -> Option<TrialNote> {
        let text = fs::read(folder.join(NOTE)).ok()?;
        serde_json::from_slice(&text).ok()
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TrialRecord {
    /// The run's id.
    pub id: String,
    pub started: Timestamp,
    pub system: String,
    /// The store's programs and images, by release and digest.
    pub builds: Vec<String>,
    /// `None`: the note says why.
    pub verdict: Option<Verdict>,
    /// The reason for an inconclusive verdict.
    pub lacks: Option<String>,
    /// Whether it ended early, completed too few operations, or had a fault without effect. Its findings count, but the
    /// absence of others proves nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_incomplete: bool,
    /// The features of its plan.
    pub features: Features,
    /// The features that took effect; `None` if that is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tried: Option<Features>,
    pub sightings: Vec<Sighting>,
    /// The plan's time in seconds.
    pub plan_s: f64,
    pub entries: usize,
    /// Milliseconds by phase.
    pub phases: BTreeMap<String, u64>,
    /// The kind of machine that ran it; `None` if that is not known. Times are only compared within one kind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<String>,
    /// Bytes on the disk; `None` once its data was removed.
    pub data_bytes: Option<u64>,
    pub note: TrialNote,
}

/// Whether a busy machine may have kept a run from being valid: it is inconclusive, or has only anomalies that such a
/// machine can cause.
pub fn may_be_spoilt<'a>(
    verdict: Option<Verdict>,
    mut anomalies: impl Iterator<Item = &'a str>,
) -> bool {
    verdict != Some(Verdict::Valid) && anomalies.all(is_about_time)
}

impl TrialRecord {
    /// Reads its JSON. Ledgers have many records, so this crate's optimized code does it; `None` for another format.
    pub fn read(json: &[u8]) -> Option<TrialRecord> {
        serde_json::from_slice(json).ok()
    }

    pub fn to_json(&self) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(self)
    }

    pub fn shows(&self, signature: &Signature) -> bool {
        has(&self.sightings, signature)
    }

    /// The finding with this id, which may be a name of an earlier version, or follow from another finding.
    pub fn find(&self, id: &str) -> Option<&Sighting> {
        let behind = self.sightings.iter().flat_map(|one| &one.behind);
        let mut all = self.sightings.iter().chain(behind);
        all.find(|one| one.has_id(id))
    }

    /// The part that findings over many trials are derived from: the rest is much to copy.
    pub fn for_findings(&self) -> TrialRecord {
        self.with_sightings(self.sightings.clone())
    }

    /// The part of the record that findings are derived from, with other sightings.
    pub fn with_sightings(&self, sightings: Vec<Sighting>) -> TrialRecord {
        TrialRecord {
            id: self.id.clone(),
            started: self.started,
            system: self.system.clone(),
            builds: self.builds.clone(),
            verdict: self.verdict,
            sightings,
            plan_s: self.plan_s,
            entries: self.entries,
            machine: self.machine.clone(),
            note: self.note.clone(),
            ..TrialRecord::default()
        }
    }

    /// The reason for a missing verdict.
    pub fn failure(&self) -> &str {
        let reason = self.note.failed.as_deref();
        reason.unwrap_or("it has no verdict")
    }

    /// Whether it is valid or violated.
    pub fn is_decided(&self) -> bool {
        matches!(self.verdict, Some(Verdict::Valid | Verdict::Violated))
    }

    /// The features that it has tried; `None` without a verdict that counts.
    pub fn tried(&self) -> Option<&Features> {
        let tried = self.tried.as_ref().unwrap_or(&self.features);
        (self.is_decided() && self.note.counts).then_some(tried)
    }

    /// Whether its findings are named by their cause, and have circumstances. Records of earlier versions don't.
    pub fn names_causes(&self) -> bool {
        self.sightings.iter().all(|one| !one.violations.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_machine_spoils_what_is_about_time() {
        let is_spoilt =
            |verdict, anomalies: &[&'static str]| may_be_spoilt(verdict, anomalies.iter().copied());
        assert!(is_spoilt(Some(Verdict::Violated), &["unavailable"]));
        assert!(is_spoilt(Some(Verdict::Inconclusive), &[]));
        assert!(is_spoilt(None, &[]));
        let both = ["unavailable", "lost-write"];
        assert!(!is_spoilt(Some(Verdict::Violated), &both));
        assert!(!is_spoilt(Some(Verdict::Valid), &[]));
    }
}
