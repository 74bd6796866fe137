//! The log of a gate, which is its only state. The cache stores its entries, a shard uploads it, and a merge
//! concatenates those of all shards.

use std::ops::Not;

use keyquake_findings::stable_hash;
use keyquake_judge::Verdict;
use keyquake_plan::Plan;
use keyquake_trials::TrialRecord;
use serde::{Deserialize, Serialize};

use super::speed::Speed;
use super::suite::PlanForm;
use crate::compare::samples::{BuildSample, BuildSide, SampleOrigin, has_harm};

/// The name shared by all random trials.
pub const RANDOM: &str = "random";

/// An entry of the log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GateTrial {
    /// The plan's name in the suite, its path as written in the gate file, or [`RANDOM`].
    pub name: String,
    /// The digest of the plan, which distinguishes forms and random trials.
    pub plan: String,
    /// The form of the plan, if it has several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub form: Option<PlanForm>,
    pub side: BuildSide,
    pub trial: TrialRecord,
    pub speed: Option<Speed>,
    /// Whether this random trial was incomplete, and was therefore replaced by another.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_replaced: bool,
    /// See [`BuildSample::is_earlier`].
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_earlier: bool,
    /// See [`BuildSample::is_restored`].
    #[serde(skip)]
    pub is_restored: bool,
    /// See [`BuildSample::process`].
    #[serde(default)]
    pub process: u32,
    #[serde(default)]
    pub origin: SampleOrigin,
}

/// Where a trial of another process comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TrialSource {
    /// A process of the same gate, which this one continues.
    SameGate,
    /// A gate of the same build that has ended.
    EarlierGate,
    /// A process of a shard that has started over since, possibly with another build behind the same script.
    RestartedShard,
    /// A process of the same job with other options or files.
    OtherSettings,
}

impl GateTrial {
    pub fn new(name: &str, plan: &str, side: BuildSide, trial: TrialRecord) -> GateTrial {
        GateTrial {
            name: name.to_owned(),
            plan: plan.to_owned(),
            form: None,
            side,
            trial,
            speed: None,
            is_replaced: false,
            is_earlier: false,
            is_restored: false,
            process: 0,
            origin: SampleOrigin::Planned,
        }
    }

    pub fn sample(&self) -> BuildSample {
        BuildSample {
            is_earlier: self.is_earlier,
            is_restored: self.is_restored,
            process: self.process,
            origin: self.origin,
            ..BuildSample::of(&self.trial)
        }
    }

    /// Returns whether this is a trial of the candidate in this gate.
    pub fn is_current(&self) -> bool {
        self.side == BuildSide::Candidate && !self.is_earlier
    }

    /// Returns whether a trial of another process counts. Running a gate again must not make it forget a violation.
    pub fn counts(&self, source: TrialSource) -> bool {
        let found = &self.trial.occurrences;
        match source {
            _ if self.trial.failed_to_run() => false,
            _ if self.side == BuildSide::Previous => true,
            TrialSource::SameGate | TrialSource::EarlierGate => true,
            TrialSource::RestartedShard => {
                self.trial.verdict == Some(Verdict::Violated) || !found.is_empty()
            }
            TrialSource::OtherSettings => found.iter().any(has_harm),
        }
    }
}

/// Returns a digest of a plan that is the same on all hosts.
pub fn digest(plan: &Plan) -> anyhow::Result<String> {
    let digest = stable_hash(plan.to_toml()?.as_bytes());
    Ok(format!("{digest:016x}"))
}

/// Like [`digest`], but distinguishes two forms that result in the same plan, because each has its own trials.
pub fn form_digest(plan: &Plan, form: &PlanForm) -> anyhow::Result<String> {
    let mut digest = digest(plan)?;
    if !form.is_empty() {
        digest += &format!("-{:016x}", stable_hash(&serde_json::to_vec(form)?));
    }
    Ok(digest)
}
