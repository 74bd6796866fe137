//! Gates builds of the reference store behind launcher scripts.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use keyquake_test_support::{CommandOutput, Scene, binary, leftovers};
use serde_json::Value;

const OLD_BUGS: &str = "--bug kek-in-log --bug nonce-of-another";
const PLAINTEXT_VALUES: &str = "F-r2r9";

/// Gates a candidate that has the old bugs. It gets `upgrade_bugs` as additional arguments on a data directory that the
/// previous release has used.
fn gate(upgrade_bugs: &str) -> CommandOutput {
    let scene = Scene::new();
    let used = scene.file("used-directories", "");
    let old = format!("echo \"$dir\" >>'{used}'");
    let new = format!("grep -qxF \"$dir\" '{used}' && bugs='{upgrade_bugs}'");
    let builds = [new, old].map(|command| format!("{command}\nbugs=\"{OLD_BUGS} $bugs\""));
    run_gate(
        &scene,
        [&builds[0], &builds[1]],
        "[gate]\nsuite = ['upgrade']\nlimit = '15m'",
    )
}

/// Runs a gate file on a candidate and a previous release. Each first runs a shell command, which may set `bugs` or
/// `store`.
fn run_gate(scene: &Scene, [new, old]: [&str; 2], file: &str) -> CommandOutput {
    for (name, command) in [("old", old), ("new", new)] {
        let script = format!(
            "#!/bin/sh\n\
             for arg; do case $arg in --raftDataDir=*) dir=${{arg#*=}};; esac; done\n\
             store='{}'\n\
             {command}\n\
             exec \"$store\" \"$@\" $bugs\n",
            binary().display()
        );
        fs::set_permissions(scene.file(name, script), fs::Permissions::from_mode(0o755))
            .expect("a mode");
    }
    scene.file("gate.toml", format!("format = 1\n{file}\n"));
    let line = "gate gate.toml --binary ./new --previous-binary ./old --json";
    let output = scene.run(&Vec::from_iter(line.split(' ')));
    assert!(leftovers(scene.dir.path()).is_empty());
    output
}

fn findings<'a>(report: &'a Value, result: &str) -> Vec<&'a Value> {
    let all = report["compared"].as_array().expect("a list");
    all.iter().filter(|one| one["result"] == result).collect()
}

#[test]
fn a_build_with_only_old_bugs_passes() {
    let output = gate("");
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    let report = output.json();
    assert_eq!(report["plans"][0]["result"], "tested");
    let old = findings(&report, "pre-existing");
    assert!(old.len() >= 2, "{report:#}");
    assert!(
        old.iter()
            .all(|one| one["previous"]["shown"].as_u64() > Some(0))
    );
}

#[test]
fn a_bug_that_shows_only_in_an_upgrade_blocks() {
    let output = gate("--bug cleartext-values");
    assert_eq!(output.code, 1, "{}{}", output.stdout, output.stderr);
    let report = output.json();
    let regressions = findings(&report, "regression");
    assert!(
        regressions.iter().any(|one| one["id"] == PLAINTEXT_VALUES),
        "{report:#}"
    );
    let command = report["problems"][0]["reproduce"]
        .as_str()
        .expect("a command");
    assert!(command.contains("6f@previous="), "{command}");
}

#[test]
fn a_recorded_bug_passes_without_running_the_previous_release() {
    let scene = Scene::new();
    std::os::unix::fs::symlink(binary(), scene.dir.path().join("store")).expect("a link");
    scene.file(
        "plan.toml",
        "format = 1\nseed = 1\ntime = '2s'\nworkloads = [{ name = 'register' }]\n\
         cluster = { system = 'reference', nodes = 1, encryption = 'storage', bugs = ['kek-in-log'] }",
    );
    scene.file(
        "gate.toml",
        "format = 1\nbinary = ['store']\nplan = [{ file = 'plan.toml' }]",
    );
    let recorded = scene.run(&["gate", "gate.toml", "--record", "19s", "--parallel", "3"]);
    assert_eq!(recorded.code, 0, "{}{}", recorded.stdout, recorded.stderr);
    let output = scene.run(&["gate", "gate.toml", "--previous-binary", "store", "--json"]);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    assert!(!findings(&output.json(), "pre-existing").is_empty());
    assert!(
        !output.stderr.contains("on the previous release"),
        "{}",
        output.stderr
    );
    assert!(leftovers(scene.dir.path()).is_empty());
}

#[test]
fn a_single_panic_at_startup_blocks() {
    let scene = Scene::new();
    let plan = scene.file("plan.toml", "format = 1\nseed = 1\ntime = '1s'\ncluster = { system = 'reference', nodes = 1 }\nworkloads = [{ name = 'register' }]");
    let panics = format!("mkdir '{plan}.once' 2>&- && {{ echo 'panic: nil map' >&2; exit 2; }}");
    let output = run_gate(
        &scene,
        [&panics, ""],
        "plan = [{ file = 'plan.toml' }]\n[gate]\nlimit = '24s'",
    );
    assert_eq!(output.code, 3, "{}{}", output.stdout, output.stderr);
    assert_eq!(
        findings(&output.json(), "undecided")[0]["title"],
        "Node fails: panic: nil map"
    );
}

#[test]
fn a_previous_release_of_an_earlier_stage_stops_the_gate_with_advice() {
    let scene = Scene::new();
    let [new, old] = ["6f", "6d"].map(|stage| {
        let link = scene.dir.path().join(format!("keyquake-node-{stage}"));
        std::os::unix::fs::symlink(binary(), &link).expect("a link");
        format!("store='{}'", link.display())
    });
    let output = run_gate(
        &scene,
        [&new, &old],
        "system = 'elastickv'\n[gate]\nsuite = ['upgrade']",
    );
    assert_eq!(output.code, 2, "{}{}", output.stdout, output.stderr);
    assert!(
        output.stderr.contains("--previous-binary 6d="),
        "{}",
        output.stderr
    );
}

mod slow {
    use super::*;

    #[test]
    fn an_old_bug_is_a_blind_spot_and_a_new_one_is_a_regression() {
        let (bug, file) = (
            "bugs='--bug old-key-returns'",
            "[gate]\nsuite = ['rotation']\nlimit = '15m'",
        );
        let old = run_gate(&Scene::new(), [bug, bug], file);
        assert_eq!(old.code, 0, "{}{}", old.stdout, old.stderr);
        let old = old.json();
        assert_eq!(
            old["blind_spots"][0]["what"],
            "A late duplicate of a rotation request"
        );

        let new = run_gate(&Scene::new(), [bug, ""], file);
        assert_eq!(new.code, 1, "{}{}", new.stdout, new.stderr);
        let report = new.json();
        // The bug has two findings, and the gate stops as soon as one of them is a regression.
        let regression = findings(&report, "regression")[0];
        assert!(
            findings(&old, "pre-existing")
                .iter()
                .any(|one| one["id"] == regression["id"]),
            "{old:#} {report:#}"
        );
    }
}
