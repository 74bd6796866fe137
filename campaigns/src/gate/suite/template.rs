//! The files in `plans/`. Each is a plan without a store, with a few additional keys that state where it applies.
//!
//! A template describes a test of a correct store. Its `[[weaker]]` steps declare what may be omitted if a store has an
//! old bug.
//!
//! - A `release` is either `candidate` (the default) or `previous`.
//! - The workload `*` expands to each workload over each protocol that the store supports, except those that are listed.
//! - A workload or fault with `unless = "STEP"` is removed by that step, and one with `only = "STEP"` is added by it. One
//!   with `needs` is removed if the store does not meet that requirement.

use keyquake_nemesis::Target;
use keyquake_systems::StoreFacts;
use serde::Deserialize;
use toml::{Table, Value};

use super::requirement::StoreRequirement;

pub(super) struct TemplateSource {
    pub name: &'static str,
    text: &'static str,
    /// The value of each `{parameter}` in the text.
    parameters: &'static [(&'static str, &'static str)],
}

macro_rules! source {
    ($name:literal) => {
        source!($name, $name)
    };
    ($name:literal, $file:literal $(, $key:ident = $value:literal)*) => {
        TemplateSource {
            name: $name,
            text: include_str!(concat!("plans/", $file, ".toml")),
            parameters: &[$((stringify!($key), $value)),*],
        }
    };
}

/// The templates, most valuable first. Those that share a name are adjacent, and a store gets the first that applies.
pub(super) const SOURCES: &[TemplateSource] = &[
    source!("upgrade"),
    source!("upgrade", "upgrade-without-transfer"),
    source!("upgrade-data-types"),
    source!("upgrade-snapshot"),
    source!("upgrade-encryption"),
    source!("upgrade-membership"),
    source!("rollback"),
    source!("data-types"),
    source!("commands"),
    source!("upgrade-commands"),
    source!("protocols"),
    source!("requests-leader-change"),
    source!("requests-isolated-leader"),
    source!("requests-crash"),
    source!("power-loss"),
    source!("torn-write"),
    source!("rotation"),
    source!("rotation-raft"),
    source!("kill"),
    source!("restart-empty"),
    source!("enable-encryption"),
    source!("enable-encryption", "first-key"),
    source!("cutover-under-load"),
    source!("startup-guards"),
    source!("startup-guards-no-sidecar"),
    source!("startup-guards-old-sidecar"),
    source!("startup-guards-cutover"),
    source!("startup-guards-learner"),
    source!("partition"),
    source!("partition", "partition-without-transfer"),
    source!("step-down"),
    source!("connection-resets"),
    source!("snapshot"),
    source!("snapshot-large"),
    source!("snapshot-encrypted"),
    source!("snapshot-encrypted", "snapshot-online-rotation"),
    source!("snapshot-power-loss"),
    source!("snapshot-interrupted"),
    source!("snapshot-missed-members"),
    source!("membership"),
    source!("membership-snapshot"),
    source!("removed-leader"),
    source!("wiped-member"),
    source!("cloned-member"),
    source!("failover"),
    source!("concurrency"),
    source!("concurrency-transactions"),
    source!("concurrency-requests"),
    source!("concurrency-failover"),
    source!("followers"),
    source!("invalid-requests"),
    source!("incomplete-flags"),
    source!("rotate-on-startup"),
    source!("kill-during-catch-up"),
    source!(
        "kill-during-rotation",
        "crash-during-rotation",
        fault = "kill"
    ),
    source!(
        "kill-during-rotation",
        "crash-during-online-rotation",
        fault = "kill"
    ),
    source!(
        "kill-during-rotation",
        "crash-during-rolling-rotation",
        fault = "kill"
    ),
    source!(
        "power-loss-during-rotation",
        "crash-during-rotation",
        fault = "power-loss"
    ),
    source!(
        "power-loss-during-rotation",
        "crash-during-online-rotation",
        fault = "power-loss"
    ),
    source!(
        "power-loss-during-rotation",
        "crash-during-rolling-rotation",
        fault = "power-loss"
    ),
    source!("kill-during-cutover"),
    source!(
        "leader-kill-during-cutover",
        "crash-during-cutover",
        fault = "kill",
        role = "leader"
    ),
    source!(
        "power-loss-during-cutover",
        "crash-during-cutover",
        fault = "power-loss",
        role = "follower"
    ),
    source!(
        "leader-power-loss-during-cutover",
        "crash-during-cutover",
        fault = "power-loss",
        role = "leader"
    ),
    source!("large-values"),
    source!("large-entries"),
    source!("transactions"),
    source!("deletion"),
    source!("raft-groups"),
    source!("raft-groups-crash"),
    source!("upgrade-kms"),
    source!("kms-startup"),
    source!("kms-outage"),
    source!("key-lifecycle"),
    source!("rotate-key"),
    source!("rotate-key-online"),
    source!("wrong-key"),
    source!("no-key"),
    source!("drop-old-key"),
    source!("crash-in-first-start"),
    source!("crash-in-start"),
    source!("crash-in-reencryption"),
    source!("task"),
    source!("full-disk-task"),
    source!("watch"),
];

/// The placeholder in a template that is repeated for each maintenance task.
const TASK: &str = "\"{task}\"";

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Template {
    pub question: String,
    /// Restricts the plan to stores with the encryption rollout, from this stage on.
    pub since: Option<String>,
    #[serde(default)]
    pub needs: Vec<StoreRequirement>,
    /// Restricts the plan to stores that support one of its workloads. Other plans fall back to any workload.
    #[serde(default)]
    pub needs_workload: bool,
    /// Restricts the plan to builds that support a KMS, and keeps the KEK there.
    #[serde(default)]
    pub needs_kms: bool,
    /// Whether to extend the last fault and the run by the store's recovery bound.
    #[serde(default)]
    pub adds_recovery_bound: bool,
    /// Whether the outcome depends on a race between requests or with a fault. Only such plans are repeated by default.
    #[serde(default)]
    pub has_race: bool,
    pub time: String,
    pub probe: Option<bool>,
    /// The required invariants, in addition to those that check the workloads.
    #[serde(default)]
    pub require: Vec<String>,
    /// The IDs of the situations that the plan must reach, as far as they apply.
    #[serde(default)]
    pub situations: Vec<String>,
    #[serde(default)]
    pub cluster: Table,
    pub workloads: Vec<Table>,
    #[serde(default)]
    pub faults: Vec<Table>,
    /// The nodes of the [final restart](super::ending), if the plan leaves a member unable to start.
    pub final_restart: Option<Target>,
    #[serde(default)]
    pub weaker: Vec<WeakerStep>,
}

/// One way to weaken a plan. A step that changes workloads can be applied to each of them separately.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct WeakerStep {
    pub name: String,
    /// What the plan no longer tests.
    pub omits: String,
    /// The situations that the plan may no longer reach.
    #[serde(default)]
    pub(super) situations: Vec<String>,
    #[serde(default)]
    pub(super) cluster: Table,
    #[serde(default)]
    pub(super) workload: Table,
    #[serde(default)]
    pub removes_workload: bool,
    /// Overrides the template's `final-restart`.
    pub(super) final_restart: Option<Target>,
}

impl WeakerStep {
    pub fn is_per_workload(&self) -> bool {
        self.removes_workload || !self.workload.is_empty()
    }

    pub fn lowers_encryption(&self) -> bool {
        self.cluster.contains_key("encryption")
    }
}

impl TemplateSource {
    pub fn text(&self) -> String {
        self.parameters
            .iter()
            .fold(self.text.to_owned(), |text, (key, value)| {
                text.replace(&format!("{{{key}}}"), value)
            })
    }
}

/// Returns the name and text of each template, with the store's file names, and a copy for each of its tasks.
pub(super) fn sources(store: &StoreFacts) -> Vec<(String, String)> {
    let quoted = |text: &str| Value::from(text).to_string();
    let files = [
        ("\"{log-file}\"", &store.raft_log.file),
        (
            "\"{incoming-snapshot-file}\"",
            &store.raft_log.incoming_snapshot_file,
        ),
        ("\"{key-file}\"", &store.key_file),
    ];
    let mut sources = Vec::new();
    for source in SOURCES {
        let text = files
            .iter()
            .fold(source.text(), |text, (placeholder, file)| {
                text.replace(placeholder, &quoted(file.as_deref().unwrap_or_default()))
            });
        if !text.contains(TASK) || store.tasks().is_empty() {
            sources.push((source.name.to_owned(), text));
            continue;
        }
        for task in store.tasks() {
            sources.push((
                format!("{}-{task}", source.name),
                text.replace(TASK, &quoted(task)),
            ));
        }
    }
    sources
}
