//! Runs on encrypted clusters. The keys are created either before the workloads start or by the plan's operator
//! steps.

use keyquake_test_support::{ATTEMPTS, Scene, anomalies_of, binary, leftovers, retry, verdict_of};
use serde_json::Value;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

fn json(path: &Path) -> Value {
    let text = std::fs::read(path).expect("a file of the run");
    serde_json::from_slice(&text).expect("JSON")
}

/// Returns the applied index of each encryption step in `run.json`, in order.
fn indexes(info: &Value) -> Vec<u64> {
    let steps = info["encryption"]["steps"].as_array().expect("steps");
    let index = |step: &Value| step["applied_index"].as_u64().expect("an index");
    steps.iter().map(index).collect()
}

#[test]
fn a_rejected_bootstrap_aborts_the_run() {
    let scene = Scene::new();
    // This wrapper drops `--encryption-enabled` from the store's arguments.
    let script = format!(
        "#!/bin/sh\nfor word; do shift; [ \"$word\" = --encryption-enabled ] || set -- \"$@\" \"$word\"; \
         done\nexec {} node \"$@\"\n",
        binary().display()
    );
    let binary_path = scene.file("store", script);
    let executable = std::fs::Permissions::from_mode(0o755);
    std::fs::set_permissions(&binary_path, executable).expect("a mode");
    let output = scene.run(&[
        "run",
        "--system",
        "elastickv",
        "--binary",
        &binary_path,
        "--encryption",
        "raft",
        "--faults",
        "none",
    ]);
    assert_eq!(output.code, 4);
    for fragment in [
        "the cluster could not be prepared: bootstrap failed",
        "proposer-not-configured",
        "logs",
    ] {
        assert!(output.stderr.contains(fragment), "{fragment}");
    }
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
}

/// Returns a plan with one workload on three nodes, the extra `[cluster]` settings `cluster`, and `faults`.
fn plan(cluster: &str, faults: &str) -> String {
    format!(
        "format = 1\nseed = 1\ntime = \"6s\"\n[cluster]\nsystem = \"reference\"\nnodes = 3\n\
         {cluster}\n[[workloads]]\nname = \"register\"\n{faults}"
    )
}

#[test]
fn compares_the_outcome_of_a_step_with_the_expected_one() {
    let scene = Scene::new();
    let step = "[[faults]]\nat = \"1s\"\nfault = \"admin\"\ncall = \"bootstrap\"\n";
    // The rollout rules allow the store to reject a second bootstrap.
    let file = scene.file("plan.toml", plan("encryption = \"keys\"", step));
    let output = scene.conclusive(&["run", "--json", "--plan", &file]);
    assert_eq!(output.code, 0);
    assert_eq!(verdict_of(&output.json(), "ROL-IDEMPOTENT"), "valid");
    let report = scene.run_dir().join("report.html");
    let report = std::fs::read_to_string(report).expect("a report");
    for fragment in [
        "admin bootstrap",
        "already-bootstrapped",
        "keys are unchanged",
    ] {
        assert!(report.contains(fragment), "{fragment}");
    }
    // An explicit `expect` in the plan overrides the rules.
    let step = format!("{step}expect = \"accepted\"\n");
    let file = scene.file("plan.toml", plan("encryption = \"keys\"", &step));
    let output = scene.conclusive(&["run", "--json", "--plan", &file]);
    assert_eq!(output.code, 1);
    let result = output.json();
    assert_eq!(verdict_of(&result, "LIN"), "valid");
    assert_eq!(verdict_of(&result, "ROL-IDEMPOTENT"), "violated");
    assert_eq!(
        anomalies_of(&result, "ROL-IDEMPOTENT"),
        ["unexpected-outcome"]
    );
}

#[test]
fn rolling_restarts_turn_encryption_flags_on_and_off() {
    let scene = Scene::new();
    let roll = |at: &str, flags: &str| {
        format!(
            "[[faults]]\nat = \"{at}\"\nfault = \"roll\"\ntarget = \"follower\"\n\
             encryption = \"{flags}\"\n"
        )
    };
    // As long as the cluster has no keys, a node may start with or without the encryption flags.
    let faults = [roll("1s", "on"), roll("3s", "off")].concat();
    let file = scene.file("plan.toml", plan("release = \"6b\"", &faults));
    assert_eq!(scene.conclusive(&["run", "--plan", &file]).code, 0);
    let report = scene.run_dir().join("report.html");
    let report = std::fs::read_to_string(report).expect("a report");
    for fragment in [
        "a sidecar path",
        "no sidecar path",
        concat!(env!("CARGO_PKG_VERSION"), "-6b"),
    ] {
        assert!(report.contains(fragment), "{fragment}");
    }
}

/// Runs a plan that starts unencrypted on 5d and finishes on 6f with storage and Raft log encryption enabled.
fn live(plan: &str, args: &[&str]) {
    let scene = Scene::new();
    let plan = Path::new(env!("CARGO_MANIFEST_DIR")).join(plan);
    let run = ["run", "--json", "--plan", plan.to_str().expect("UTF-8")];
    let output = scene.conclusive(&[&run[..], args].concat());
    assert_eq!(output.code, 0, "{}", output.stderr);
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
    let run_dir = scene.run_dir();
    let info = json(&run_dir.join("run.json"));
    let sidecar = |node_index: usize| {
        let path = info["encryption"]["sidecars"][node_index].as_str();
        json(&run_dir.join(path.expect("a path")))
    };
    let first = sidecar(0);
    // The bootstrap creates two keys, and each rotation adds one. The count varies, because a rotation whose response
    // was lost may have failed.
    let keys = first["keys"].as_object().map_or(0, serde_json::Map::len);
    assert!((4..=6).contains(&keys), "{keys} keys");
    assert_eq!(first["storage_envelope_active"], true);
    let cutover = first["raft_envelope_cutover_index"].as_u64();
    assert!(cutover.is_some_and(|index| index > 0));
    for node_index in [1, 2] {
        let other = sidecar(node_index);
        for field in [
            "active",
            "raft_applied_index",
            "raft_envelope_cutover_index",
        ] {
            assert_eq!(other[field], first[field], "{field}");
        }
    }
    let log = std::fs::read_to_string(run_dir.join("logs/n2.log")).expect("a log");
    for release in ["5d", "6a", "6b", "6c", "6d", "6e", "6f"] {
        let started = format!(", release {release}");
        assert!(log.contains(&started), "n2 ran on {release}");
    }
}

/// Returns the text that follows each occurrence of `name` in the run's report.
fn evidence(dir: &Path, name: &str) -> Vec<String> {
    let text = std::fs::read_to_string(dir.join("report.html")).expect("a report");
    let marks = text.split(name).skip(1);
    marks.map(str::to_owned).collect()
}

/// A plan that kills the leader 20 ms after a rotation is requested. The seeded bug is exposed only during a window of
/// 50 ms.
const IN_THE_WINDOW: &str = r#"
format = 1
seed = 1
time = "8s"
faults = [
  { at = "2s", fault = "admin", call = "rotate-storage" },
  { when = { during = "rotate-storage" }, after = "20ms", for = "1500ms", fault = "kill", target = "leader" },
]
[cluster]
system = "reference"
nodes = 3
release = "6f"
encryption = "storage"
bugs = ["state-before-sidecar"]
[[workloads]]
name = "register"
"#;

mod slow {
    use super::*;

    #[test]
    fn starts_at_the_requested_encryption_level_and_survives_kills() {
        let levels = [
            ("keys", "none", "4s", 1),
            ("storage", "none", "4s", 2),
            ("raft", "kill", "10s", 3),
        ];
        for (level, faults, time, count) in levels {
            let scene = Scene::new();
            let args = ["--seed", "2", "--faults", faults, "--time", time];
            let output = scene.conclusive(&[&["run", "--encryption", level], &args[..]].concat());
            assert_eq!(output.code, 0, "{level}");
            let run_dir = scene.run_dir();
            let info = json(&run_dir.join("run.json"));
            let steps = indexes(&info);
            assert!(steps.len() == count && steps.is_sorted(), "{steps:?}");
            let expected = format!("encryption: keys bootstrapped at index {}", steps[0]);
            assert!(output.stderr.contains(&expected), "{expected}");
            assert_eq!(info["encryption"]["level"], level);
            assert_eq!(info["phases"][1]["name"], "encrypt");

            let kek = run_dir.join(info["encryption"]["kek"].as_str().expect("a path"));
            let about = std::fs::metadata(&kek).expect("the KEK is kept");
            assert_eq!(
                (about.len(), about.permissions().mode() & 0o7777),
                (32, 0o600)
            );
            for index in 0..3 {
                let path = info["encryption"]["sidecars"][index].as_str();
                let sidecar = json(&run_dir.join(path.expect("a path")));
                assert_eq!(sidecar["raft_applied_index"], steps[count - 1]);
                assert_eq!(sidecar["storage_envelope_active"], count > 1);
                let cutover = steps.get(2).copied().unwrap_or(0);
                assert_eq!(sidecar["raft_envelope_cutover_index"], cutover);
            }
            assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
        }
    }

    /// Kills nodes between the operator steps and while admin calls are in flight. This makes a separate test of the
    /// rollout without kills unnecessary.
    #[test]
    fn a_rollout_from_5d_to_6f_under_kills_is_valid() {
        live("docs/plans/whole-life-with-kills.toml", &[]);
    }

    #[test]
    fn a_rollout_from_5d_to_6f_without_kills_is_valid() {
        live("docs/plans/whole-life.toml", &[]);
    }

    #[test]
    fn a_rollout_from_5d_to_6f_under_kills_is_valid_in_containers() {
        live(
            "docs/plans/whole-life-with-kills.toml",
            &["--runtime", "docker"],
        );
    }

    #[test]
    fn faults_hit_key_changes_in_flight() {
        let plan = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/plans/kill-mid-rotation.toml");
        let scene = Scene::new();
        let output = scene.conclusive(&["run", "--json", "--plan", plan.to_str().expect("UTF-8")]);
        assert_eq!(output.code, 0);
        let result = output.json();
        for id in ["LIN", "SSER", "DUR", "ROL-RESTART", "SELF-NONEMPTY"] {
            assert_eq!(verdict_of(&result, id), "valid", "{id}");
        }
        assert_eq!(result["stats"]["faults"]["effective"], 8);
        let run_dir = scene.run_dir();
        let hits = evidence(&run_dir, " was sent and was still in flight: ");
        assert_eq!(hits.len(), 4, "each fault reports when it hit its call");
    }

    #[test]
    fn a_trigger_finds_a_bug_with_a_50_ms_window() {
        retry(ATTEMPTS, || {
            let scene = Scene::new();
            let file = scene.file("plan.toml", IN_THE_WINDOW);
            let output = scene.run(&["run", "--json", "--plan", &file]);
            if verdict_of(&output.json(), "ROL-RESTART") != "violated" {
                return Err("the kill missed the bug".to_owned());
            }
            assert_eq!(output.code, 1);
            Ok(())
        });
        let scene = Scene::new();
        // Without the bug, the rotation completes long before the trigger's delay of 900 ms expires. The trigger is
        // therefore missed, which makes the run inconclusive.
        let clean = IN_THE_WINDOW
            .replace("bugs = [\"state-before-sidecar\"]", "")
            .replace("after = \"20ms\"", "after = \"900ms\"");
        let file = scene.file("clean.toml", clean);
        let output = scene.run(&["run", "--json", "--plan", &file]);
        assert_eq!(output.code, 3);
        let result = output.json();
        assert_eq!(verdict_of(&result, "ROL-RESTART"), "valid");
        assert_eq!(verdict_of(&result, "SELF-NONEMPTY"), "inconclusive");
    }

    #[test]
    fn a_long_plan_of_many_faults_is_valid() {
        let plan = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/plans/hard-life.toml");
        let plan = std::fs::read_to_string(plan).expect("a plan");
        for (seed, snapshots_every) in [(1, "50"), (2, "80"), (3, "10000")] {
            let scene = Scene::new();
            let every = format!("snapshot-every = {snapshots_every}");
            let text = plan
                .replace("\nseed = 1\n", &format!("\nseed = {seed}\n"))
                .replace("snapshot-every = 50", &every);
            let file = scene.file("plan.toml", text);
            let output = scene.conclusive(&["run", "--plan", &file]);
            assert_eq!(output.code, 0, "seed {seed}");
        }
    }
}
