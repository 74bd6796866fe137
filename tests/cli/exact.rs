//! Options that an exact run rejects.

use keyquake_test_support::{CommandOutput, Scene};
use std::path::Path;
use std::process::Command;

/// A plan whose seeded bug makes followers drop writes, regardless of the injected fault.
const PLAN: &str = r#"
format = 1
seed = 1
time = "4s"
faults = [{ at = "1s", for = "500ms", fault = "kill", target = "n2" }]

[cluster]
system = "reference"
nodes = 3
release = "6d"
bugs = ["drops-writes-from-6d"]

[[workloads]]
name = "append"
rate = 40.0
"#;

/// Builds a command whose VM cache outlives the test, so that the kernel is downloaded only once.
fn keyquake(scene: &Scene, args: &[&str]) -> Command {
    let mut command = scene.keyquake(args);
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR")).join("emulated");
    command.env("XDG_CACHE_HOME", cache);
    command
}

fn run_keyquake(scene: &Scene, args: &[&str]) -> CommandOutput {
    CommandOutput::capture(keyquake(scene, args))
}

#[test]
fn exact_run_rejects_containers_and_invalid_seeds() {
    let scene = Scene::new();
    scene.file("plan.toml", PLAN);
    let args = [
        "run",
        "--plan",
        "plan.toml",
        "--exact",
        "1",
        "--runtime",
        "docker",
    ];
    let refused = run_keyquake(&scene, &args);
    assert_eq!(refused.code, 2);
    assert!(
        refused
            .stderr
            .contains("exact runs do not support containers"),
        "{}",
        refused.stderr
    );
    let wrong = run_keyquake(&scene, &["run", "--exact", "x"]);
    assert!(
        wrong.code == 2 && wrong.stderr.contains("17@2.8s:5"),
        "{}",
        wrong.stderr
    );
}
