//! The result of one trial of a gate.

use keyquake_findings::stable_hash;
use keyquake_plan::Plan;
use keyquake_trials::TrialRecord;
use serde::{Deserialize, Serialize};

use super::speed::Speed;
use super::suite::PlanForm;

/// The name shared by all random trials.
pub const RANDOM: &str = "random";

/// The result of a trial.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GateResult {
    /// The plan's name in the suite, its path as written in the gate file, or [`RANDOM`].
    pub name: String,
    /// The digest of the plan, which distinguishes random trials.
    pub plan: String,
    /// The form of the plan, if it has several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub form: Option<PlanForm>,
    pub trial: TrialRecord,
    pub speed: Option<Speed>,
    /// Whether this random trial was incomplete, and was therefore replaced by another.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_replaced: bool,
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
