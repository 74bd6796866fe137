//! Tests that the suite fits every store, covers what the manual promises, and matches the manual's table.

use std::collections::BTreeSet;

use keyquake_nemesis::FaultKind;
use keyquake_operator::{Release, Roll};
use keyquake_plan::Encryption;
use keyquake_workloads::{Protocol, WORKLOADS};

use super::template::SOURCES;
use super::*;

fn options(system: SystemName, available: &Available) -> SuiteOptions<'_> {
    SuiteOptions {
        system,
        release: None,
        runtime: RuntimeName::default(),
        upgrade: true,
        rollback: true,
        kms: None,
        seed: 7,
        available,
    }
}

fn suite_of(system: &str, change: impl FnOnce(&mut SuiteOptions<'_>)) -> Suite {
    let system = system.parse().unwrap();
    let available = Available::new(system, |_| None);
    let mut options = options(system, &available);
    change(&mut options);
    suite(&options).unwrap()
}

fn names(suite: &Suite) -> Vec<&str> {
    suite.plans.iter().map(|one| one.name.as_str()).collect()
}

#[test]
fn every_store_gets_plans_that_round_trip() {
    for system in SystemName::names() {
        for runtime in [RuntimeName::Process, RuntimeName::Docker] {
            let suite = suite_of(system, |options| options.runtime = runtime);
            assert_eq!(names(&suite)[0], "upgrade", "{system}");
            assert_eq!(BTreeSet::from_iter(names(&suite)).len(), suite.plans.len());
            for SuitePlan { name, plan, .. } in suite.plans {
                assert!(!plan.require.is_empty(), "{system} {name}");
                assert_eq!((plan.seed, plan.cluster.runtime), (7, runtime));
                assert!(runtime.is_process() || !plan.needs_power());
                let text = plan.to_toml().unwrap();
                assert_eq!(Plan::parse(&text).unwrap().to_toml().unwrap(), text);
            }
        }
    }
}

#[test]
fn upgrade_uses_only_what_the_stage_supports() {
    for stage in Release::ALL {
        let candidate = stage.as_str();
        let suite = suite_of("reference", |options| {
            options.release = Some(candidate);
        });
        let plan = &suite.plans[0].plan;
        assert_eq!(plan.cluster.release, format!("{stage}@previous"));
        let rolled = plan.faults.iter().filter_map(|one| Roll::of(one)?.release);
        assert_eq!(Vec::from_iter(rolled), [candidate; 3]);
        let has_keys = stage >= Release::FIRST_WITH_KEYS;
        assert_eq!(plan.cluster.encryption != Encryption::Off, has_keys);
        assert_eq!(plan.needs_keys(), has_keys);
    }
}

#[test]
fn only_upgrade_and_rollback_need_the_previous_build() {
    for system in SystemName::names() {
        let suite = suite_of(system, |options| {
            options.upgrade = false;
            options.rollback = false;
        });
        for SuitePlan { name, plan, .. } in suite.plans {
            assert!(!plan.to_toml().unwrap().contains("@previous"), "{name}");
        }
    }
}

#[test]
fn covers_every_workload_and_protocol() {
    let workloads: Vec<_> = SystemName::names()
        .into_iter()
        .flat_map(|system| suite_of(system, |_| {}).plans)
        .flat_map(|one| one.plan.workloads)
        .collect();
    for workload in WORKLOADS {
        assert!(
            workloads.iter().any(|one| one.name.name == workload.name),
            "{workload}"
        );
    }
    for protocol in Protocol::ALL {
        assert!(
            workloads.iter().any(|one| one.protocol == *protocol),
            "{protocol}"
        );
    }
}

#[test]
fn store_files_get_only_their_own_steps() {
    for (system, name, applies) in [
        ("etcd", "task-defragment", true),
        ("etcd", "membership", true),
        ("etcd", "watch", true),
        ("etcd", "rotate-key", false),
        ("etcd", "startup-guards", false),
        ("nats", "rotate-key", true),
        ("nats", "rotate-key-online", false),
        ("vault", "rotate-key-online", true),
        ("nats", "membership", false),
        ("redis-sentinel", "partition", false),
    ] {
        let suite = suite_of(system, |_| {});
        assert_eq!(names(&suite).contains(&name), applies, "{system} {name}");
        assert!(suite.omitted.is_empty(), "{system}");
    }
}

#[test]
fn reports_the_plans_that_the_host_cannot_run() {
    let system = "reference".parse().unwrap();
    let limit = |kind: &FaultKind| kind.needs_power.then(|| "no FUSE".to_owned());
    let suite = suite(&options(system, &Available::new(system, limit))).unwrap();
    assert!(suite.plans.iter().all(|one| !one.plan.needs_power()));
    assert_eq!(suite.omitted[0].name, "power-loss");
    assert_eq!(suite.omitted[0].reason, "no FUSE");
    assert!(suite.omitted.iter().any(|one| one.name == "step-down"));
}

#[test]
fn reports_a_missing_kms_server() {
    let suite = suite_of("reference", |options| {
        options.kms = Some(SuiteKms {
            kind: KmsKind::Vault,
            is_in_previous: false,
            host_limit: Some("no vault".to_owned()),
        });
    });
    let omitted = suite
        .omitted
        .iter()
        .map(|one| [&one.name[..], &one.reason[..]]);
    assert_eq!(
        Vec::from_iter(omitted),
        [["kms-startup", "no vault"], ["kms-outage", "no vault"]]
    );
}

#[test]
fn failover_outlasts_the_recovery_bound() {
    for system in ["reference", "nats"] {
        let suite = suite_of(system, |_| {});
        let failover = suite.plans.iter().find(|one| one.name == "failover");
        let plan = &failover.unwrap().plan;
        let bound = keyquake_systems::facts(plan.cluster.system).recovery_bound;
        assert!(plan.faults.last().unwrap().hold > bound, "{system}");
    }
}

fn page(name: &str) -> String {
    std::fs::read_to_string(format!("{}/../docs/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

#[test]
fn manual_lists_every_plan() {
    let mut table = "| Plan | Stores | Question |\n|---|---|---|\n".to_owned();
    for (name, text) in SOURCES {
        let template: Template = toml::from_str(text).unwrap();
        let stores = match &template.since {
            Some(stage) if template.needs_kms => format!("from {stage}, with a KMS"),
            Some(stage) => format!("from {stage}"),
            None if template.store_file => "store files".to_owned(),
            None => "all".to_owned(),
        };
        table += &format!("| `{name}` | {stores} | {} |\n", template.question);
    }
    table.push('\n');
    assert!(
        page("gate-suite.md").contains(&table),
        "replace the table in docs/gate-suite.md with:\n{table}"
    );
}

#[test]
fn manual_accounts_for_every_startup_guard() {
    let (rules, suite) = (page("encryption.md"), page("gate-suite.md"));
    let rows = rules.lines().filter(|line| line.starts_with("| `Err"));
    let guards = Vec::from_iter(rows.filter_map(|row| row.split('`').nth(1)));
    assert!(!guards.is_empty());
    for guard in guards {
        assert!(suite.contains(guard), "{guard}");
    }
}
