//! `keyquake matrix` on real clusters. The target `live-plans` runs each seeded bug under its plans.

use keyquake_test_support::{CommandOutput, Scene, docs, leftovers};
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Returns the directories of the matrix cells that are currently running.
fn running_cells(scene: &Scene) -> Vec<PathBuf> {
    let now = scene.dir.path().join("runs/.matrix/now");
    let entries = std::fs::read_dir(now).expect("the matrix has created its directory");
    entries
        .map(|entry| entry.expect("an entry").path())
        .collect()
}

#[test]
fn a_missed_bug_fails_the_matrix() {
    let scene = Scene::new();
    let fault_free = docs("plans/matrix/nothing-happens.toml");
    let table = docs("matrix.toml");
    let args = ["matrix", "--table", &table, "--plan", &fault_free];
    let output = scene.run(&[&args[..], &["--bug", "6a-proposes"]].concat());
    assert_eq!(output.code, 1);
    assert!(
        output.stdout.contains("0 of 1 bugs found"),
        "{}",
        output.stdout
    );
    // The directory of a run with an unexpected verdict is kept for inspection.
    assert!(output.stderr.contains("kept in "), "{}", output.stderr);
}

#[test]
fn a_run_that_could_not_start_is_not_resumed_as_done() {
    let scene = Scene::new();
    let table = docs("matrix.toml");
    for _ in 0..2 {
        let mut matrix = scene.keyquake(&[
            "matrix",
            "--table",
            &table,
            "--bug",
            "kms-outage-is-mismatch",
        ]);
        let output = matrix.env("PATH", scene.dir.path()).output();
        let stderr = CommandOutput::of(output.expect("keyquake exits")).stderr;
        assert!(stderr.contains("needs `vault` in PATH"), "{stderr}");
        assert!(!stderr.contains("already done"), "{stderr}");
    }
}

mod slow {
    use super::*;

    #[test]
    fn finds_bugs_and_resumes_after_an_interrupt() {
        let scene = Scene::new();
        let table = docs("matrix.toml");
        let mut args = vec!["matrix", "--table", &table, "--clean", "--json"];
        // Run the cells sequentially, so that the second has only just started when the first finishes.
        args.extend(["--parallel", "1", "--bug", "gate-two-of-three"]);
        let mut first = scene.keyquake(&args);
        let first = first.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut first = first.spawn().expect("keyquake starts");
        let lines = BufReader::new(first.stderr.as_mut().expect("its stderr is a pipe"))
            .lines()
            .map(|line| line.expect("a line"));
        let done = lines.into_iter().find(|line| line.contains(", run 1: "));
        assert!(done.is_some(), "each finished cell is reported");
        let pid = first.id().to_string();
        let kill_status = Command::new("kill").args(["-INT", &pid]).status();
        assert!(kill_status.expect("kill runs").success());
        let kill_status = CommandOutput::of(first.wait_with_output().expect("keyquake exits"));
        let stdout = &kill_status.stdout;
        assert_eq!(
            kill_status.code, 3,
            "an incomplete matrix is inconclusive: {stdout}"
        );
        assert_eq!(running_cells(&scene), [] as [PathBuf; 0]);
        assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);

        let resumed = scene.run(&args);
        assert_eq!(resumed.code, 0, "{}", resumed.stdout);
        assert!(resumed.stderr.contains("1 of 2 runs already done"));
        let matrix = resumed.json();
        assert_eq!(matrix["missing"], 0);
        for row in matrix["bugs"].as_array().expect("rows") {
            assert!(row["found"] == 1 && row["runs"] == 1, "{row}");
        }
        for row in matrix["clean"].as_array().expect("rows") {
            assert_eq!(row["valid"], 1, "{row}");
        }
        let slowest = matrix["slowest_s"].as_f64().expect("a time");
        assert!(slowest > 0.0, "{slowest} s");

        let again = scene.run(&args);
        assert!(again.stderr.contains("2 of 2 runs already done"));
        assert_eq!(again.stdout, resumed.stdout);
    }
}
