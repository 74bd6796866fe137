//! Selects the workloads of a template that the store supports, and fills in the suite's defaults.

use std::time::Duration;

use keyquake_invariants::Invariant;
use keyquake_systems::StoreFacts;
use keyquake_workloads::{
    APPEND, COMMANDS, Protocol, REGISTER, Target, WORKLOADS, WorkloadOptions,
};
use toml::{Table, Value};

use super::form::{PlanForm, select};
use super::template::Template;

/// The operations that a workload sends by default. A conclusive run needs 25 of them to succeed.
const OPERATIONS: f64 = 120.0;

/// Returns the workloads for a run of length `time`. The result is empty if the template does not apply.
pub(super) fn of(
    template: &Template,
    form: &PlanForm,
    store: &StoreFacts,
    time: Duration,
) -> anyhow::Result<Vec<WorkloadOptions>> {
    let mut workloads = Vec::new();
    let mut has_removed = false;
    for mut table in select(&template.workloads, form, store)?
        .into_iter()
        .flat_map(|table| expand(table, template))
    {
        let Some(strongest) = supported(table.clone(), store, time)? else {
            continue;
        };
        let steps = template.steps_of(form, Some(&strongest.label()));
        if steps.iter().any(|step| step.removes_workload) {
            has_removed = true;
            continue;
        }
        table.extend(steps.iter().flat_map(|step| step.workload.clone()));
        workloads.extend(supported(table, store, time)?);
    }
    // The fallback below would restore a removed workload, so a form that needs it is invalid.
    if has_removed && workloads.iter().all(|one| one.name.model.is_some()) {
        workloads.clear();
    }
    if has_removed || workloads.is_empty() && template.needs_workload {
        return Ok(workloads);
    }
    // `resp` selects the native protocol of a store file.
    let native = |name: &str| {
        let table = Table::from_iter([
            ("name".to_owned(), name.into()),
            ("protocol".to_owned(), Protocol::Resp.to_string().into()),
        ]);
        supported(table, store, time)
    };
    // The disk audit needs registers or lists to confirm that its scan finds the written values.
    if workloads.iter().all(|one| one.name.model.is_some()) {
        workloads.extend(native(REGISTER.name)?);
    }
    for workload in WORKLOADS {
        if workloads.is_empty() {
            workloads.extend(native(workload.name)?);
        }
    }
    Ok(workloads)
}

/// Replaces the workload `*` with each pair of a workload and a protocol that the template does not list.
fn expand(table: Table, template: &Template) -> Vec<Table> {
    if table.get("name").and_then(Value::as_str) != Some("*") {
        return vec![table];
    }
    let mut all = Vec::new();
    // The scripts don't run during faults.
    for workload in WORKLOADS.iter().filter(|one| one.name != COMMANDS.name) {
        for protocol in Protocol::ALL {
            let mut one = table.clone();
            one.insert("name".to_owned(), workload.name.into());
            one.insert("protocol".to_owned(), protocol.to_string().into());
            if workload.name == REGISTER.name {
                // With few keys, a stale value is soon overwritten and therefore recognizable.
                one.extend([
                    ("cas".to_owned(), true.into()),
                    ("keys".to_owned(), 3.into()),
                ]);
            }
            let is_same = |listed: &Table| {
                ["name", "protocol"]
                    .into_iter()
                    .all(|key| listed.get(key) == one.get(key))
            };
            if !template.workloads.iter().any(is_same) {
                all.push(one);
            }
        }
    }
    all
}

fn supported(
    mut table: Table,
    store: &StoreFacts,
    time: Duration,
) -> anyhow::Result<Option<WorkloadOptions>> {
    // A single client that waits for the leader's responses causes no races, so one trial of a plan is representative.
    let defaults: [(&str, Value); 4] = [
        ("clients", 1.into()),
        ("target", "leader".into()),
        ("op-timeout", "3s".into()),
        ("rate", (OPERATIONS / time.as_secs_f64()).ceil().into()),
    ];
    for (key, value) in defaults {
        table.entry(key).or_insert(value);
    }
    let mut options: WorkloadOptions = table.try_into()?;
    let capabilities = store.capabilities(options.protocol);
    options.cas &= capabilities.compare_and_set;
    if store.reads_late_at_followers {
        options.target = Target::Leader;
        options.readers = 0;
        options.relays = 0;
    }
    Ok(options
        .check_against(capabilities)
        .is_ok()
        .then_some(options))
}

/// Returns the invariants that check a workload's history.
pub(super) fn invariants(options: &WorkloadOptions) -> &'static [Invariant] {
    if options.name == &REGISTER {
        &[Invariant::Lin, Invariant::Dur]
    } else if options.name == &APPEND {
        &[Invariant::Sser, Invariant::Dur]
    } else {
        &[Invariant::Obj]
    }
}
