//! The gate's fixed suite: short plans that each answer one question about a build (see `docs/gate-suite.md`).
//!
//! `template` reads the files in `plans/`, and `adapt` fits each of them to what the store supports.

mod adapt;
mod template;
#[cfg(test)]
mod tests;
mod workloads;

use anyhow::Context;
use keyquake_cluster::KmsKind;
use keyquake_nemesis::POWER_LOSS;
use keyquake_plan::{Plan, RuntimeName};
use keyquake_systems::SystemName;

use self::template::{Template, sources};
use crate::campaign::available::Available;

/// The build suffix of the previous release in the plans that run both builds.
pub const PREVIOUS_BUILD: &str = "previous";

/// The KMS of the plans that need one.
pub struct SuiteKms {
    pub kind: KmsKind,
    /// Whether the previous release supports a KMS, which an upgrade requires.
    pub is_in_previous: bool,
    /// The reason why this host cannot run the server.
    pub host_limit: Option<String>,
}

pub struct SuiteOptions<'a> {
    pub system: SystemName,
    /// The release of both builds. `None` selects the store's default.
    pub release: Option<&'a str>,
    pub runtime: RuntimeName,
    /// Whether to include the plans that roll from the previous release to the candidate.
    pub upgrade: bool,
    /// Whether to include the plan that rolls from the candidate to the previous release.
    pub rollback: bool,
    pub kms: Option<SuiteKms>,
    pub seed: u64,
    pub available: &'a Available,
}

#[derive(Clone, Debug)]
pub struct SuitePlan {
    pub name: String,
    pub question: String,
    pub has_race: bool,
    pub plan: Plan,
}

/// A plan that applies to the store, but that this host cannot run.
#[derive(Clone, Debug)]
pub struct OmittedPlan {
    pub name: String,
    pub reason: String,
}

#[derive(Clone, Debug, Default)]
pub struct Suite {
    /// The most valuable plan comes first.
    pub plans: Vec<SuitePlan>,
    pub omitted: Vec<OmittedPlan>,
}

/// Returns whether the built-in plan with this name rolls from the previous release to the candidate.
pub fn is_upgrade(name: &str) -> bool {
    name.starts_with("upgrade")
}

/// Returns the plans that apply to a store.
///
/// # Errors
/// The store has an encryption rollout, and the release is not one of its stages.
pub fn suite(options: &SuiteOptions<'_>) -> anyhow::Result<Suite> {
    let store = keyquake_systems::facts(options.system);
    let mut suite = Suite::default();
    for (name, text) in sources(&store) {
        if (is_upgrade(&name) && !options.upgrade) || (name == "rollback" && !options.rollback) {
            continue;
        }
        let context = || format!("failed to prepare the gate's plan `{name}`");
        let template: Template = toml::from_str(&text).with_context(context)?;
        let kms = options.kms.as_ref().filter(|_| template.needs_kms);
        if template.needs_kms && kms.is_none_or(|kms| is_upgrade(&name) && !kms.is_in_previous) {
            continue;
        }
        let Some(plan) = adapt::plan(&template, &store, options).with_context(context)? else {
            continue;
        };
        let no_server = kms.and_then(|kms| kms.host_limit.clone());
        match no_server.or_else(|| host_limit(&plan, options.available)) {
            Some(reason) => suite.omitted.push(OmittedPlan { name, reason }),
            None => suite.plans.push(SuitePlan {
                name,
                question: template.question,
                has_race: template.has_race,
                plan,
            }),
        }
    }
    Ok(suite)
}

/// Returns the reason why this host cannot inject one of the plan's faults.
fn host_limit(plan: &Plan, available: &Available) -> Option<String> {
    let is_process = plan.cluster.runtime.is_process();
    // The container engine can cut links even if this process cannot create network namespaces.
    let kinds = plan
        .faults
        .iter()
        .map(|fault| fault.kind)
        .filter(|kind| is_process || !kind.needs_links);
    // A file trigger has the same requirements as a power loss.
    let power = plan.needs_power().then_some(&POWER_LOSS);
    kinds.chain(power).find_map(|kind| {
        let mut excluded = available.excluded.iter();
        let (reason, _) = excluded.find(|(_, names)| names.contains(&kind.name))?;
        Some(reason.clone())
    })
}
