//! Derives the features of a plan. There is a label for each release, fault, workload and setting, and for each kind of
//! event that the plan causes. The expected outcomes of operator steps are features too, but there are too many of them
//! to track in pairs. A colon in the label marks them, and other features with many values.

use std::collections::BTreeSet;
use std::time::Duration;

use keyquake_nemesis::{PlannedFault, Trigger};
use keyquake_plan::Plan;
use keyquake_plan::generate::{FULL_SPEED, expected_events, expected_outcomes};
use keyquake_plan::version::split_build;
use keyquake_workloads::Load;

use crate::{FeatureKind as Kind, Features};

/// A plan is labeled as causing "some" or "many" events of a kind if the expected number of such events reaches these
/// thresholds.
const SOME: f64 = 0.5;
const MANY: f64 = 3.0;
/// The minimum duration of a long fault. Only such a fault can reveal an outage that ends when the fault is healed.
const LONG: Duration = Duration::from_secs(9);

/// Returns the features of a plan. Seeded bugs are not features, because a campaign must find them on its own.
pub fn features(plan: &Plan) -> Features {
    let cluster = &plan.cluster;
    let mut all = BTreeSet::new();
    let mut add = |kind: Kind, what: &str| {
        all.insert(format!("{} {what}", kind.prefix()));
    };
    let mut releases: BTreeSet<&str> = cluster
        .releases
        .values()
        .map(|name| split_build(name).0)
        .collect();
    if releases.len() < usize::from(cluster.nodes) {
        releases.insert(split_build(&cluster.release).0);
    }
    let releases: Vec<_> = releases.into_iter().collect();
    add(Kind::Release, &releases.join("+"));
    add(Kind::Encryption, &cluster.encryption.to_string());
    add(Kind::Runtime, &cluster.runtime.to_string());
    add(Kind::Nodes, &cluster.nodes.to_string());
    if let Some(kms) = cluster.kms {
        add(Kind::Kms, kms.as_str());
    }
    if let Some(variant) = &cluster.variant {
        add(Kind::Variant, variant);
    } else if !keyquake_systems::facts(cluster.system).variants.is_empty() {
        add(Kind::State, "with default settings");
    }
    if restarts_empty_store(plan) {
        add(Kind::State, "restarted while empty");
    }
    if cluster.groups > 1 {
        add(Kind::Groups, &cluster.groups.to_string());
        add(Kind::Leaders, &cluster.leaders.to_string());
    }
    let snapshots = cluster
        .snapshot_every
        .map_or("by default".to_owned(), |entries| entries.to_string());
    add(Kind::Snapshots, &snapshots);
    for workload in &plan.workloads {
        add(
            Kind::Workload,
            &format!("{} over {}", workload.name, workload.protocol),
        );
        add(Kind::Target, &workload.target.to_string());
        if workload.rate >= FULL_SPEED {
            add(Kind::State, "at full speed");
            add(Kind::State, &format!("at full speed: {}", workload.name));
        }
        if workload.large_values {
            add(Kind::Values, "large");
        }
        if workload.load != Load::Steady {
            add(Kind::Load, &format!("{:?}", workload.load).to_lowercase());
        }
    }
    for fault in &plan.faults {
        let kind = if fault.kind.step {
            Kind::Step
        } else {
            Kind::Fault
        };
        // If a step sends an admin call, use the call's name, which is more specific than the step's.
        let call = fault.details.get("call").and_then(|call| call.as_str());
        add(kind, call.unwrap_or(fault.kind.name));
        if let Some(when) = &fault.when {
            add(Kind::Trigger, &trigger(&when.trigger));
        }
        // The probe measures the outages during a fault.
        if fault.hold >= LONG && plan.probe {
            add(Kind::LongFault, fault.kind.name);
        }
        if fault.kind.needs_clocks || fault.kind.needs_links {
            for setting in fault.details.keys() {
                add(
                    Kind::FaultSetting,
                    &format!("{setting} of {}", fault.kind.name),
                );
            }
        }
        if plan.faults.iter().any(|step| spans(fault, step)) {
            add(Kind::StepsDuring, fault.kind.name);
        }
    }
    for [task, crash] in plan.faults.array_windows() {
        if let Some(Trigger::File { step, node: None }) =
            crash.when.as_ref().map(|when| &when.trigger)
        {
            // A crash of the only node tests recovery, and one in a cluster tests failover.
            let scope = if cluster.nodes == 1 {
                "alone"
            } else {
                "in a cluster"
            };
            add(
                Kind::Trigger,
                &format!(
                    "file: operation {} of {}, {scope}",
                    step.number,
                    task.title()
                ),
            );
        }
    }
    for (event, count) in expected_events(plan).counts() {
        if count >= MANY {
            add(Kind::Event, &format!("many {event}"));
        } else if count >= SOME {
            add(Kind::Event, event);
        }
    }
    all.extend(expected_outcomes(plan));
    all.into_iter().collect()
}

/// Returns the features that a run covered. `effective` has the indexes of the plan entries that took effect.
pub fn tried(plan: &Plan, effective: &BTreeSet<u32>) -> Features {
    let mut done = plan.clone();
    let mut entry = 0..;
    done.faults
        .retain(|_| entry.next().is_some_and(|entry| effective.contains(&entry)));
    let done = features(&done);
    let is_of_entry = |feature: &str| {
        let kinds = [
            Kind::Event,
            Kind::Fault,
            Kind::LongFault,
            Kind::FaultSetting,
            Kind::Step,
            Kind::StepsDuring,
            Kind::Trigger,
        ];
        Kind::split(feature).is_some_and(|(kind, _)| kinds.contains(&kind))
    };
    let all = features(plan);
    let tried = all
        .iter()
        .filter(|feature| !is_of_entry(feature) || done.contains(feature));
    tried.collect()
}

fn restarts_empty_store(plan: &Plan) -> bool {
    let first_write = plan.workloads.iter().map(|one| one.starts_at).min();
    let mut restarts = plan
        .faults
        .iter()
        .filter(|fault| fault.kind.terminates_nodes);
    !plan.probe && restarts.any(|fault| fault.when.is_none() && Some(fault.at) < first_write)
}

/// Checks whether `step` is an operator step that is planned to start while `fault` is active.
fn spans(fault: &PlannedFault, step: &PlannedFault) -> bool {
    let are_timed = fault.when.is_none() && step.when.is_none();
    are_timed && step.kind.step && (fault.at..fault.at + fault.hold).contains(&step.at)
}

fn trigger(trigger: &Trigger) -> String {
    match trigger {
        Trigger::During(call) => format!("during {call}"),
        Trigger::Sent(call) => format!("after {call}"),
        Trigger::Between { call, .. } => format!("between {call}"),
        Trigger::Applying(call) => format!("applying {call}"),
        Trigger::Operations(_) => "operations".to_owned(),
        Trigger::Log { .. } => "log".to_owned(),
        Trigger::File { .. } => "file".to_owned(),
        Trigger::Answer {
            question: probe, ..
        } => format!("answer {probe}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derives_features_from_a_plan() {
        let plan = "format = 1\nseed = 1\ntime = \"9s\"\n\
            faults = [\n\
              { at = \"1s\", for = \"1s\", fault = \"kill\", target = \"n1\" },\n\
              { at = \"3s\", fault = \"admin\", call = \"rotate-storage\" },\n\
              { when = { during = \"rotate-storage\" }, for = \"1s\", fault = \"pause\", target = \"n2\" },\n\
            ]\n\
            [cluster]\nsystem = \"reference\"\nnodes = 3\nencryption = \"raft\"\nreleases = { n1 = \"6e\" }\n\
            [[workloads]]\nname = \"register\"\n";
        let plan = Plan::parse(plan).unwrap();
        let expected = [
            "brings catch-ups",
            "brings elections",
            "brings restarts with keys",
            "brings steps in faults",
            "clients at each",
            "encryption raft",
            "fault kill",
            "fault pause",
            "nodes 3",
            "release 6e+6f",
            "rotate-storage: accepted, encryption raft",
            "runtime process",
            "snapshots by default",
            "step rotate-storage",
            "trigger during rotate-storage",
            "workload register over resp",
        ];
        assert_eq!(features(&plan), expected.into_iter().collect());
        let all = features(&plan);
        assert_eq!(tried(&plan, &[0, 1, 2].into()), all);
        let tried = tried(&plan, &[0, 1].into());
        let missing: Vec<&str> = all
            .iter()
            .filter(|feature| !tried.contains(feature))
            .collect();
        let expected = [
            "brings elections",
            "brings steps in faults",
            "fault pause",
            "trigger during rotate-storage",
        ];
        assert_eq!(missing, expected);
    }

    #[test]
    fn distinguishes_the_variations_of_a_fault() {
        let plan = r#"
            format = 1
            seed = 1
            time = "30s"
            faults = [
              { at = "1s", for = "9s", fault = "clock", target = "n1", offset = "3s" },
              { at = "11s", for = "3s", fault = "kill", target = "n2" },
              { at = "12s", fault = "admin", call = "rotate-storage" },
            ]
            cluster = { system = "reference", nodes = 3, encryption = "keys" }
            workloads = [{ name = "register" }]
        "#;
        let plan = Plan::parse(plan).unwrap();
        let (all, without_clock) = (features(&plan), tried(&plan, &[1, 2].into()));
        for feature in ["long clock", "setting offset of clock"] {
            assert!(all.contains(feature) && !without_clock.contains(feature));
        }
        assert!(all.contains("steps during kill"));
        assert!(!all.contains("long kill") && !all.contains("steps during clock"));
    }
}
