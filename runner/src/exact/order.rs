//! The order that an emulated machine gets: a plan, and the programs to run it with.

use std::path::PathBuf;

use keyquake_plan::Plan;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub struct ExactJob {
    /// As in `plan.toml`.
    pub plan: String,
    /// The first one is keyquake itself.
    pub programs: Vec<Program>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Program {
    /// `None` for all releases without an own one.
    pub release: Option<String>,
    pub digest: String,
    /// Where it lies in the emulated machine.
    pub inside: PathBuf,
    /// Where it lies on this machine. Not in the order, so that a moved program makes the same run.
    #[serde(skip)]
    pub path: PathBuf,
}

impl Program {
    /// As [`Image::new`](keyquake_emulator::Image::new) takes it.
    pub fn packed(&self) -> (PathBuf, PathBuf, String) {
        (self.inside.clone(), self.path.clone(), self.digest.clone())
    }
}

/// The order as the emulated machine reads it.
pub fn text(plan: &Plan, programs: Vec<Program>) -> anyhow::Result<Vec<u8>> {
    // What a plan must show makes no difference to its runs.
    let plan = Plan {
        must: None,
        ..plan.clone()
    };
    let job = ExactJob {
        plan: plan.to_toml()?,
        programs,
    };
    Ok(serde_json::to_vec(&job)?)
}
