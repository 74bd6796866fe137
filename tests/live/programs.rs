//! Stores with a program for each release. The reference store stands in for one: a
//! copy of keyquake called `keyquake-node-6b` is a node of that release.

use keyquake_test_support::plans::{binary_for, write_roll_to};
use keyquake_test_support::{CommandOutput, Scene, binary, run_folders, verdict_of};
use serde_json::Value;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// A program of a release: its bytes differ from those of any other.
fn program(folder: &Path, release: &str) -> PathBuf {
    let path = folder.join(format!("keyquake-node-{release}"));
    std::fs::copy(binary(), &path).expect("a copy of keyquake");
    let mut file = std::fs::OpenOptions::new()
        .append(true)
        .open(&path)
        .expect("the copy is ours");
    file.write_all(release.as_bytes()).expect("some bytes more");
    path
}

fn run_json(scene: &Scene) -> Value {
    let text = std::fs::read(scene.run_folder().join("run.json")).expect("run.json");
    serde_json::from_slice(&text).expect("JSON")
}

#[test]
fn a_node_is_rolled_from_one_program_to_another() {
    let scene = Scene::new();
    let old = binary_for("6a", &program(scene.dir.path(), "6a"));
    let new = binary_for("6B", &program(scene.dir.path(), "6b"));
    let plan = write_roll_to(&scene, "6b");
    let words = ["run", "--plan", &plan, "--binary", &old, "--binary", &new];
    let said = scene.conclusive(&[&words[..], &["--json"]].concat());
    assert_eq!(said.code, 0, "{}", said.stderr);
    assert_eq!(verdict_of(&said.json(), "SELF-NONEMPTY"), "valid");
    let info = run_json(&scene);
    let binaries = info["binaries"].as_array().expect("programs");
    let releases: Vec<_> = binaries.iter().map(|binary| &binary["releases"]).collect();
    assert_eq!(
        releases,
        [&serde_json::json!(["6a"]), &serde_json::json!(["6b"])]
    );
    assert_ne!(binaries[0]["digest"], binaries[1]["digest"]);
    let repeat = info["command"].as_str().expect("a command");
    assert!(
        repeat.contains(&format!("--binary {old} --binary {new}")),
        "{repeat}"
    );
}

#[test]
fn a_node_that_runs_another_program_than_the_plan_names_is_noticed() {
    let scene = Scene::new();
    let old = binary_for("6a", &program(scene.dir.path(), "6a"));
    let path = program(scene.dir.path(), "6b");
    let new = binary_for("6b", &path);
    let plan = write_roll_to(&scene, "6b");
    let words = ["run", "--plan", &plan, "--binary", &old, "--binary", &new];
    let mut command = scene.keyquake(&[&words[..], &["--json"]].concat());
    command.stdout(std::process::Stdio::piped());
    let run = command.spawn().expect("keyquake starts");
    let deadline = Instant::now() + Duration::from_secs(20);
    while run_folders(&scene.dir.path().join("runs")).is_empty() {
        assert!(Instant::now() < deadline, "the run began");
        std::thread::sleep(Duration::from_millis(20));
    }
    // Replaced while the run goes on, once its digest is noted.
    let other = program(scene.dir.path(), "6c");
    std::fs::rename(other, &path).expect("another file at the path");
    let said = CommandOutput::of(run.wait_with_output().expect("the run ends"));
    assert_eq!(said.code, 3, "{}", said.stdout);
    let report = scene.run_folder().join("report.html");
    let report = std::fs::read_to_string(report).expect("a report");
    for told in ["it runs the program sha256:", "and release 6b is sha256:"] {
        assert!(report.contains(told), "{told}");
    }
}
