//! Runs that are terminated early, by Ctrl-C or by a `kill -9` of keyquake.

use keyquake_test_support::{CommandOutput, Scene, leftovers, signal};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

/// Starts a long run and waits until its clients are sending operations.
fn start_long_run(scene: &Scene, options: &[&str]) -> Child {
    let mut command = scene.keyquake(&["run", "--seed", "4", "--time", "60s"]);
    let mut child = command
        .args(options)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("keyquake starts");
    let mut lines = BufReader::new(child.stderr.as_mut().expect("its stderr is a pipe")).lines();
    let progress = lines.find(|line| line.as_ref().is_ok_and(|line| line.contains("op/s")));
    assert!(progress.is_some(), "the run shows progress");
    child
}

#[test]
fn ctrl_c_checks_the_partial_history() {
    let scene = Scene::new();
    let mut child = start_long_run(&scene, &[]);
    signal(&child, "-INT");
    // Drain the rest of stderr, so that a full pipe cannot block the process.
    let rest = child
        .stderr
        .take()
        .map(|stderr| std::thread::spawn(move || BufReader::new(stderr).lines().count()));
    let output = CommandOutput::of(child.wait_with_output().expect("keyquake exits"));
    drop(rest);
    // Some faults of the plan were never injected, so the run is inconclusive.
    assert_eq!(output.code, 3, "{}", output.stdout);
    assert!(output.stdout.contains("INCONCLUSIVE"), "{}", output.stdout);
    let run_dir = scene.run_dir();
    let info = std::fs::read_to_string(run_dir.join("run.json")).expect("run.json");
    assert!(info.contains("\"ended_early\": \"Ctrl-C\""), "{info}");
    assert!(run_dir.join("report.html").exists());
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
}

#[test]
fn a_node_that_exits_as_the_run_ends_is_reported() {
    let scene = Scene::new();
    let child = start_long_run(&scene, &["--faults", "none"]);
    let processes = leftovers(scene.dir.path());
    let node = processes.iter().find(|one| one.contains(" --raftId=n3 "));
    let (pid, _) = node.and_then(|one| one.split_once(':')).expect("n3 is up");
    kill(Pid::from_raw(pid.parse().expect("a PID")), Signal::SIGKILL).expect("n3 is running");
    signal(&child, "-INT");
    let output = CommandOutput::of(child.wait_with_output().expect("keyquake exits"));
    assert_eq!(output.code, 1, "{}", output.stdout);
    let findings = scene.run(&["findings", "--json"]).json();
    let mut findings = findings.as_array().expect("a list").iter();
    assert!(
        findings.any(|finding| finding["sighting"]["anomaly"] == "exit"),
        "{}",
        output.stdout
    );
}

#[test]
fn a_killed_run_leaves_no_processes_and_can_be_checked() {
    let scene = Scene::new();
    let mut child = start_long_run(&scene, &[]);
    let nodes = leftovers(scene.dir.path());
    assert!(nodes.len() >= 3, "the nodes are up: {nodes:?}");
    signal(&child, "-KILL");
    child.wait().expect("keyquake exits");
    // The kernel kills the nodes shortly after their parent dies.
    let deadline = Instant::now() + Duration::from_secs(10);
    while !leftovers(scene.dir.path()).is_empty() && Instant::now() < deadline {
        std::thread::yield_now();
    }
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);

    let healed = scene.run(&["heal"]);
    assert_eq!(healed.code, 0);
    let journals = std::fs::read_dir(scene.dir.path().join("runs/.journal"))
        .expect("the journal directory")
        .count();
    assert_eq!(journals, 0, "heal closes the dead run's journal");

    let checked = scene.run(&["check", "latest", "--json"]);
    assert_eq!(checked.code, 3, "a truncated history is never valid");
    assert!(checked.json()["stats"].is_object());
    assert_eq!(scene.run(&["report", "latest"]).code, 3);
    assert!(scene.run_dir().join("report.html").exists());
}
