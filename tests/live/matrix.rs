//! `keyquake matrix` on real clusters. The target `live-plans` runs each seeded bug under its plans.

use keyquake_test_support::{CommandOutput, Scene, docs, leftovers};
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// The cells that a matrix is running.
fn under_way(scene: &Scene) -> Vec<PathBuf> {
    let now = scene.dir.path().join("runs/.matrix/now");
    let entries = std::fs::read_dir(now).expect("a matrix was here");
    entries
        .map(|entry| entry.expect("an entry").path())
        .collect()
}

#[test]
fn a_bug_that_is_not_found_is_no_pass() {
    let scene = Scene::new();
    let calm = docs("plans/matrix/nothing-happens.toml");
    let table = docs("matrix.toml");
    let words = ["matrix", "--table", &table, "--plan", &calm];
    let said = scene.say(&[&words[..], &["--bug", "6a-proposes"]].concat());
    assert_eq!(said.code, 1);
    assert!(said.stdout.contains("0 of 1 bugs found"), "{}", said.stdout);
    // Folders of runs with an unexpected verdict are kept, to be looked at.
    assert!(said.stderr.contains("kept in "), "{}", said.stderr);
}

mod slow {
    use super::*;

    #[test]
    fn bugs_are_found_and_a_second_call_goes_on() {
        let scene = Scene::new();
        let table = docs("matrix.toml");
        let mut words = vec!["matrix", "--table", &table, "--clean", "--json"];
        // One after another: the second is under way when the first is done.
        words.extend(["--side-by-side", "1", "--bug", "gate-two-of-three"]);
        let mut first = scene.keyquake(&words);
        let first = first.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut first = first.spawn().expect("keyquake starts");
        let lines = BufReader::new(first.stderr.as_mut().expect("its stderr is a pipe")).lines();
        let lines = lines.map(|line| line.expect("a line"));
        let done = lines.into_iter().find(|line| line.contains(", run 1: "));
        assert!(done.is_some(), "a cell is told when it is done");
        let pid = first.id().to_string();
        let ended = Command::new("kill").args(["-INT", &pid]).status();
        assert!(ended.expect("kill runs").success());
        let ended = CommandOutput::of(first.wait_with_output().expect("it ends"));
        let stdout = &ended.stdout;
        assert_eq!(ended.code, 3, "what is missing is not valid: {stdout}");
        assert_eq!(under_way(&scene), [] as [PathBuf; 0]);
        assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);

        let whole = scene.say(&words);
        assert_eq!(whole.code, 0, "{}", whole.stdout);
        assert!(whole.stderr.contains("1 of 2 runs are done already"));
        let matrix = whole.json();
        assert_eq!(matrix["missing"], 0);
        for row in matrix["bugs"].as_array().expect("rows") {
            assert!(row["found"] == 1 && row["runs"] == 1, "{row}");
        }
        for row in matrix["clean"].as_array().expect("rows") {
            assert_eq!(row["valid"], 1, "{row}");
        }
        let slowest = matrix["slowest_s"].as_f64().expect("a time");
        assert!(slowest > 0.0, "{slowest} s");

        let again = scene.say(&words);
        assert!(again.stderr.contains("2 of 2 runs are done already"));
        assert_eq!(again.stdout, whole.stdout);
    }
}
