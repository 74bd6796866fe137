//! The record of a trial: all that campaigns, gates and lists of findings know about it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::Context;
use jiff::Timestamp;
use keyquake_findings::{FindingOccurrence, ID_VERSION, Signature, has, is_timing_related};
use keyquake_judge::Verdict;
use serde::{Deserialize, Serialize};

use crate::features::Features;
use crate::shard::Shard;
use crate::situations::SituationCount;

/// The file in a run directory that holds the [`TrialNote`].
pub const TRIAL_NOTE: &str = "trial.json";
const NOTE_FORMAT: u32 = 1;

/// The metadata that a campaign adds to the files of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrialNote {
    pub format: u32,
    #[serde(default)]
    pub origin: TrialOrigin,
    /// The start of the campaign that ran the trial.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub campaign: Option<Timestamp>,
    /// The number of concurrent trials, including this one.
    #[serde(rename = "side_by_side")]
    pub parallel: u32,
    /// Whether the verdict is included in the campaign's results. It is excluded if host load could explain it, and the
    /// trial is then repeated in isolation.
    pub counts: bool,
    /// The ID of the trial that this trial repeats.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeats: Option<String>,
    /// The path of the fixed plan, unless the trial is random.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// The name of the kind of a random trial.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// The ID of the situation that the trial aimed at first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aim: Option<String>,
    /// The ID of the finding whose reproducer the trial ran. Such a trial is evidence, but is in no count or rate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reproduces: Option<String>,
    /// The name that the user gave the trial's only build.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build_name: Option<String>,
    /// The reason for a missing verdict.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<String>,
    /// Set by a gate if that reason is a node's exit, which is then the trial's finding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub startup_exit: Option<StartupExit>,
    /// The job and shard that the trial belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<JobShard>,
}

/// What started a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TrialOrigin {
    #[default]
    Campaign,
    Gate,
    /// Any other command. Such a run has no note, and is never deleted to free space.
    User,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartupExit {
    /// The line of the node's log that explains the exit.
    pub log_line: Option<String>,
}

/// Identifies one shard of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobShard {
    pub job: String,
    pub shard: Shard,
}

impl Default for TrialNote {
    fn default() -> Self {
        TrialNote {
            format: NOTE_FORMAT,
            origin: TrialOrigin::Campaign,
            campaign: None,
            parallel: 1,
            counts: true,
            repeats: None,
            plan: None,
            kind: None,
            aim: None,
            reproduces: None,
            build_name: None,
            failed: None,
            startup_exit: None,
            part: None,
        }
    }
}

impl TrialNote {
    pub fn write(&self, dir: &Path) -> anyhow::Result<()> {
        let path = dir.join(TRIAL_NOTE);
        let text = serde_json::to_string_pretty(self)? + "\n";
        fs::write(&path, text).with_context(|| format!("failed to write {}", path.display()))
    }

    /// Reads the metadata from a run directory.
    pub fn read(dir: &Path) -> TrialNote {
        let text = fs::read(dir.join(TRIAL_NOTE)).ok();
        let note = text.and_then(|text| serde_json::from_slice(&text).ok());
        note.unwrap_or(TrialNote {
            origin: TrialOrigin::User,
            ..TrialNote::default()
        })
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TrialRecord {
    /// The run ID.
    pub id: String,
    pub started: Timestamp,
    pub system: String,
    /// The store's binaries and images, as release and digest.
    pub builds: Vec<String>,
    /// The commit, version or given name of those that have one, by digest.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub build_names: BTreeMap<String, String>,
    /// The verdict. If there is none, the `note` field contains the reason.
    pub verdict: Option<Verdict>,
    /// The reason for an inconclusive verdict.
    #[serde(rename = "lacks")]
    pub inconclusive_reason: Option<String>,
    /// The reason for each inconclusive invariant, by ID. A violated trial can have some too.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unchecked: BTreeMap<String, String>,
    /// The IDs of the invariants that the trial could have violated, or `None` if they are unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exercised: Option<BTreeSet<String>>,
    /// Whether the trial ended early, completed too few operations, injected a fault that had no effect, or could not
    /// check an invariant that its plan requires. The findings of such a trial are still reported, but the absence of
    /// other findings proves nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_incomplete: bool,
    /// The message that names the formats that the audit could not read. They are a limit of keyquake rather than a
    /// failure of the store, so they don't make the trial incomplete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unknown_format: Option<String>,
    /// The features of the plan.
    pub features: Features,
    /// The features that took effect, or `None` if they are unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tried: Option<Features>,
    /// The situations that occurred, by ID.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub situations: BTreeMap<String, SituationCount>,
    #[serde(rename = "sightings")]
    pub occurrences: Vec<FindingOccurrence>,
    /// The IDs of the findings that disrupted the rest of the trial, each with the index of the plan entry that exposed
    /// it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub disruptions: BTreeMap<String, u32>,
    /// The [`ID_VERSION`] with which the findings were grouped and named.
    #[serde(default)]
    pub id_version: u32,
    /// The plan's duration in seconds.
    pub plan_s: f64,
    pub entries: usize,
    /// The duration of each phase in milliseconds.
    pub phases: BTreeMap<String, u64>,
    /// The hardware of the host that ran the trial, if known. Timings are compared only between hosts with the same
    /// hardware.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<String>,
    /// Whether the nodes were starved of CPU for much of the trial.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_starved: bool,
    /// The labels of the workloads whose own outages prolonged the trial.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub stalled: BTreeSet<String>,
    pub note: TrialNote,
}

/// Returns whether host load could explain why a run is not valid. That is the case if the run is inconclusive or has
/// only timing-related anomalies.
pub fn may_be_load_induced<'a>(
    verdict: Option<Verdict>,
    mut anomalies: impl Iterator<Item = &'a str>,
) -> bool {
    verdict != Some(Verdict::Valid) && anomalies.all(is_timing_related)
}

impl TrialRecord {
    pub fn shows(&self, signature: &Signature) -> bool {
        has(&self.occurrences, signature)
    }

    /// Returns the findings and their consequences.
    pub fn all_occurrences(&self) -> impl Iterator<Item = &FindingOccurrence> {
        (self.occurrences.iter()).flat_map(FindingOccurrence::with_consequences)
    }

    /// Returns the digests of the builds.
    pub fn digests(&self) -> impl Iterator<Item = &str> {
        (self.builds.iter()).filter_map(|build| Some(build.split_once(' ')?.1))
    }

    /// Returns the finding with this ID. This also matches IDs from earlier versions, and consequences of other
    /// findings.
    pub fn find(&self, id: &str) -> Option<&FindingOccurrence> {
        let masked = self.occurrences.iter().flat_map(|one| &one.behind);
        let mut all = self.occurrences.iter().chain(masked);
        let current = all.clone().find(|one| one.has_current_id(id));
        current.or_else(|| all.find(|one| one.has_id(id)))
    }

    /// Like [`Self::find`], for experiments. An earlier ID may be a general one, which another bug still has.
    pub fn find_same(&self, id: &str) -> Option<&FindingOccurrence> {
        self.all_occurrences().find(|one| one.has_current_id(id))
    }

    /// Returns the reason for a missing verdict.
    pub fn failure(&self) -> &str {
        let reason = self.note.failed.as_deref();
        reason.unwrap_or("the run has no verdict")
    }

    /// Returns whether the trial has neither a verdict nor a finding.
    pub fn failed_to_run(&self) -> bool {
        self.verdict.is_none() && self.occurrences.is_empty()
    }

    /// Returns whether the trial counts toward the rates of findings.
    pub fn is_rated(&self) -> bool {
        self.note.counts && !self.failed_to_run()
    }

    /// Returns whether the trial is valid or violated.
    pub fn is_decided(&self) -> bool {
        matches!(self.verdict, Some(Verdict::Valid | Verdict::Violated))
    }

    /// Returns the features that the trial covered. Returns `None` if the trial is neither valid nor violated, or if
    /// host load may have affected it.
    pub fn tried(&self) -> Option<&Features> {
        let tried = self.tried.as_ref().unwrap_or(&self.features);
        (self.is_decided() && self.note.counts).then_some(tried)
    }

    /// Returns how often a situation occurred. It counts only if the trial [covered](Self::tried) anything.
    pub fn tally(&self, situation: &str) -> SituationCount {
        self.tried()
            .and(self.situations.get(situation))
            .copied()
            .unwrap_or_default()
    }

    /// Returns whether the findings are grouped and named by the rules of this version.
    pub fn has_current_ids(&self) -> bool {
        self.id_version >= ID_VERSION || self.occurrences.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_explains_only_timing_anomalies() {
        let is_load_induced = |verdict, anomalies: &[&'static str]| {
            may_be_load_induced(verdict, anomalies.iter().copied())
        };
        assert!(is_load_induced(Some(Verdict::Violated), &["unavailable"]));
        assert!(is_load_induced(Some(Verdict::Inconclusive), &[]));
        assert!(is_load_induced(None, &[]));
        let both = ["unavailable", "lost-write"];
        assert!(!is_load_induced(Some(Verdict::Violated), &both));
        assert!(!is_load_induced(Some(Verdict::Valid), &[]));
    }
}
