//! Exact runs in an emulated VM. A seed reproduces a run byte for byte, and a shell can be opened at any point in the
//! run. Needs QEMU.

use keyquake_test_support::{CommandOutput, Scene};
use serde_json::Value;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A plan whose seeded bug makes followers skip every 50th command. The load must be high enough that one is an append.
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
rate = 160.0
"#;

/// Commands for the debug shell. They briefly resume all nodes but one, so that messages to that node queue up.
const COMMANDS: &[u8] = b"nodes
set -- $(nodes)
kill -CONT -1; kill -STOP $1
sleep 0.2
kill -STOP -1
packets
ls nodes
";

/// Returns a command whose VM cache outlives the test, so that later test runs need not download the kernel again.
fn keyquake(scene: &Scene, args: &[&str]) -> Command {
    let mut command = scene.keyquake(args);
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR")).join("emulated");
    command.env("XDG_CACHE_HOME", cache);
    command
}

fn run_keyquake(scene: &Scene, args: &[&str]) -> CommandOutput {
    CommandOutput::capture(keyquake(scene, args))
}

/// Returns the `exact` section of `run.json`.
fn exact_run(dir: &Path) -> Value {
    let text = std::fs::read_to_string(dir.join("run.json")).expect("run.json");
    let run: Value = serde_json::from_str(&text).expect("JSON");
    run["exact"].clone()
}

/// Runs the plan with an exact seed, and returns the run directory.
fn run(scene: &Scene, seed: &str) -> PathBuf {
    let output = run_keyquake(scene, &["run", "--plan", "plan.toml", "--exact", seed]);
    assert_eq!(output.code, 1, "{}", output.stderr);
    let line = output
        .stdout
        .lines()
        .find_map(|line| line.strip_prefix("report  "));
    let page = PathBuf::from(line.expect("a report").trim());
    page.parent()
        .expect("the report is in the run directory")
        .to_owned()
}

mod slow {
    use super::*;

    #[test]
    fn a_seed_reproduces_an_exact_run() {
        let scene = Scene::new();
        scene.file("plan.toml", PLAN);
        let (first, other) = (run(&scene, "1"), run(&scene, "2"));
        let [one, two] = [&first, &other].map(|dir| exact_run(dir));
        assert_eq!(one["seed"], "1", "{one}");
        assert_ne!(
            one["digest"], two["digest"],
            "a different seed must produce a different run"
        );

        // The replay uses the seed stored in the run, and must produce identical output.
        let name = first.file_name().expect("an id").to_str().expect("plain");
        let replayed = run_keyquake(&scene, &["replay", name, "--exact", "--json"]);
        assert_eq!(replayed.code, 0, "{}", replayed.stderr);
        let replayed = replayed.json();
        assert!(
            replayed["seed"] == "1" && replayed["trials"] == 2,
            "{replayed}"
        );
        let again = replayed["run"].as_str().expect("a directory");
        assert_eq!(exact_run(Path::new(again)), one);

        // The shell shows all nodes and their disks at the requested time.
        let mut look = keyquake(&scene, &["look", name, "--at", "2500ms"]);
        look.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut look = look.spawn().expect("keyquake starts");
        let mut commands = look.stdin.take().expect("it is piped");
        commands.write_all(COMMANDS).expect("it reads them");
        drop(commands);
        let shown = CommandOutput::of(look.wait_with_output().expect("keyquake exits"));
        assert_eq!(shown.code, 0);
        let processes = shown
            .stdout
            .lines()
            .filter(|line| line.contains("--raftId"));
        assert_eq!(processes.count(), 3, "{}", shown.stdout);
        let waits = |line: &str| line.contains(" → n") && line.contains("bytes to read: ");
        assert!(shown.stdout.lines().any(waits), "{}", shown.stdout);
        let disks: Vec<&str> = shown.stdout.split_whitespace().rev().take(3).collect();
        assert_eq!(disks, ["n3", "n2", "n1"], "{}", shown.stdout);
    }
}
