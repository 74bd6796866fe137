//! Tests of complete generated plans.

use keyquake_nemesis::Trigger;
use keyquake_systems::SystemName;
use keyquake_workloads::Load;

use super::kinds::*;
use super::*;
use crate::ClusterPlan;

fn plan_with(fault: &str, seed: u64, cluster: ClusterPlan) -> Plan {
    let options = PlanOptions {
        seed: Some(seed),
        faults: fault.split(',').map(str::to_owned).collect(),
        ..PlanOptions::new(cluster)
    };
    let host = HostCapabilities {
        network: None,
        power: true,
    };
    plan(&options, &Programs::default(), host).unwrap().plan
}

#[test]
fn values_are_smaller_if_faults_slow_down_disks_or_links() {
    let longest = |fault: &str| {
        let cluster = ClusterPlan::new(SystemName::Reference, 3);
        let plans = (0..16).map(|seed| plan_with(fault, seed, cluster.clone()));
        let large = plans
            .flat_map(|plan| plan.workloads)
            .filter(|one| one.large_values);
        large.map(|one| one.longest_value).max().unwrap()
    };
    assert!(longest("kill") > variety::LONGEST_SLOW);
    for fault in ["power-loss", "network-hold", "network-degraded"] {
        assert_eq!(longest(fault), variety::LONGEST_SLOW, "{fault}");
    }
}

#[test]
fn values_are_smaller_if_every_disk_copy_stores_them_again() {
    let cluster = ClusterPlan::new("vault".parse().unwrap(), 3);
    let longest = (0..16)
        .flat_map(|seed| plan_with("kill", seed, cluster.clone()).workloads)
        .filter(|one| one.large_values)
        .map(|one| one.longest_value);
    assert_eq!(longest.max(), Some(variety::LONGEST_COPIED));
}

fn etcd_trials(kind: &TrialKind, nodes: u16, faults: &str) -> Vec<Plan> {
    let host = HostCapabilities {
        network: None,
        power: true,
    };
    let trial = |seed| {
        let options = PlanOptions {
            seed: Some(seed),
            faults: faults.split(',').map(str::to_owned).collect(),
            ..PlanOptions::new(ClusterPlan::new("etcd".parse().unwrap(), nodes))
        };
        let plan =
            candidate_plan(kind, &options, &Programs::default(), host, &BTreeMap::new()).unwrap();
        plan.check().unwrap();
        plan
    };
    (0..30).map(trial).collect()
}

#[test]
fn late_crashes_follow_the_largest_values() {
    for plan in etcd_trials(&STANDALONE_KILLS, 1, "kill,restart") {
        let large = plan.workloads.iter().find(|one| one.large_values).unwrap();
        assert!(large.longest_value > variety::LONGEST_SLOW);
        assert!(plan.faults[0].at >= plan.time / 2);
    }
}

#[test]
fn follower_lags_under_full_load_with_all_workloads() {
    for plan in etcd_trials(&LAG, 3, "pause") {
        assert!(plan.workloads.iter().any(|one| one.rate >= 5_000.0));
        assert!(plan.workloads.iter().all(|one| !one.backoff));
        assert!(plan.workloads.iter().any(|one| one.slow_watcher));
    }
}

#[test]
fn load_does_not_rise_on_a_saturated_store() {
    for plan in etcd_trials(&LAG, 3, "pause") {
        assert!(plan.workloads.iter().all(|one| one.load != Load::Ramp));
    }
}

#[test]
fn task_trials_combine_each_task_with_each_fault() {
    for plan in etcd_trials(&TASKS, 3, "kill,full-disk,operator") {
        let pairs = plan
            .faults
            .chunks(2)
            .map(|pair| [pair[0].title(), pair[1].title()]);
        // The last of the six combinations does not always fit.
        assert!(BTreeSet::from_iter(pairs).len() >= 5, "{}", plan.seed);
    }
}

#[test]
fn default_disk_has_space_for_the_log_of_each_group() {
    let size = |system: &str, groups| {
        let cluster = ClusterPlan {
            groups,
            ..ClusterPlan::new(system.parse().unwrap(), 3)
        };
        let plan = plan_with("full-disk", 1, cluster);
        plan.cluster.disk.unwrap().to_string()
    };
    assert_eq!(size("elastickv", 1), "256MiB");
    assert_eq!(size("elastickv", 3), "512MiB");
    assert_eq!(size("reference", 3), "256MiB");
}

#[test]
fn list_allows_blanks_and_trailing_comma_but_not_empty() {
    let list = |text: &str| {
        let args: Vec<_> = text.split(',').map(str::to_owned).collect();
        super::list("--faults", &args)
    };
    assert_eq!(list("kill, pause ,").expect("two"), ["kill", "pause"]);
    for nothing in ["", " ", ",", " , "] {
        let error = list(nothing).expect_err("nothing").to_string();
        assert!(error.starts_with("--faults is empty"), "{error}");
    }
    assert!(super::list("--faults", &[]).expect("not given").is_empty());
}

#[test]
fn crash_point_trials_crash_each_task_while_clients_are_idle() {
    let mut points = BTreeSet::new();
    for plan in etcd_trials(&CRASH_POINTS, 3, "kill,power-loss,operator") {
        assert_eq!(
            Plan::parse(&plan.to_toml().unwrap()).unwrap().faults,
            plan.faults
        );
        assert!(!plan.probe && plan.workloads.iter().all(|one| one.load == Load::Pauses));
        for [task, crash] in plan.faults.as_chunks().0 {
            assert_eq!(task.at.as_secs() % 8, 5);
            assert_eq!(task.target, crash.target);
            let Trigger::File { step, node: None } = &crash.when.as_ref().unwrap().trigger else {
                panic!("{crash:?}");
            };
            points.insert((task.title(), step.number));
        }
    }
    assert!(points.len() > 20, "{points:?}");
}

#[test]
fn any_workload_runs_at_full_speed_with_frequent_tasks() {
    let mut names = BTreeSet::new();
    for plan in etcd_trials(&SATURATION, 3, "kill,operator") {
        let fast = plan.workloads.iter().filter(|one| one.rate >= FULL_SPEED);
        names.extend(fast.map(|one| one.name.name));
        assert!(plan.faults.iter().filter(|one| one.kind.step).count() >= 5);
    }
    assert!(names.len() > 5, "{names:?}");
}

#[test]
fn every_power_loss_imitates_a_real_file_system() {
    let cluster = ClusterPlan::new(SystemName::Reference, 3);
    let faults =
        (0..64).flat_map(|seed| plan_with("power-loss,operator", seed, cluster.clone()).faults);
    let losses = Vec::from_iter(faults.filter(|fault| fault.kind == &keyquake_nemesis::POWER_LOSS));
    assert!(losses.iter().any(|fault| fault.when.is_some()));
    assert!(
        losses
            .iter()
            .all(|fault| fault.details.contains_key("like"))
    );
}
