//! Stores with a separate binary for each release. The reference store simulates this, because a copy of keyquake
//! named `keyquake-node-6b` runs as a node of release 6b.

use keyquake_test_support::plans::{binary_for, write_roll_to};
use keyquake_test_support::{CommandOutput, Scene, binary, run_folders, verdict_of};
use serde_json::Value;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Creates the binary for a release. The release name is appended to it, so that each binary has a different digest.
fn program(folder: &Path, release: &str) -> PathBuf {
    let path = folder.join(format!("keyquake-node-{release}"));
    std::fs::copy(binary(), &path).expect("a copy of keyquake");
    let mut file = std::fs::OpenOptions::new()
        .append(true)
        .open(&path)
        .expect("the copy is writable");
    file.write_all(release.as_bytes())
        .expect("the suffix is written");
    path
}

fn run_json(scene: &Scene) -> Value {
    let text = std::fs::read(scene.run_folder().join("run.json")).expect("run.json");
    serde_json::from_slice(&text).expect("JSON")
}

#[test]
fn a_node_is_upgraded_to_another_binary() {
    let scene = Scene::new();
    let old = binary_for("6a", &program(scene.dir.path(), "6a"));
    let new = binary_for("6B", &program(scene.dir.path(), "6b"));
    let plan = write_roll_to(&scene, "6b");
    let words = ["run", "--plan", &plan, "--binary", &old, "--binary", &new];
    let said = scene.conclusive(&[&words[..], &["--json"]].concat());
    assert_eq!(said.code, 0, "{}", said.stderr);
    assert_eq!(verdict_of(&said.json(), "SELF-NONEMPTY"), "valid");
    let info = run_json(&scene);
    let binaries = info["binaries"].as_array().expect("binaries");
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
fn detects_a_binary_that_was_replaced_during_the_run() {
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
        assert!(Instant::now() < deadline, "the run did not start");
        std::thread::sleep(Duration::from_millis(20));
    }
    // Replace the binary during the run, after its digest has been recorded.
    let other = program(scene.dir.path(), "6c");
    std::fs::rename(other, &path).expect("the binary is replaced");
    let said = CommandOutput::of(run.wait_with_output().expect("keyquake exits"));
    assert_eq!(said.code, 3, "{}", said.stdout);
    let report = scene.run_folder().join("report.html");
    let report = std::fs::read_to_string(report).expect("a report");
    for told in ["it runs the binary sha256:", "but release 6b is sha256:"] {
        assert!(report.contains(told), "{told}");
    }
}
