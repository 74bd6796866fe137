//! The status and results that each shard of a gate uploads to the shared results location.

use std::path::PathBuf;

use keyquake_judge::Verdict;
use serde::{Deserialize, Serialize};

use super::baseline::Baseline;
use super::blind_spot::BlindSpot;
use super::fixes::FixedFinding;
use super::identity::short_name;
use super::log::{GateTrial, RANDOM, TrialSource};
use super::recorded::RecordExcerpt;
use super::speed::Speed;
use crate::campaign::named::Untried;
use crate::compare::samples::{BuildSide, PlanRole};
use crate::findings::damage::Damage;
use crate::findings::known::KnownFindings;
use crate::findings::waiver::Waiver;
use crate::share::kind::JobKind;
use crate::share::session::{ShardSession, ShardWork};

/// The reason that is recorded for a plan that did not fit into the time limit.
pub const TIME_LIMIT: &str = "the time limit was reached; increase `limit`";
/// The reason that is recorded for a plan that was left when a signal arrived.
pub const INTERRUPTED: &str = "the gate was interrupted";

/// How the reason for a blind spot starts if the previous release has its finding.
pub const OF_PREVIOUS: &str = "the previous release has";

pub type GateSession = ShardSession<GateWork>;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct GateWork {
    /// The gate file's name without its extension.
    pub gate: String,
    pub outline: GateOutline,
    /// This shard's plans, each in its chosen form.
    pub plans: Vec<ChosenPlan>,
    /// The trials of both builds, oldest first.
    pub log: Vec<GateTrial>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<RecordExcerpt>,
    /// The name of each trial without a result, and the reason.
    pub missing: Vec<(String, String)>,
    /// The names in `missing` that were still waiting when the gate ended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unfinished: Vec<String>,
    /// The faults and settings in the gate file that none of this shard's random trials has covered.
    pub untried: Untried,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ChosenPlan {
    pub name: String,
    /// The digest of the form.
    pub plan: String,
    /// See [`PlanSamples::is_repeatable`](crate::compare::samples::PlanSamples::is_repeatable).
    pub is_repeatable: bool,
    /// The IDs of the situations that the form must reach.
    pub situations: Vec<String>,
    /// What the form omits.
    pub blind_spots: Vec<BlindSpot>,
    pub is_about_encryption: bool,
}

impl GateWork {
    /// Returns the trials of the record, followed by the log.
    pub fn trials(&self) -> impl Iterator<Item = &GateTrial> {
        self.record
            .iter()
            .flat_map(|record| &record.trials)
            .chain(&self.log)
    }

    /// Returns the chosen form of a plan that is not random.
    pub fn chosen(&self, name: &str) -> Option<&ChosenPlan> {
        self.plans
            .iter()
            .find(|one| one.name == name && name != RANDOM)
    }

    /// Returns whether the gate has chosen another form of a plan than the one with this digest.
    pub fn is_superseded(&self, name: &str, digest: &str) -> bool {
        let is_chosen = |one: &ChosenPlan| one.name == name && one.plan == digest;
        self.chosen(name).is_some() && !self.plans.iter().any(is_chosen)
    }

    /// Returns the performance that a trial of the candidate must match: that in the baseline, or else that of the
    /// previous release in the same process.
    pub fn reference_speed(&self, one: &GateTrial) -> Option<Speed> {
        let baseline = &self.outline.baseline;
        baseline.plans.get(&one.name)?;
        let measured = || {
            self.controls(one)
                .filter_map(|other| other.speed)
                .reduce(Speed::best)
        };
        baseline.before(one).copied().or_else(measured)
    }

    /// Returns whether the baseline does not apply to a trial of the candidate, and the previous release has yet to run.
    pub fn needs_reference(&self, one: &GateTrial) -> bool {
        self.outline.has_previous()
            && self.outline.baseline.plans.contains_key(&one.name)
            && self.outline.baseline.before(one).is_none()
            && self.controls(one).next().is_none()
    }

    fn controls<'a>(&'a self, one: &'a GateTrial) -> impl Iterator<Item = &'a GateTrial> {
        let previous = self
            .log
            .iter()
            .filter(|other| other.side == BuildSide::Previous);
        previous.filter(|other| (&other.plan, other.process) == (&one.plan, one.process))
    }

    /// Returns whether a valid trial is slower than its reference.
    pub fn is_slow(&self, one: &GateTrial) -> bool {
        let speeds = self.reference_speed(one).zip(one.speed);
        one.trial.verdict == Some(Verdict::Valid)
            && speeds.is_some_and(|(before, now)| {
                now.slower_than(&before, self.outline.slower).is_some()
            })
    }

    /// Adds a trial of another process to the log, if it counts and is new.
    pub fn adopt(&mut self, mut one: GateTrial, source: TrialSource) {
        let is_same = |other: &GateTrial| other.side == one.side && other.trial.id == one.trial.id;
        if !one.counts(source) {
            return;
        }
        if let Some(at) = self.log.iter().position(is_same) {
            // The shard's last process may have repeated the trial, which must not excuse its violation in a merge.
            self.log[at].is_earlier &= one.is_earlier || source != TrialSource::RestartedShard;
            return;
        }
        // The gate does not retry these results by itself, so they would block every later process too.
        let needs_repeat = one.side == BuildSide::Candidate
            && (self.is_slow(&one)
                || self.needs_reference(&one)
                || one.sample().gap.is_some()
                    && !self.outline.role(&one.name).must_complete()
                    && !one.is_replaced);
        one.is_earlier |=
            source == TrialSource::EarlierGate || source == TrialSource::SameGate && needs_repeat;
        self.log.push(one);
    }
}

/// The definition of the entire gate, which all shards must agree on.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct GateOutline {
    /// The name and digest of each plan.
    pub plans: Vec<(String, String)>,
    /// The names of the built-in plans that the host can't run. They have no digest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omitted: Vec<String>,
    /// The number of random trials.
    pub random: usize,
    pub seed: u64,
    /// The [identity](super::identity) of the candidate.
    pub programs: Vec<String>,
    /// The faults and settings from which random trials are generated.
    pub words: Untried,
    pub slower: f64,
    /// The plans that are allowed to be inconclusive.
    pub inconclusive: Vec<PathBuf>,
    pub baseline: Baseline,
    /// The identity of the previous release.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub previous: Vec<String>,
    /// Distinguishes this gate from later ones with the same identities. Set only if a script starts a build.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub block_pre_existing: bool,
    /// The names of the built-in plans.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suite: Vec<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_random_optional: bool,
    /// The blind spots that the store or the runtime causes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blind_spots: Vec<BlindSpot>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fixed: Vec<FixedFinding>,
}

impl GateOutline {
    pub fn has_previous(&self) -> bool {
        !self.previous.is_empty()
    }

    /// Returns whether both builds consist of the same files, and no script can start something else.
    pub fn are_builds_identical(&self) -> bool {
        self.has_previous()
            && self.name.is_none()
            && short_name(&self.previous) == short_name(&self.programs)
    }

    pub fn role(&self, plan: &str) -> PlanRole {
        match plan {
            RANDOM if self.is_random_optional => PlanRole::Optional,
            _ if self
                .inconclusive
                .iter()
                .any(|name| name.as_os_str() == plan) =>
            {
                PlanRole::Tolerated
            }
            _ if self
                .fixed
                .iter()
                .any(|one| one.plan == plan && !one.is_conclusive) =>
            {
                PlanRole::Tolerated
            }
            RANDOM => PlanRole::Random,
            _ if self.suite.iter().any(|name| name == plan) => PlanRole::Suite,
            _ => PlanRole::Listed,
        }
    }

    /// Returns the entry that would waive a finding in this gate, once it has a reason.
    pub fn blank_waiver(&self, id: &str, damage: Option<Damage>) -> Waiver {
        let (fatal, extent) = Damage::to_keys(damage);
        Waiver {
            gate: self.name.clone(),
            fatal,
            extent,
            id: id.to_owned(),
            candidate: short_name(&self.programs),
            previous: short_name(&self.previous),
            because: String::new(),
        }
    }

    /// Returns the waivers that name the builds of this gate.
    pub fn waivers(&self, known: &KnownFindings) -> Vec<Waiver> {
        let own = self.blank_waiver("", None);
        let applies = |one: &&Waiver| {
            (&one.candidate, &one.previous, &one.gate) == (&own.candidate, &own.previous, &own.gate)
        };
        known.waivers.iter().filter(applies).cloned().collect()
    }

    pub fn names(&self, plan: &str) -> bool {
        self.plans.iter().any(|(name, _)| name == plan)
    }
}

impl ShardWork for GateWork {
    const KIND: JobKind = JobKind::Gate;

    fn outline(&self) -> &impl Serialize {
        &self.outline
    }

    fn runs(&self) -> impl Iterator<Item = &str> {
        let current = self.log.iter().filter(|one| one.is_current());
        current.map(|one| one.trial.id.as_str())
    }

    fn upgrade(stored: &mut serde_json::Value) -> serde_json::Result<()> {
        crate::upgrade::gate_shards::add_log(stored)
    }
}
