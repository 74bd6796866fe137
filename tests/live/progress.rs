//! Runs that take longer than planned, because they follow the store's progress.

use std::fs;

use elle_rs::history::file::Reader;
use elle_rs::history::{Event, FaultStep};
use keyquake_test_support::{Scene, binary, verdict_of};

#[test]
fn a_run_continues_until_it_has_enough_operations() {
    let scene = Scene::new();
    let plan = scene.file(
        "plan.toml",
        r#"
format = 1
seed = 1
time = "1s"
require = ["LIN"]
cluster = { system = "reference", release = "6f", nodes = 1 }
workloads = [{ name = "register", clients = 1, keys = 1, rate = 8 }]
"#,
    );
    let output = scene.run(&["run", "--plan", &plan, "--json"]);
    assert_eq!(verdict_of(&output.json(), "SELF-NONEMPTY"), "valid");
}

#[test]
fn a_run_makes_up_for_the_writes_that_backoff_skipped() {
    let scene = Scene::new();
    // Reading 200 accounts is slow enough to make the load back off.
    let plan = scene.file(
        "plan.toml",
        r#"
format = 1
seed = 1
time = "1s"
cluster = { system = "reference", nodes = 1 }
workloads = [{ name = "bank", keys = 200, rate = 10000, backoff = true, clients = 50, op-timeout = "300ms" }]
"#,
    );
    let result = scene.run(&["run", "--plan", &plan, "--json"]).json();
    assert_eq!(verdict_of(&result, "SELF-NONEMPTY"), "valid");
    let info = fs::read(scene.run_dir().join("run.json")).unwrap();
    let info: serde_json::Value = serde_json::from_slice(&info).unwrap();
    assert!(info["backoff"][0]["skipped"].as_u64() > Some(0), "{info}");
}

/// Writes a script that starts the reference store after a delay.
fn slow_launcher(scene: &Scene, seconds: u64) -> String {
    let node = binary().display();
    let script = format!("#!/bin/sh\nsleep {seconds}\necho awake\nexec '{node}' node \"$@\"\n");
    scene.executable("launcher", script)
}

#[test]
fn a_long_fault_tests_failover_even_after_a_slow_restart() {
    let scene = Scene::new();
    let launcher = slow_launcher(&scene, 7);
    let plan = scene.file(
        "plan.toml",
        r#"
format = 1
seed = 1
time = "22s"
cluster = { system = "elastickv", release = "6f", nodes = 3 }
workloads = [{ name = "register", rate = 30 }]
faults = [
  { at = "100ms", for = "100ms", fault = "kill", target = "all" },
  { at = "500ms", for = "19.4s", fault = "pause", target = "leader" },
]
"#,
    );
    let output = scene.conclusive(&["run", "--plan", &plan, "--binary", &launcher, "--json"]);
    assert_eq!(output.code, 0, "{}", output.stdout);
    let is_untested = output.stdout.contains("the leader was never away");
    assert!(!is_untested, "{}", output.stdout);
}

#[test]
fn a_slow_restart_delays_later_faults_and_the_timeout_of_its_trigger() {
    let scene = Scene::new();
    let launcher = slow_launcher(&scene, 3);
    let plan = scene.file(
        "plan.toml",
        r#"
format = 1
seed = 1
time = "4s"
cluster = { system = "elastickv", release = "6f", nodes = 3 }
workloads = [{ name = "register", rate = 100 }]
faults = [
  { at = "100ms", for = "100ms", fault = "kill", target = "n3" },
  { when = { log = "awake", node = "n3" }, within = "200ms", for = "100ms", fault = "pause", target = "n2" },
  { at = "1200ms", for = "1500ms", fault = "pause", target = "n1" },
  { at = "1800ms", for = "100ms", fault = "pause", target = "n2" },
]
"#,
    );
    let output = scene.conclusive(&["run", "--plan", &plan, "--binary", &launcher]);
    assert_eq!(output.code, 0, "{}", output.stdout);
    let ms = |fault, step| {
        let mut events = Reader::open(&scene.run_dir().join("history.kqh")).unwrap();
        let time = events.find_map(|event| match event.unwrap() {
            Event::Fault(one) if (one.fault, one.step) == (fault, step) => Some(one.time_ns),
            _ => None,
        });
        time.unwrap() / 1_000_000
    };
    // A busy host makes gaps longer, so these are only lower bounds.
    assert!(ms(2, FaultStep::Armed) >= ms(0, FaultStep::Healed) + 700);
    assert!(ms(3, FaultStep::Armed) >= ms(2, FaultStep::Armed) + 300);
    assert!(ms(3, FaultStep::Armed) < ms(2, FaultStep::Healed));
}
