//! The files in `plans/`. Each is a plan without a store, with a few additional keys that state where it applies.
//!
//! A `release` is either `candidate` (the default) or `previous`. An entry that needs time to pass after an admin call
//! uses a `sent` trigger, because the gaps between `at` times vanish when a busy host delays the schedule.

use keyquake_systems::StoreFacts;
use serde::Deserialize;
use toml::Table;

macro_rules! source {
    ($name:literal) => {
        source!($name, $name)
    };
    ($name:literal, $file:literal) => {
        ($name, include_str!(concat!("plans/", $file, ".toml")))
    };
}

/// The name and text of each template, most valuable first. Templates that share a name apply to different stores.
pub(super) const SOURCES: &[(&str, &str)] = &[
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
    source!("power-loss"),
    source!("rotation"),
    source!("rotation-raft"),
    source!("kill"),
    source!("enable-encryption"),
    source!("cutover-under-load"),
    source!("startup-guards"),
    source!("startup-guards-no-sidecar"),
    source!("startup-guards-old-sidecar"),
    source!("startup-guards-cutover"),
    source!("startup-guards-learner"),
    source!("partition"),
    source!("partition", "partition-without-transfer"),
    source!("step-down"),
    source!("snapshot"),
    source!("snapshot-large"),
    source!("snapshot-encrypted"),
    source!("snapshot-power-loss"),
    source!("snapshot-interrupted"),
    source!("membership"),
    source!("membership-snapshot"),
    source!("failover"),
    source!("concurrency"),
    source!("concurrency-transactions"),
    source!("followers"),
    source!("invalid-requests"),
    source!("incomplete-flags"),
    source!("rotate-on-startup"),
    source!("kill-during-catch-up"),
    source!("kill-during-rotation"),
    source!("kill-during-cutover"),
    source!("large-values"),
    source!("large-entries"),
    source!("transactions"),
    source!("deletion"),
    source!("raft-groups"),
    source!("upgrade-kms"),
    source!("kms-startup"),
    source!("kms-outage"),
    source!("key-lifecycle"),
    source!("rotate-key"),
    source!("rotate-key-online"),
    source!("task"),
    source!("watch"),
];

/// The placeholder in a template that is repeated for each maintenance task.
const TASK: &str = "\"{task}\"";

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Template {
    pub question: String,
    /// Restricts the plan to stores with the encryption rollout, from this stage on.
    pub since: Option<String>,
    /// Restricts the plan to stores that a store file describes.
    #[serde(default)]
    pub store_file: bool,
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
    #[serde(default)]
    pub cluster: Table,
    pub workloads: Vec<Table>,
    #[serde(default)]
    pub faults: Vec<Table>,
}

/// Returns the name and text of each template, with one copy of the task template for each of the store's tasks.
pub(super) fn sources(store: &StoreFacts) -> Vec<(String, String)> {
    let mut sources = Vec::new();
    for &(name, text) in SOURCES {
        if !text.contains(TASK) {
            sources.push((name.to_owned(), text.to_owned()));
            continue;
        }
        for task in store.tasks() {
            let quoted = toml::Value::from(task.as_str()).to_string();
            sources.push((format!("{name}-{task}"), text.replace(TASK, &quoted)));
        }
    }
    sources
}
