//! The built-in scenarios on the reference store.

use std::collections::BTreeSet;

use elle_rs::history::{Action, Event, FaultStep, Kind, Step};
use keyquake_record::{KillPoint, RecordedRun};
use keyquake_test_support::{CommandOutput, Scene, leftovers, plans, verdict_of};

/// Asserts that standard error contains all `texts` in this order.
fn assert_steps(output: &CommandOutput, texts: &[&str]) {
    let mut rest = output.stderr.as_str();
    for text in texts {
        let (_, after) = rest
            .split_once(text)
            .unwrap_or_else(|| panic!("`{text}` is missing or out of order"));
        rest = after;
    }
}

fn recorded(scene: &Scene) -> RecordedRun {
    RecordedRun::read(&scene.run_dir().join("history.kqh")).unwrap()
}

/// Returns the times of the acknowledged appends whose elements the final reads returned.
fn times_of_appends_read_back(run: &RecordedRun) -> Vec<u64> {
    let (mut appends, mut read) = (Vec::new(), BTreeSet::new());
    for event in &run.events {
        let Event::Op(op) = event else { continue };
        let (Kind::Ok, Action::Txn { steps }) = (op.kind, &op.action) else {
            continue;
        };
        for step in steps {
            match step {
                Step::Append { key, value } => appends.push((op.time_ns, (*key, *value))),
                Step::Read { key, list } if Some(op.time_ns) > run.timeline.final_ns => {
                    read.extend(list.iter().flatten().map(|value| (*key, *value)));
                }
                Step::Read { .. } => {}
            }
        }
    }
    appends.retain(|(_, element)| read.contains(element));
    appends.into_iter().map(|(time, _)| time).collect()
}

/// Asserts that the steps of `rotation`, with which `rollout` ends, did what the manual specifies.
fn assert_rotated_over_data(run: &RecordedRun) {
    let faults = Vec::from_iter(run.timeline.faults.values());
    assert!(faults.iter().all(|fault| fault.is_proven()));
    let mut rotations = faults.clone();
    rotations.retain(|fault| fault.facts.rotation.is_some());
    let rotations = &rotations[rotations.len() - 4..];
    for (step, kills_leader) in rotations.iter().zip([true, false]) {
        let kills = &step.facts.rotation.as_ref().unwrap().kills;
        assert_eq!(kills.len(), 1, "{step:?}");
        assert_eq!(step.nodes == [kills[0].node], kills_leader);
        assert_eq!(kills[0].landed, KillPoint::BeforeSidecarWrite);
        let crashes = &step.facts.key_change.as_ref().unwrap().crashes;
        assert_eq!(crashes[0].was_leader, step.nodes == [kills[0].node]);
    }

    // Data from before, between and after the rotations, and from after the last restart. A schedule that runs late
    // leaves no time between its steps, so the first three periods each span a restart.
    let fault = |position: u32| &run.timeline.faults[&position];
    // The three upgrades to 6F and a leadership transfer follow the cutover.
    let raft_cutover = fault(rotations[0].position - 5);
    // This kill landed after the commit, so both new keys are active.
    let follower_kill = fault(rotations[1].position + 1);
    let periods = [
        raft_cutover.end_ns().unwrap()..rotations[0].start_ns(),
        follower_kill.time_of(FaultStep::Effective).unwrap()..rotations[2].start_ns(),
        rotations[3].end_ns().unwrap()..faults[faults.len() - 3].start_ns(),
        faults[faults.len() - 1].end_ns().unwrap()..u64::MAX,
    ];
    let times = times_of_appends_read_back(run);
    for period in periods {
        let count = times.iter().filter(|time| period.contains(time)).count();
        println!("{count} appends in {period:?} were read back");
        assert!(count > 0, "no append in {period:?} was read back");
    }
}

fn assert_valid_rollout(runtime: &str) {
    let scene = Scene::new();
    let args = [
        "run",
        "--scenario",
        "rollout",
        "--json",
        "--runtime",
        runtime,
    ];
    let output = scene.conclusive(&args);
    assert_eq!(output.code, 0);
    let result = output.json();
    for id in ["LIN", "ROL-HALT", "ENC-PLAIN", "ENC-NONCE", "ENC-BOUNDARY"] {
        assert_eq!(verdict_of(&result, id), "valid", "{id}");
    }
    assert_steps(
        &output,
        &[
            "6B → 6C",
            "6C → 6D",
            "cutover to encrypted storage",
            "6D → 6E",
            "cutover to an encrypted Raft log",
            "6E → 6F",
            "killed leader n",
            "between the commit and its sidecar write",
            "killed follower n",
            "compacted their logs",
        ],
    );
    assert_rotated_over_data(&recorded(&scene));
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
}

#[test]
fn the_upgrade_to_6b_is_valid_on_loopback_and_shows_each_step() {
    let args = ["run", "--scenario", "6a-to-6b", "--network", "loopback"];
    let scene = Scene::new();
    let output = scene.conclusive_with(|| {
        let mut command = scene.keyquake(&args);
        // Force the summary format that is used on terminals.
        command.env("CLICOLOR_FORCE", "1").env_remove("NO_COLOR");
        command
    });
    assert_eq!(output.code, 0);
    assert_steps(
        &output,
        &[
            "6A → 6B",
            "6A → 6B",
            "encryption flag off",
            "encryption flag on",
            "key bootstrap",
            "on 6A halted with ErrKEKNotConfigured (as expected)",
            "6A → 6B",
            "killed leader n",
            "while it was applying the storage key rotation",
            "restarted",
            "killed follower n",
            "ms into the storage key rotation",
            "restarted",
        ],
    );
    for check in ["linearizability", "✓ Rollout", "✓ Encryption"] {
        assert!(output.stdout.contains(check), "{check}");
    }
}

#[test]
fn the_rollout_is_valid_and_checks_the_disks() {
    assert_valid_rollout("process");
}

#[test]
fn the_rotation_finds_a_bug_that_needs_a_kill_before_the_sidecar_write() {
    let args = [
        "run",
        "--scenario",
        "rotation",
        "--bug",
        "state-before-sidecar",
        "--json",
    ];
    let output = Scene::new().conclusive(&args);
    assert_eq!(verdict_of(&output.json(), "ROL-RESTART"), "violated");
}

#[test]
fn a_rotation_that_changes_no_key_is_not_proven() {
    // n1 is alone when it receives the request, and the other nodes elect a leader before it returns.
    let faults = r#"
        { at = "1s", fault = "transfer", target = "n1" },
        { at = "2s", for = "1s", fault = "kill", target = ["n2", "n3"] },
        { at = "2100ms", fault = "admin", call = "rotate-storage", target = "n1" },
        { when = { during = "rotate-storage" }, after = "900us", for = "7s", fault = "kill", target = "n1" },
    "#;
    let scene = Scene::new();
    let plan = plans::registers(
        "11s",
        faults,
        "system = \"reference\"\nencryption = \"storage\"",
    );
    let output = scene.conclusive(&["run", "--plan", &scene.file("plan.toml", plan)]);
    assert_eq!(output.code, 0);
    assert!(output.stdout.contains("3 of 4 faults proven"));
    let verdict = std::fs::read_to_string(scene.run_dir().join("verdict.json")).unwrap();
    assert!(verdict.contains("no key change was observed for 1 rotation"));
    let run = recorded(&scene);
    let rotation = run.timeline.faults[&2].facts.rotation.as_ref().unwrap();
    assert_eq!(rotation.key_changed, Some(false));
    assert_eq!(rotation.kills[0].landed, KillPoint::BeforeCommit);
}

mod slow {
    use super::*;

    #[test]
    fn the_rollout_is_valid_in_containers() {
        assert_valid_rollout("docker");
    }

    #[test]
    fn the_rollout_catches_the_encryption_bug_in_the_readme() {
        let args = [
            "run",
            "--scenario",
            "rollout",
            "--bug",
            "epoch-restarts",
            "--json",
        ];
        let output = Scene::new().conclusive(&args);
        assert_eq!(output.code, 1);
        assert_eq!(verdict_of(&output.json(), "ENC-NONCE"), "violated");
    }
}
