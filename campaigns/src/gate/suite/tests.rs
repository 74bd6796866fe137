//! Tests that the suite fits every store, and covers what the manual promises.

use std::collections::BTreeSet;

use keyquake_nemesis::{KILL, PAUSE, RESTART, Target, Trigger};
use keyquake_operator::{MemberChange, ROLL, Release, Roll};
use keyquake_plan::Encryption;
use keyquake_workloads::{Protocol, WORKLOADS};

use super::template::SOURCES;
use super::*;

fn options(system: SystemName) -> SuiteOptions<'static> {
    SuiteOptions {
        system,
        release: None,
        runtime: RuntimeName::default(),
        upgrade: true,
        rollback: true,
        kms: None,
        seed: 7,
    }
}

fn suite_of(system: &str, change: impl FnOnce(&mut SuiteOptions<'_>)) -> Suite {
    let system = system.parse().unwrap();
    let mut options = options(system);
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
        ("etcd", "snapshot", true),
        ("etcd", "kill-during-catch-up", true),
        ("etcd", "upgrade-membership", true),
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
        assert_eq!(
            suite
                .inapplicable
                .iter()
                .filter(|one| one.name == name)
                .count(),
            usize::from(!applies),
            "{system} {name}"
        );
        assert!(suite.omitted.is_empty(), "{system}");
    }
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
        assert!(plan.faults[0].hold > bound, "{system}");
    }
}

#[test]
fn templates_name_no_store_and_only_known_steps_and_situations() {
    for source in SOURCES {
        let (name, text) = (source.name, source.text());
        assert!(
            SystemName::names()
                .iter()
                .all(|store| !text.to_lowercase().contains(store)),
            "{name}"
        );
        let template: Template = toml::from_str(&text).unwrap();
        let entries = template.workloads.iter().chain(&template.faults);
        for step in entries
            .flat_map(|entry| [entry.get("unless"), entry.get("only")])
            .flatten()
        {
            assert!(
                template
                    .weaker
                    .iter()
                    .any(|one| step.as_str() == Some(&one.name)),
                "{name} {step}"
            );
        }
        for id in template
            .weaker
            .iter()
            .flat_map(|step| &step.situations)
            .chain(&template.situations)
        {
            assert!(SITUATIONS.iter().any(|one| one.id == *id), "{name} {id}");
        }
    }
}

#[test]
fn every_step_results_in_a_valid_plan() {
    for system in ["elastickv", "etcd", "nats", "vault"] {
        for SuitePlan {
            name,
            mut plan,
            forms,
            ..
        } in suite_of(system, |_| {}).plans
        {
            let mut form = PlanForm::new();
            let has_several = plan.workloads.len() > 1;
            for step in forms
                .steps()
                .iter()
                .filter(|step| has_several || !step.removes_workload)
            {
                let mut weakened = plan.workloads.iter().map(|workload| {
                    let mut form = form.clone();
                    form.insert(Weakening {
                        step: step.name.clone(),
                        workload: step.is_per_workload().then(|| workload.label()),
                    });
                    form
                });
                let effective = weakened.find(|form| forms.plan(form).unwrap() != plan);
                form = effective.unwrap_or(form);
                let weaker = forms.plan(&form).unwrap();
                assert!(
                    weaker != plan || system != "elastickv",
                    "{name} {}",
                    step.name
                );
                plan = weaker;
            }
        }
    }
}

#[test]
fn every_situation_is_aimed_at_or_a_blind_spot() {
    for system in ["reference", "elastickv", "etcd", "nats", "vault"] {
        let store = keyquake_systems::facts(system.parse().unwrap());
        let suite = suite_of(system, |options| {
            options.release = store.has_rollout.then_some("9");
            options.kms = Some(SuiteKms {
                kind: KmsKind::Vault,
                is_in_previous: true,
                host_limit: None,
            });
        });
        let aimed = Vec::from_iter(
            suite
                .plans
                .iter()
                .flat_map(|one| one.forms.situations(&PlanForm::new(), &one.plan, true)),
        );
        let blind = Vec::from_iter(suite.inapplicable.iter().flat_map(|one| &one.untested));
        for one in SITUATIONS.iter().filter(|one| one.applies_to(&store)) {
            assert!(
                aimed.contains(&one.id) != blind.contains(&&one.title),
                "{system} {}",
                one.id
            );
        }
        assert!(blind.is_empty() || ["nats", "vault"].contains(&system));
    }
}

#[test]
fn both_runtimes_get_the_same_plans() {
    for system in SystemName::names() {
        let plans = |runtime| {
            let plans = suite_of(system, |options| options.runtime = runtime).plans;
            Vec::from_iter(plans.into_iter().map(|SuitePlan { name, mut plan, .. }| {
                plan.cluster.runtime = RuntimeName::Process;
                (name, plan.to_toml().unwrap())
            }))
        };
        assert_eq!(plans(RuntimeName::Docker), plans(RuntimeName::Process));
    }
    let docker = suite_of("etcd", |options| options.runtime = RuntimeName::Docker);
    assert!(names(&docker).contains(&"power-loss"));
}

#[test]
fn the_simulation_has_the_shape_of_the_suite() {
    let plans = suite_of("elastickv", |options| options.rollback = false).plans;
    let races = plans.iter().filter(|one| one.forms.has_race()).count();
    assert_eq!((plans.len(), races), crate::gate::simulation::SUITE_SIZE);
}

fn form_of(steps: &[&str]) -> PlanForm {
    PlanForm::from_iter(steps.iter().map(|step| Weakening {
        step: (*step).to_owned(),
        workload: None,
    }))
}

fn plan_of(system: &str, name: &str) -> SuitePlan {
    let mut plans = suite_of(system, |_| {}).plans.into_iter();
    plans.find(|one| one.name == name).unwrap()
}

#[test]
fn every_plan_ends_with_a_restart_that_its_last_step_removes() {
    for system in SystemName::names() {
        for SuitePlan {
            name, plan, forms, ..
        } in suite_of(system, |_| {}).plans
        {
            let (strongest, without) = (PlanForm::new(), form_of(&[FINAL_RESTART]));
            let weaker = forms.plan(&without).unwrap();
            let (last, earlier) = plan.faults.split_last().unwrap();
            let entries = 0..plan.faults.len() as u32;
            let ending = |form| {
                Vec::from_iter((entries.clone()).filter(|one| forms.is_final_entry(form, *one)))
            };
            assert!(ending(&without).is_empty(), "{system} {name}");
            if weaker == plan {
                assert!(ending(&strongest).is_empty(), "{system} {name}");
                assert!(last.kind.terminates_nodes || Roll::of(last).is_some());
                assert!(last.target == Target::All || plan.all_nodes() == 1);
                continue;
            }
            assert_eq!(ending(&strongest), [entries.end - 1], "{system} {name}");
            assert_eq!(forms.steps().last().unwrap().name, FINAL_RESTART);
            assert!([&KILL, &RESTART].contains(&last.kind) && last.at == weaker.time);
            assert_eq!(
                (earlier, &plan.workloads),
                (&weaker.faults[..], &weaker.workloads)
            );
            // `Plan::check` ignores the wait for operations, but the restart would not wait for such an entry.
            for entry in earlier {
                if let Some(when) = &entry.when
                    && matches!(when.trigger, Trigger::Operations(_))
                {
                    assert!(when.within.unwrap() + entry.hold <= last.at, "{name}");
                }
            }
        }
    }
}

#[test]
fn the_ending_depends_on_how_a_form_leaves_the_cluster() {
    let two = Some(Target::Nodes(vec![0, 1]));
    for (name, steps, target) in [
        ("rotation", &[][..], None),
        ("restart-empty", &[], Some(Target::All)),
        ("requests-crash", &[], None),
        ("requests-crash", &["one-crash"], Some(Target::All)),
        ("startup-guards-old-sidecar", &[], two.clone()),
        ("startup-guards-cutover", &[], Some(Target::All)),
        ("startup-guards-cutover", &["stays-down"], two),
    ] {
        let (forms, form) = (plan_of("elastickv", name).forms, form_of(steps));
        let mut faults = forms.plan(&form).unwrap().faults;
        let last = faults.pop().unwrap();
        let is_final = forms.is_final_entry(&form, faults.len() as u32);
        assert_eq!(is_final.then_some(last.target), target, "{name} {steps:?}");
        let has_step = forms.steps().iter().any(|one| one.name == FINAL_RESTART);
        assert_eq!(has_step, name != "rotation", "{name}");
    }
}

#[test]
fn a_plan_that_only_uses_encryption_is_not_about_it() {
    for (system, name, expected) in [
        ("elastickv", "rotation", true),
        ("elastickv", "startup-guards", true),
        ("elastickv", "restart-empty", true),
        ("nats", "rotate-key", true),
        ("nats", "kill-during-rotation", true),
        ("vault", "snapshot-encrypted", true),
        ("elastickv", "snapshot", false),
        ("elastickv", "upgrade", false),
    ] {
        let forms = plan_of(system, name).forms;
        assert_eq!(forms.is_about_encryption(), expected, "{system} {name}");
    }
}

#[test]
fn only_a_store_with_rollout_rules_starts_on_the_wrong_data() {
    for (system, has_rules) in [("elastickv", true), ("etcd", false)] {
        let suite = suite_of(system, |_| {});
        for name in ["wiped-member", "cloned-member"] {
            assert_eq!(names(&suite).contains(&name), has_rules, "{system} {name}");
        }
        let faults = plan_of(system, "removed-leader").plan.faults;
        assert_eq!(faults.iter().any(|one| one.kind == &ROLL), has_rules);
    }
}

#[test]
fn clients_wait_for_the_retries_after_a_killed_and_a_paused_leader() {
    for system in ["elastickv", "etcd", "nats"] {
        let plan = plan_of(system, "requests-leader-change").plan;
        for kind in [&KILL, &PAUSE] {
            let mut of_leader = plan
                .faults
                .iter()
                .filter(|one| one.target == Target::Leader);
            let hold = of_leader.find(|one| one.kind == kind).unwrap().hold;
            let waits = plan.workloads.iter().all(|one| one.op_timeout > 2 * hold);
            assert!(waits, "{system} {kind}");
        }
    }
}

fn page(name: &str) -> String {
    std::fs::read_to_string(format!("{}/../docs/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

#[test]
fn manual_accounts_for_every_startup_guard() {
    let (rules, suite) = (page("encryption.md"), page("gates.md"));
    let rows = rules.lines().filter(|line| line.starts_with("| `Err"));
    let guards = Vec::from_iter(rows.filter_map(|row| row.split('`').nth(1)));
    assert!(!guards.is_empty());
    for guard in guards {
        assert!(suite.contains(guard), "{guard}");
    }
}

#[test]
fn membership_plan_without_a_supported_change_does_not_apply() {
    let system = "etcd".parse().unwrap();
    let mut store = keyquake_systems::facts(system);
    store.maintenance.as_mut().unwrap().member_changes = [MemberChange::AddVoter].into();
    let template = toml::from_str(include_str!("plans/membership.toml")).unwrap();
    let forms = PlanForms::new(template, &store, &options(system));
    assert!(
        forms
            .plan(&PlanForm::new())
            .unwrap_err()
            .is::<Inapplicable>()
    );
}
