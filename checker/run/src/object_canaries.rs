//! Collects the canaries of the workloads that have their own history files.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use elle_rs::history::{Key, Kind, Value};
use keyquake_audit::{Canaries, Carrier, ClearAllowed};
use keyquake_plan::Plan;
use keyquake_record::{ObjectEntry, object_entries};
use keyquake_results::RunDir;
use keyquake_workloads::LISTING;

use crate::expectations::object_histories;

/// Why the scan cannot search for some values of a workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Unsearched {
    Integers,
    Members,
    Fixed,
    Unreadable,
}

/// Adds the values of all such workloads. `clear_allowed` receives the time of a request.
pub(crate) fn plant(
    canaries: &mut Canaries,
    dir: &RunDir,
    plan: &Plan,
    clear_allowed: impl Fn(u64) -> ClearAllowed,
) {
    let mut unsearched = BTreeMap::<Unsearched, BTreeSet<&str>>::new();
    for history in object_histories(dir, plan) {
        let carrier = if history.workload == LISTING.name {
            Carrier::ObjectBody
        } else {
            Carrier::Object
        };
        let reasons = read(&history.path, |key, value, time_ns| {
            canaries.plant_in(carrier, key, value, clear_allowed(time_ns))
        });
        // The check of the history reports the error.
        for reason in reasons.unwrap_or_else(|_| [Unsearched::Unreadable].into()) {
            unsearched
                .entry(reason)
                .or_default()
                .insert(history.workload);
        }
    }
    for (reason, workloads) in unsearched {
        let names = Vec::from_iter(workloads).join(" and ");
        canaries.unsearched.push(match reason {
            Unsearched::Integers => format!("the values of {names} (integers carry no canary)"),
            Unsearched::Members => format!("the set members of {names} (they count as keys)"),
            Unsearched::Fixed => format!("the fixed values of {names} (they carry no canary)"),
            Unsearched::Unreadable => format!("the values of {names} (the history is unreadable)"),
        });
    }
}

/// Calls `on_value` with each written value that has a canary, and the time of the first request that named it.
fn read(
    path: &Path,
    mut on_value: impl FnMut(Key, Value, u64),
) -> io::Result<BTreeSet<Unsearched>> {
    let (mut first_ns, mut written) = (BTreeMap::new(), BTreeSet::new());
    let (mut unsearched, mut sets) = (BTreeSet::new(), BTreeSet::new());
    for entry in object_entries(path)? {
        let entry = entry?;
        if entry.kind != Kind::Invoke || entry.node.is_none() {
            continue;
        }
        match (entry.function.as_str(), entry.command.as_deref()) {
            ("add-and-get" | "transfer", _) => _ = unsearched.insert(Unsearched::Integers),
            ("request", _) if entry.key.is_none() => _ = unsearched.insert(Unsearched::Fixed),
            (_, Some("SADD" | "ZADD")) => {
                unsearched.insert(Unsearched::Members);
                sets.extend(entry.key);
            }
            (function, _) => {
                for value in values(&entry) {
                    // A request that searches for an element sends its canary too, and a store may log that request.
                    first_ns.entry(value).or_insert(entry.time_ns);
                    if !matches!(function, "contains" | "remove") {
                        written.insert(value);
                    }
                }
            }
        }
    }
    for (key, value) in written.into_iter().filter(|(key, _)| !sets.contains(key)) {
        on_value(key, value, first_ns[&(key, value)]);
    }
    Ok(unsearched)
}

/// Returns the values that an invocation sends.
fn values(entry: &ObjectEntry) -> Vec<(Key, Value)> {
    let argument = entry.value();
    let value = match entry.function.as_str() {
        "txn" => {
            let steps = argument.as_array().into_iter().flatten();
            return Vec::from_iter(steps.filter_map(|step| step[1].as_u64().zip(step[2].as_u64())));
        }
        "send" => argument["message"].as_u64(),
        "request" => Some(0),
        _ => argument.as_u64(),
    };
    Vec::from_iter(entry.key.zip(value))
}
