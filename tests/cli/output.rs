//! Failing to write output is an error, and text from a store or a file name cannot inject terminal control sequences.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

use keyquake_test_support::{CommandOutput, Scene, run_dirs};

/// Opens a device on which every write fails with `ENOSPC`.
fn full() -> File {
    File::options()
        .write(true)
        .open("/dev/full")
        .expect("/dev/full")
}

#[test]
fn unwritable_output_is_an_error() {
    let scene = Scene::new();
    for args in [
        &["plan", "--seed", "1"][..],
        &["list"],
        &["faults"],
        &["bugs", "--json"],
    ] {
        let mut command = scene.keyquake(args);
        let output = CommandOutput::of(command.stdout(full()).output().expect("keyquake starts"));
        assert_eq!(output.code, 4, "{args:?}: {}", output.stderr);
        assert!(output.stderr.contains("No space left"), "{}", output.stderr);
    }
    // A reader that closes the pipe after the first line does not cause an error.
    let mut plan = scene.keyquake(&["plan", "--seed", "1", "--time", "8h"]);
    let plan = plan.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut plan = plan.spawn().expect("keyquake starts");
    let mut line = String::new();
    let mut read = BufReader::new(plan.stdout.take().expect("a pipe"));
    read.read_line(&mut line).expect("a line");
    drop(read);
    let output = CommandOutput::of(plan.wait_with_output().expect("keyquake exits"));
    assert_eq!(
        (line.as_str(), output.stderr.as_str()),
        ("format = 1\n", "")
    );
}

#[test]
fn control_characters_do_not_reach_the_terminal() {
    let scene = Scene::new();
    let script = "#!/bin/sh\nprintf '\\033[2Jwiped \\033]0;mine\\007 over\\rdone\\n\\nno such disk\\n' >&2\nexit 9\n";
    let store = scene.file("a \u{1b}[35mstore", script);
    let executable = std::fs::Permissions::from_mode(0o755);
    std::fs::set_permissions(&store, executable).expect("a mode");
    let elastickv = ["--system", "elastickv", "--binary", &store];
    let run = scene.run(&[&["run", "--time", "5s"], &elastickv[..]].concat());
    assert_eq!(run.code, 4);
    assert!(run.stderr.contains("no such disk"));
    let plan = scene.file("a \u{9b}31mplan", "format = 1\n\u{1b}[1m = 2\n");
    for script in [
        &["run", "--plan", &plan][..],
        &["run", "--faults", "\u{1b}[31mkill"],
        &["run", "--time", "\u{1b}[31m5s"],
        &["check", "no \u{1b}[7mrun"],
        &["list"],
    ] {
        let output = scene.run(script);
        let all = [run.stderr.as_str(), &output.stdout, &output.stderr].concat();
        let order = all.find(|ch: char| ch.is_control() && ch != '\n' && ch != '\t');
        assert_eq!(order, None, "{script:?}: {all:?}");
    }
    assert_eq!(run_dirs(&scene.dir.path().join("runs")).len(), 1);
}
