//! The status and results that each shard of a gate uploads to the shared results location.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::baseline::Baseline;
use super::previous::samples::PlanSamples;
use super::result::GateResult;
use crate::campaign::named::Untried;
use crate::share::kind::JobKind;
use crate::share::session::{ShardSession, ShardWork};

pub type GateSession = ShardSession<GateWork>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GateWork {
    /// The gate file's name without its extension.
    pub gate: String,
    pub outline: GateOutline,
    pub done: Vec<GateResult>,
    /// The name of each trial without a result, and the reason.
    pub missing: Vec<(String, String)>,
    /// The faults and settings in the gate file that none of this shard's random trials has covered.
    pub untried: Untried,
    /// The comparisons with the previous release, for the plans that found violations in this shard.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub compared: Vec<PlanSamples>,
}

/// The definition of the entire gate, which all shards must agree on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GateOutline {
    /// The name and digest of each plan in the gate file.
    pub plans: Vec<(String, String)>,
    /// The number of random trials.
    pub random: usize,
    pub seed: u64,
    /// The store's binaries and images with their digests.
    pub programs: Vec<String>,
    /// The faults and settings from which random trials are generated.
    pub words: Untried,
    pub slower: f64,
    /// The plans that are allowed to be inconclusive.
    pub inconclusive: Vec<PathBuf>,
    pub baseline: Baseline,
    /// The binaries and images of the previous release with their digests.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub previous: Vec<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub block_pre_existing: bool,
}

impl GateOutline {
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
