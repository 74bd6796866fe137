//! Triggers on the reference store. Each kind is tested both when it fires and when it is missed.

use keyquake_test_support::{Scene, verdict_of};
use std::path::Path;

/// Returns the text of a run's HTML report.
fn report(dir: &Path) -> String {
    std::fs::read_to_string(dir.join("report.html")).expect("a report")
}

const MISSED: &str = r#"
format = 1
seed = 1
time = "6s"
faults = [
  { when = { operations = 10_000_000 }, within = "1s", for = "1s", fault = "kill", target = "leader" },
  { when = { log = "no such words" }, within = "1s", for = "1s", fault = "kill", target = "leader" },
  { when = { answer = "raft-cutover" }, within = "1s", fault = "admin", call = "rotate-raft" },
  { at = "3s", fault = "admin", call = "bootstrap" },
  { when = { between = "bootstrap" }, within = "1s", for = "1s", fault = "pause", target = "n1" },
]
[cluster]
system = "reference"
nodes = 3
release = "6f"
encryption = "storage"
[[workloads]]
name = "register"
"#;

#[test]
fn missed_triggers_are_inconclusive() {
    let scene = Scene::new();
    let output = scene.run(&["run", "--json", "--plan", &scene.file("plan.toml", MISSED)]);
    assert_eq!(output.code, 3);
    let result = output.json();
    for (id, verdict) in [
        ("LIN", "valid"),
        ("ROL-RESTART", "valid"),
        ("SELF-NONEMPTY", "inconclusive"),
    ] {
        assert_eq!(verdict_of(&result, id), verdict, "{id}");
    }
    let report = report(&scene.run_dir());
    let missed = report.matches("the trigger did not fire: ").count();
    assert_eq!(missed, 4);
    for why in [
        "did not fire: operation 10000000: only ",
        " in a log: not found in the output of ",
        "did not fire: a change of raft-cutover: n1 is still 0, n2 is still 0, n3 is still 0",
        "did not fire: bootstrap: ",
    ] {
        assert!(report.contains(why), "{why}");
    }
}

/// A plan that pauses a follower while a key is rotated.
const AWAY: &str = r#"
format = 1
seed = 1
time = "14s"
faults = [
  { at = "2s", until = "snapshot", for = "9s", fault = "pause", target = "follower" },
  { at = "3s", fault = "admin", call = "rotate-storage" },
]
[cluster]
system = "reference"
nodes = 3
release = "6f"
encryption = "raft"
snapshot-every = 100
[[workloads]]
name = "register"
"#;

const AT_A_STEP: &str = r#"
format = 1
seed = 1
time = "12s"
faults = [
  { at = "1s", fault = "admin", call = "rotate-storage" },
  { when = { file = "sidecar.json", event = "renamed", node = "n1" }, within = "4s", for = "500ms", fault = "kill", target = "n1" },
  { at = "7s", fault = "admin", call = "rotate-storage" },
  { when = { file = "sidecar.json", event = "renamed", before = "folder-sync", node = "n2" }, within = "4s", for = "500ms", fault = "power-loss", target = "n2" },
]
[cluster]
system = "reference"
nodes = 3
release = "6f"
encryption = "storage"
[[workloads]]
name = "register"
"#;

#[test]
fn a_node_crashes_at_an_exact_step_on_its_fuse_disk() {
    let scene = Scene::new();
    let output = scene.conclusive(&[
        "run",
        "--json",
        "--plan",
        &scene.file("plan.toml", AT_A_STEP),
    ]);
    assert_eq!(output.code, 0, "{}", output.stdout);
    assert_eq!(output.json()["stats"]["faults"]["effective"], 4);
    let run_dir = scene.run_dir();
    let report = report(&run_dir);
    for expected in [
        "n1 was blocked at keys/sidecar.json renamed",
        "n2 was blocked before keys was synced",
    ] {
        assert_eq!(report.matches(expected).count(), 1, "{expected}");
    }
    let steps = std::fs::read_to_string(run_dir.join("disk-steps.json")).expect("the steps");
    let steps: serde_json::Value = serde_json::from_str(&steps).expect("JSON");
    let steps = steps["steps"].as_array().expect("steps");
    let of_n1: Vec<_> = steps.iter().filter(|step| step["node"] == "n1").collect();
    // The rename must be the node's last disk operation before the crash.
    let renamed = |step: &&serde_json::Value| step["event"] == "renamed";
    let at = of_n1.iter().position(renamed).expect("the rename");
    let next = of_n1[at + 1]["time_ns"].as_u64().expect("a time");
    let pause = next - of_n1[at]["time_ns"].as_u64().expect("a time");
    assert!(pause > 400_000_000, "{pause} ns");
}

mod slow {
    use super::*;

    #[test]
    fn faults_and_steps_start_when_their_triggers_fire() {
        let scene = Scene::new();
        let plan = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/plans/moments.toml");
        let output = scene.conclusive(&["run", "--json", "--plan", plan.to_str().expect("UTF-8")]);
        assert_eq!(output.code, 0);
        let result = output.json();
        for id in [
            "LIN",
            "SSER",
            "DUR",
            "AVAIL",
            "ROL-RESTART",
            "SELF-NONEMPTY",
        ] {
            assert_eq!(verdict_of(&result, id), "valid", "{id}");
        }
        assert_eq!(result["stats"]["faults"]["effective"], 8);
        let report = report(&scene.run_dir());
        for expected in [
            " ms after operation 400 completed (4",
            " ms after rotate-storage was applied by ",
            ", but not yet by ",
            " ms after leader of ",
            " ms after n1 logged ",
        ] {
            assert_eq!(report.matches(expected).count(), 1, "{expected}");
        }
    }

    #[test]
    fn a_follower_is_paused_until_it_must_catch_up_by_snapshot() {
        let scene = Scene::new();
        let output = scene.conclusive(&["run", "--json", "--plan", &scene.file("plan.toml", AWAY)]);
        assert_eq!(output.code, 0);
        let result = output.json();
        for id in ["LIN", "DUR", "AVAIL", "SELF-NONEMPTY"] {
            assert_eq!(verdict_of(&result, id), "valid", "{id}");
        }
        let run_dir = scene.run_dir();
        let report_text = report(&run_dir);
        for evidence in [
            "the last log index of ",
            " caught up from a snapshot at index ",
        ] {
            assert_eq!(report_text.matches(evidence).count(), 1, "{evidence}");
        }
        let installed = |node: &str| {
            let log = std::fs::read_to_string(run_dir.join(format!("logs/{node}.log")));
            log.expect("a log").contains("installing a snapshot")
        };
        let installed = ["n1", "n2", "n3"].map(installed);
        assert_eq!(
            installed.iter().filter(|&&it| it).count(),
            1,
            "{installed:?}"
        );
    }

    #[test]
    fn a_snapshot_that_is_never_taken_is_inconclusive() {
        let scene = Scene::new();
        let text = AWAY.replace("snapshot-every = 100", "snapshot-every = 1_000_000");
        let text = text.replace("9s", "3s").replace("14s", "8s");
        let output = scene.run(&["run", "--json", "--plan", &scene.file("plan.toml", text)]);
        assert_eq!(output.code, 3);
        assert_eq!(verdict_of(&output.json(), "SELF-NONEMPTY"), "inconclusive");
        assert!(report(&scene.run_dir()).contains("the fault was too short to force a snapshot: "));
    }

    #[test]
    fn a_follower_catches_up_across_key_changes() {
        let scene = Scene::new();
        let plan =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/plans/catch-up-by-snapshot.toml");
        let output = scene.conclusive(&["run", "--plan", plan.to_str().expect("UTF-8")]);
        assert_eq!(output.code, 0);
        let caught_up = " caught up from a snapshot at index ";
        assert_eq!(report(&scene.run_dir()).matches(caught_up).count(), 3);
    }
}
