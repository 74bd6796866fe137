//! The gate's fixed suite: short plans that each answer one question about a build (see `docs/gates.md`).
//!
//! `template` reads the files in `plans/`, and `adapt` fits each `form` of them to what the store supports.
//! `ending` appends a restart of every node.
//!
//! # Limits
//!
//! The manual lists the limits that matter most for a release decision. These are the others:
//!
//! - Concurrent writers meet only a killed leader, the cutovers and, over gRPC and S3, an isolated leader.
//! - No plan stalls a transaction until its locks expire. No concurrent scripts read one collection and write another.
//! - Nodes start on the wrong data one at a time, without encryption or an election, and never with a store file. No
//!   node gets the data of another cluster.
//! - The final reads follow the final restart, so they miss damage that is only in memory. If followers forward reads,
//!   they show only the leader's data, and only CONV checks the other replicas.
//! - Retries are tested with one writer per workload, which reveals a repeated write only if its result differs. The
//!   leader pauses for 3.5 s, so a longer forwarding timeout does not expire. Only connections that forward RESP are
//!   reset.
//! - Bugs that need two commits within a millisecond show only on a disk that is that fast.
//! - Most plans change the leader after a snapshot is installed, and an upgrade stops a node only once it has caught
//!   up.
//! - A violation that concerns the whole cluster, such as an outage, weakens all workloads of its plan.
//! - The guards are not tested with a KEK file that is too short, an unknown sidecar version or an exhausted Raft
//!   epoch. No admin request has a zero ID or an empty key, and no node with rotate-on-startup starts as the leader.
//! - The scripts run on a single node, and the disk audit does not search for their values. They omit request
//!   signatures, Pub/Sub, `KEYS`, `SCAN`, `FLUSHDB`, long S3 listings, and periodic background work such as SQS
//!   retention.
//! - Every build of a store without failover and with lagging replicas violates `failover` and `partition`.
//! - No plan fills a WAL segment.
//! - Outside the scripts, values reach 12 MiB over the default protocol and 1 MiB over gRPC. They reach just over 1 MiB
//!   across an upgrade, and 12 MiB in a snapshot. Key names are ASCII, and multi-key transactions write only short
//!   values.
//! - Snapshots reach about 1,000 rows or 20 MiB. The node that installs such a snapshot may never lead, and only the
//!   newest version of each row is compared.
//! - A store without learners gets its 12 MiB value only on a single node.
//! - With a store file, a build that lowers a size limit can pass.
//! - `rotation` (RESP) and `rotation-raft` (gRPC) write dozens of empty values, and the other plans only a few.

mod adapt;
mod ending;
mod form;
mod requirement;
mod template;
#[cfg(test)]
mod tests;
mod workloads;

use anyhow::Context;
use keyquake_cluster::KmsKind;
use keyquake_plan::{Plan, RuntimeName};
use keyquake_systems::{StoreFacts, SystemName};
use keyquake_trials::situations::SITUATIONS;

use self::adapt::Inapplicable;
pub use self::adapt::PlanForms;
pub use self::ending::FINAL_RESTART;
pub use self::form::{PlanForm, Weakening};
pub use self::template::WeakerStep;
use self::template::{Template, sources};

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
}

#[derive(Clone, Debug)]
pub struct SuitePlan {
    pub name: String,
    pub question: String,
    /// The strongest form.
    pub plan: Plan,
    pub forms: PlanForms,
}

/// A plan that does not run.
#[derive(Clone, Debug)]
pub struct OmittedPlan {
    pub name: String,
    pub reason: String,
    /// The features of the store that are not tested as a result.
    pub untested: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Suite {
    /// The most valuable plan comes first.
    pub plans: Vec<SuitePlan>,
    /// The plans whose KMS server is not installed.
    pub omitted: Vec<OmittedPlan>,
    /// The plans that no host can run with this store and these builds.
    pub inapplicable: Vec<OmittedPlan>,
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
    for alternatives in sources(&store).chunk_by(|(one, _), (other, _)| one == other) {
        let name = alternatives[0].0.clone();
        let context = || format!("failed to prepare the gate's plan `{name}`");
        let forms = choose_template(alternatives, &store, options).with_context(context)?;
        let template = &forms.template;
        let omitted = |reason: &str, untested| OmittedPlan {
            name: name.clone(),
            reason: reason.to_owned(),
            untested,
        };
        let plan = forms.plan(&PlanForm::new());
        if let Some(Inapplicable(reason)) =
            plan.as_ref().err().and_then(anyhow::Error::downcast_ref)
        {
            // A release from before a stage has none of that stage's situations.
            let is_reachable = template.since.is_none() && !store.has_rollout;
            let situations = SITUATIONS.iter().filter(|one| {
                is_reachable && template.situations.contains(&one.id) && one.applies_to(&store)
            });
            suite.inapplicable.push(omitted(
                reason,
                situations.map(|one| one.title.clone()).collect(),
            ));
            continue;
        }
        if let Some(reason) = missing_option(&name, template, options) {
            suite.inapplicable.push(omitted(reason, Vec::new()));
            continue;
        }
        let plan = plan.with_context(context)?;
        let question = template.question.clone();
        let kms = options.kms.as_ref().filter(|_| template.needs_kms);
        let no_server = kms.and_then(|kms| kms.host_limit.clone());
        if let Some(reason) = no_server {
            suite.omitted.push(omitted(&reason, vec![question]));
        } else {
            suite.plans.push(SuitePlan {
                name,
                question,
                plan,
                forms,
            });
        }
    }
    Ok(suite)
}

/// Returns the first template that applies, or else the one whose reason is most relevant to the store. The
/// alternatives start with the one for the rollout, and end with the most general one.
fn choose_template(
    alternatives: &[(String, String)],
    store: &StoreFacts,
    options: &SuiteOptions<'_>,
) -> anyhow::Result<PlanForms> {
    let mut fallback = None;
    for (_, text) in alternatives {
        let forms = PlanForms::new(toml::from_str(text)?, store, options);
        if !forms
            .plan(&PlanForm::new())
            .is_err_and(|error| error.is::<Inapplicable>())
        {
            return Ok(forms);
        }
        if fallback.is_none() || !store.has_rollout {
            fallback = Some(forms);
        }
    }
    fallback.context("the plan has no template")
}

/// Returns the reason why a template does not apply to the gate's builds or settings.
fn missing_option(
    name: &str,
    template: &Template,
    options: &SuiteOptions<'_>,
) -> Option<&'static str> {
    if is_upgrade(name) && !options.upgrade {
        Some("needs a previous release")
    } else if name == "rollback" && !options.rollback {
        Some("needs `rollback = true` in the gate file")
    } else if template.needs_kms
        && options
            .kms
            .as_ref()
            .is_none_or(|kms| is_upgrade(name) && !kms.is_in_previous)
    {
        Some("needs builds that use a KMS")
    } else {
        None
    }
}
