//! Runs in containers. These tests need a Docker daemon, and `./test` runs them without root.

mod campaign;
mod gate;
mod restricted;

use keyquake_test_support::{Scene, leftovers, run_dirs};
use std::path::Path;

#[test]
fn a_run_in_containers_is_valid_and_cleans_up() {
    let scene = Scene::new();
    let args = ["run", "--runtime", "docker", "--seed", "7", "--time", "8s"];
    let output = scene.conclusive(&args);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    let run_dir = scene.run_dir();
    let info = std::fs::read_to_string(run_dir.join("run.json")).expect("run.json");
    for expected in [
        "\"runtime\": \"docker\"",
        "\"kind\": \"container\"",
        "\"id\": \"sha256:",
    ] {
        assert!(info.contains(expected), "{expected} in {info}");
    }
    let plan = std::fs::read_to_string(run_dir.join("plan.toml")).expect("plan.toml");
    assert!(plan.contains("runtime = \"docker\""), "{plan}");
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
    assert!(!run_dir.join("agents").exists());
}

/// Debian's etcd is linked dynamically.
#[test]
fn etcd_from_the_path_runs_in_containers() {
    let scene = Scene::new();
    let options = "--system etcd --runtime docker";
    for command in ["campaign", "gate"] {
        let line = format!("{command} {options} --dry-run");
        let output = scene.run(&Vec::from_iter(line.split(' ')));
        assert_eq!(output.code, 0, "{}", output.stderr);
    }
    let line = format!("run {options} --faults none --time 4s");
    let output = scene.conclusive(&Vec::from_iter(line.split(' ')));
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    let info = std::fs::read_to_string(scene.run_dir().join("run.json")).expect("run.json");
    assert!(info.contains("bin/etcd\""), "{info}");
}

/// A plan that saves a node's files, adds a member, and triggers a pause and a power loss.
const STEPS_AND_TRIGGERS: &str = r#"
format = 1
seed = 1
time = "11s"
faults = [
  { when = { operations = 15 }, within = "5s", for = "300ms", fault = "pause", target = "n3" },
  { at = "3s", fault = "save", target = "n2" },
  { at = "5s", fault = "member", change = "add-learner", target = "n4", expect = "accepted" },
  { at = "8s", fault = "admin", call = "rotate-storage" },
  { when = { during = "rotate-storage" }, for = "300ms", fault = "power-loss", target = "n3" },
]
[cluster]
system = "reference"
runtime = "docker"
nodes = 3
spares = 1
encryption = "raft"
[[workloads]]
name = "register"
rate = 20.0
"#;

#[test]
fn members_are_added_triggers_fire_and_fuse_disks_lose_power_in_containers() {
    let scene = Scene::new();
    let output = scene.conclusive(&[
        "run",
        "--json",
        "--plan",
        &scene.file("plan.toml", STEPS_AND_TRIGGERS),
    ]);
    assert_eq!(output.code, 0, "{}", output.stderr);
    assert_eq!(output.json()["stats"]["faults"]["effective"], 5);
    let run_dir = scene.run_dir();
    assert!(run_dir.join("nodes/n4.keys/sidecar.json").exists());
    assert!(run_dir.join("saved/n2/kept/keys/sidecar.json").exists());
}

/// A plan with link and clock faults. Its second `network-hold` fault names a gRPC method that no node calls.
const LINKS_AND_CLOCKS: &str = r#"
format = 1
seed = 1
time = "8s"
faults = [
  { at = "1s", for = "1s", fault = "network-hold", target = "leader", answers-to = "/keyquake.node.Forward/Execute" },
  { at = "3s", for = "1s", fault = "network-degraded", target = "all", delay = "20ms" },
  { at = "3s", for = "1s", fault = "clock", target = "leader", offset = "-1s" },
  { at = "5s", for = "1s", fault = "network-hold", target = "leader", answers-to = "/keyquake.node.Forward/Unknown" },
]
[cluster]
system = "reference"
runtime = "docker"
nodes = 3
[[workloads]]
name = "register"
rate = 50.0
"#;

#[test]
fn a_release_without_an_image_is_rejected_before_the_run() {
    let scene = Scene::new();
    let first = scene.run(&[
        "run",
        "--runtime",
        "docker",
        "--faults",
        "none",
        "--time",
        "1s",
    ]);
    assert!([0, 3].contains(&first.code), "{}", first.stderr);
    let info = std::fs::read_to_string(scene.run_dir().join("run.json")).expect("run.json");
    let info: serde_json::Value = serde_json::from_str(&info).expect("JSON");
    // Any image that Docker already has will do, because no container is started from it.
    let image = format!("6a={}", info["images"][0]["name"].as_str().expect("a name"));
    let plan = scene.file(
        "plan.toml",
        r#"
            format = 1
            seed = 3
            time = "6s"
            [cluster]
            system = "elastickv"
            runtime = "docker"
            nodes = 3
            release = "6a"
            [[workloads]]
            name = "register"
            [[faults]]
            at = "2s"
            fault = "roll"
            target = "n2"
            release = "6b"
        "#,
    );
    let run = ["run", "--plan", &plan, "--image", &image];
    let output = scene.run(&run);
    assert_eq!(output.code, 2, "{}", output.stderr);
    assert!(
        output.stderr.contains("--image 6b=NAME"),
        "{}",
        output.stderr
    );
    let binary = format!("6a={}", keyquake_test_support::binary().display());
    let output = scene.run(&[&run[..], &["--binary", &binary]].concat());
    assert_eq!(output.code, 2, "{}", output.stderr);
    assert!(
        output
            .stderr
            .contains("a binary or image was already given for release 6a"),
        "{}",
        output.stderr
    );
    assert_eq!(run_dirs(&scene.dir.path().join("runs")).len(), 1);
}

mod slow {
    use super::*;

    #[test]
    fn upgrade_and_bootstrap_under_kills_are_valid_in_containers() {
        let scene = Scene::new();
        let plan = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/plans/roll-6a-to-6b.toml");
        let plan = plan.to_str().expect("UTF-8");
        let output = scene.conclusive(&["run", "--json", "--runtime", "docker", "--plan", plan]);
        assert_eq!(output.code, 0, "{}", output.stderr);
        assert_eq!(output.json()["stats"]["faults"]["effective"], 6);
        let log = scene.run_dir().join("logs/n2.log");
        let log = std::fs::read_to_string(log).expect("a log");
        for image in ["in image keyquake:6a-", "in image keyquake:6b-"] {
            assert!(log.contains(image), "{image} in {log}");
        }
    }

    #[test]
    fn every_crash_point_is_hit_in_containers() {
        let line = "crash-points rotate-storage --runtime docker --by power-loss --json";
        let output = Scene::new().run(&Vec::from_iter(line.split(' ')));
        assert_eq!(output.code, 0, "{}", output.stderr);
        let points = output.json();
        let points = points.as_array().expect("a list");
        assert!(points.len() > 3 && points.iter().all(|point| point["hit"] == true));
    }

    #[test]
    fn withholds_responses_and_detects_an_ineffective_hold_in_containers() {
        let scene = Scene::new();
        let plan = scene.file("plan.toml", LINKS_AND_CLOCKS);
        let output = scene.run(&["run", "--json", "--plan", &plan]);
        assert_eq!(output.code, 3, "{}", output.stderr);
        assert_eq!(output.json()["stats"]["faults"]["effective"], 3);
        let missed = "no response to /keyquake.node.Forward/Unknown was sent";
        let report = std::fs::read_to_string(scene.run_dir().join("report.html"));
        assert!(report.expect("a report").contains(missed));
    }
}
