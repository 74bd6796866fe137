//! What a shard of `gate --record` uploads.

use serde::{Deserialize, Serialize};

use crate::gate::blind_spot::BlindSpot;
use crate::gate::log::GateTrial;
use crate::share::kind::JobKind;
use crate::share::session::ShardWork;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RecordWork {
    pub outline: RecordOutline,
    /// The trials that this process has added.
    pub trials: Vec<GateTrial>,
    /// The IDs of the runs that it has kept.
    pub runs: Vec<String>,
    /// The name of each of its plans that has too few trials, and the reason.
    pub missing: Vec<(String, String)>,
    pub blind_spots: Vec<BlindSpot>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RecordOutline {
    pub system: String,
    /// The name of the build.
    pub build: String,
    /// The names of the plans of all shards.
    pub plans: Vec<String>,
}

impl ShardWork for RecordWork {
    const KIND: JobKind = JobKind::Record;

    fn outline(&self) -> &impl Serialize {
        &self.outline
    }

    fn runs(&self) -> impl Iterator<Item = &str> {
        self.runs.iter().map(String::as_str)
    }
}
