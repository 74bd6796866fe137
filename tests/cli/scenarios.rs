//! The plans of the built-in scenarios, and the errors that are reported before a cluster starts.

use std::collections::BTreeSet;
use std::time::Duration;

use keyquake::Plan;
use keyquake_operator::{SCENARIOS, Scenario};
use keyquake_test_support::{Scene, binary, root, run_dirs};

fn printed(scene: &Scene, args: &[&str]) -> String {
    let output = scene.run(&[&["plan", "--scenario"], args].concat());
    assert_eq!(output.code, 0);
    output.stdout
}

fn plan(args: &[&str]) -> Plan {
    Plan::parse(&printed(&Scene::new(), args)).expect("the printed plan can be parsed")
}

/// Asserts that a command fails with exit code 2 without creating a run, and that its error contains all `texts`.
fn assert_rejected(scene: &Scene, args: &[&str], texts: &[&str]) {
    let output = scene.run(args);
    assert_eq!(output.code, 2, "{args:?}");
    for text in texts {
        assert!(output.stderr.contains(text), "{text}: {}", output.stderr);
    }
    assert!(run_dirs(&scene.dir.path().join("runs")).is_empty());
}

fn titles(plan: &Plan) -> Vec<String> {
    plan.faults.iter().map(|step| step.title()).collect()
}

#[test]
fn rollout_is_the_upgrade_to_6b_then_both_cutovers_then_rotation() {
    let upgrade = titles(&plan(&["6a-to-6b"]));
    assert_eq!(
        upgrade,
        [
            "roll to 6b, encryption on",
            "roll to 6b, encryption on",
            "roll flag off",
            "roll flag on",
            "transfer",
            "admin bootstrap",
            "roll to 6b, encryption on",
            "transfer",
            "admin rotate-storage",
            "kill",
            "transfer",
            "admin rotate-storage",
            "kill",
        ]
    );
    let mut rest = titles(&plan(&["rollout"]));
    assert_eq!(Vec::from_iter(rest.drain(..upgrade.len())), upgrade);
    // The seed selects which key is rotated first.
    let any_key = |titles: Vec<String>| -> Vec<String> {
        for call in ["admin rotate-storage", "admin rotate-raft"] {
            assert_eq!(titles.iter().filter(|title| *title == call).count(), 2);
        }
        let generic = |title: &String| title.replace("-storage", "").replace("-raft", "");
        titles.iter().map(generic).collect()
    };
    let rotation = any_key(titles(&plan(&["rotation"])));
    assert_eq!(
        any_key(rest.split_off(rest.len() - rotation.len())),
        rotation
    );
    rest.dedup();
    assert_eq!(
        rest,
        [
            "roll to 6c",
            "roll to 6d",
            "admin enable-storage-envelope",
            "roll to 6e",
            "admin enable-raft-envelope",
            "roll to 6f",
        ]
    );
}

#[test]
fn the_same_seed_prints_the_same_plan() {
    let scene = Scene::new();
    let with_seed = |seed| printed(&scene, &["rollout", "--seed", seed]);
    assert_eq!(with_seed("7"), with_seed("7"));
    assert_ne!(with_seed("7"), with_seed("8"));
}

#[test]
fn every_seed_gives_a_valid_plan_that_runs_on_any_host() {
    for scenario in &SCENARIOS {
        let mut plan = plan(&[scenario.name]);
        let (mut first_targets, mut first_times) = (BTreeSet::new(), BTreeSet::new());
        for seed in (0..200).chain([u64::MAX]) {
            plan.faults = scenario.schedule(seed, plan.time, false);
            plan.check()
                .unwrap_or_else(|error| panic!("seed {seed}: {error:#}"));
            assert_eq!(Plan::parse(&plan.to_toml().unwrap()).unwrap(), plan);
            assert!(!plan.needs_links() && !plan.needs_groups() && !plan.mounts_disks());
            let first_roll = plan.faults.iter().find(|step| step.kind.name == "roll");
            first_targets.insert(first_roll.unwrap().target.named());
            first_times.insert(plan.faults[0].at);
        }
        assert_eq!(first_targets.len(), usize::from(Scenario::NODES));
        assert!(first_times.len() > 5, "{first_times:?}");
    }
}

#[test]
fn options_change_the_plan_but_not_the_schedule() {
    let default = plan(&["rollout", "--seed", "1"]);
    for (option, value, line) in [
        ("--bug", "stale-read", r#"bugs = ["stale-read"]"#),
        ("--runtime", "docker", r#"runtime = "docker""#),
        ("--system", "elastickv", r#"system = "elastickv""#),
        ("--network", "loopback", r#"network = "loopback""#),
    ] {
        let text = printed(&Scene::new(), &["rollout", "--seed", "1", option, value]);
        assert!(text.contains(line), "{line}");
        assert_eq!(Plan::parse(&text).unwrap().faults, default.faults);
    }
}

#[test]
fn a_longer_time_spreads_the_steps() {
    let default = plan(&["rollout", "--seed", "1"]);
    let longer = plan(&["rollout", "--seed", "1", "--time", "3m"]);
    assert_eq!(longer.time, Duration::from_secs(180));
    assert_eq!(titles(&longer), titles(&default));
    assert!(longer.faults.last().unwrap().at > default.time * 2);
}

#[test]
fn unknown_names_and_unsuitable_options_are_rejected() {
    let scene = Scene::new();
    for command in ["run", "plan"] {
        let unknown = [command, "--scenario", "rolout"];
        assert_rejected(&scene, &unknown, &["6a-to-6b", "rollout"]);
        for (option, value, text) in [
            ("--nodes", "5", "cannot be used with"),
            ("--faults", "kill", "cannot be used with"),
            ("--release", "6f", "cannot be used with"),
            ("--encryption", "raft", "cannot be used with"),
            ("--time", "5s", "needs a run time of at least 1m"),
            ("--system", "etcd", "which etcd does not have"),
            ("--bug", "stale-red", "did you mean `stale-read`?"),
        ] {
            let args = [command, "--scenario", "rollout", option, value];
            assert_rejected(&scene, &args, &[text]);
        }
    }
    let both = ["run", "--scenario", "rollout", "--plan", "plan.toml"];
    assert_rejected(&scene, &both, &["cannot be used with"]);
}

#[test]
fn all_missing_releases_are_reported_together() {
    let scene = Scene::new();
    let old = format!("6a={}", binary().display());
    for runtime in ["process", "docker"] {
        let options = ["--system", "elastickv", "--runtime", runtime];
        for (scenario, missing) in [
            ("6a-to-6b", "release 6b; add --binary 6b=PATH"),
            ("rollout", "release 6b, 6c, 6d, 6e or 6f;"),
        ] {
            let run = ["run", "--scenario", scenario, "--binary", &old];
            assert_rejected(&scene, &[&run[..], &options].concat(), &[missing]);
        }
    }
}

#[test]
fn system_overrides_a_plan() {
    let path = root().join("docs/plans/roll-6a-to-6b.toml");
    let plan = path.to_str().expect("a UTF-8 path");
    let args = ["run", "--plan", plan, "--system", "elastickv"];
    let error = "no build of elastickv was given for release 6a or 6b";
    assert_rejected(&Scene::new(), &args, &[error]);
}

#[test]
fn repository_defaults_apply_to_a_scenario_but_do_not_override_a_plan() {
    let scene = Scene::new();
    let reference = scene.file("plan.toml", printed(&scene, &["6a-to-6b"]));
    std::fs::create_dir(scene.dir.path().join(".config")).unwrap();
    let defaults = "system = \"elastickv\"\nbinary = [\"build/elastickv\"]\n";
    scene.file(".config/keyquake.toml", defaults);

    assert!(printed(&scene, &["6a-to-6b"]).contains(r#"system = "elastickv""#));
    let overridden = printed(&scene, &["6a-to-6b", "--system", "reference"]);
    assert!(overridden.contains(r#"system = "reference""#));
    // The default binary may be used for one of the two releases, but not for both.
    let run = ["run", "--scenario", "6a-to-6b"];
    assert_rejected(&scene, &run, &["release 6a or 6b"]);
    let run = ["run", "--plan", &reference, "--binary", "6a=old"];
    assert_rejected(&scene, &run, &["--binary requires --system"]);
}
