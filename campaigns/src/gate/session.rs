//! The status and results that each shard of a gate uploads to the shared results location.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::baseline::Baseline;
use super::blind_spot::BlindSpot;
use super::evidence::GateEvidence;
use super::identity::short_name;
use super::result::{GateResult, RANDOM};
use super::samples::{PlanRole, PlanSamples};
use crate::campaign::named::Untried;
use crate::findings::damage::Damage;
use crate::findings::known::KnownFindings;
use crate::findings::waiver::Waiver;
use crate::share::kind::JobKind;
use crate::share::session::{ShardSession, ShardWork};

/// The reason that is recorded for a plan that did not fit into the time limit.
pub const TIME_LIMIT: &str = "the time limit was reached; increase `limit`";
/// The reason that is recorded for a plan that was left when a signal arrived.
pub const INTERRUPTED: &str = "the gate was interrupted";

pub type GateSession = ShardSession<GateWork>;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct GateWork {
    /// The gate file's name without its extension.
    pub gate: String,
    pub outline: GateOutline,
    /// The trials of the candidate.
    pub done: Vec<GateResult>,
    /// The name of each trial without a result, and the reason.
    pub missing: Vec<(String, String)>,
    /// The names in `missing` that were still waiting when the gate ended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unfinished: Vec<String>,
    /// The faults and settings in the gate file that none of this shard's random trials has covered.
    pub untried: Untried,
    /// The results of this shard's plans on both builds, if there is a previous release.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub compared: Vec<PlanSamples>,
    /// The form of each of this shard's built-in plans, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub forms: BTreeMap<String, ChosenForm>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ChosenForm {
    /// The digest of the form.
    pub plan: String,
    /// The IDs of the situations that it must reach.
    pub situations: Vec<String>,
    /// What it omits.
    pub blind_spots: Vec<BlindSpot>,
}

impl GateWork {
    /// Returns whether the gate has chosen another form of a plan than the one with this digest.
    pub fn is_superseded(&self, name: &str, digest: &str) -> bool {
        self.forms.get(name).is_some_and(|form| form.plan != digest)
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
}

impl GateOutline {
    /// Returns the evidence of this gate before any trial.
    pub fn evidence(&self) -> GateEvidence {
        GateEvidence::new(!self.previous.is_empty(), self.plans.len() + self.random)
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
        self.done.iter().map(|result| result.trial.id.as_str())
    }
}
