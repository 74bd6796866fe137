//! Repeating a stored run, both by its name and with the command in its report.

use keyquake_test_support::{CommandOutput, Scene, binary, run_dirs};
use std::path::Path;
use std::process::Command;

#[test]
fn the_repeat_command_works_after_the_results_were_moved() {
    let scene = Scene::new();
    let old = scene.dir.path().join("old $HOME");
    let old_root = old.to_str().expect("UTF-8");
    let run = [
        "run",
        "--seed",
        "8",
        "--time",
        "2s",
        "--faults",
        "none",
        "--results",
        old_root,
    ];
    scene.run(&run);
    let new = scene.dir.path().join("it's moved");
    std::fs::rename(&old, &new).expect("a move");
    let new_root = new.to_str().expect("UTF-8");
    let report = scene.run(&["report", "latest", "--results", new_root]);
    let repeat = report
        .stdout
        .lines()
        .find_map(|line| line.strip_prefix("repeat  "));
    let repeat = repeat.expect("the report has a command that repeats the run");
    let binary_path = binary().to_str().expect("UTF-8");
    let repeat = repeat.replacen("keyquake", binary_path, 1);
    let root = scene.dir.path().join("again");
    let mut shell = Command::new("bash");
    let shell = shell
        .args(["-c", &repeat])
        .current_dir("/")
        .env("KEYQUAKE_RESULTS", &root);
    let output = CommandOutput::of(shell.output().expect("bash runs"));
    let again = run_dirs(&root);
    assert_eq!(again.len(), 1, "{repeat}: {}", output.stderr);
    let plan = |dir: &Path| std::fs::read(dir.join("plan.toml")).expect("a plan");
    assert_eq!(plan(&again[0]), plan(&run_dirs(&new)[0]));
}

mod slow {
    use super::*;

    #[test]
    fn reruns_the_plan_of_a_named_run() {
        let scene = Scene::new();
        let first = ["run", "--seed", "8", "--time", "2s", "--faults", "none"];
        scene.run(&first);
        let run = scene.run_dir();
        let id = run.file_name().and_then(|id| id.to_str()).expect("an id");
        scene.run(&["run", "--seed", "9", "--time", "1s", "--faults", "none"]);
        // With several stored runs, a run can be selected by its ID, by its directory or as `latest`.
        let dir = run.to_str().expect("UTF-8");
        for name in [id, dir, "latest"] {
            let output = scene.run(&["run", "--plan", name]);
            assert!([0, 3].contains(&output.code), "{name}: {}", output.stderr);
            let runs = run_dirs(&scene.dir.path().join("runs"));
            let newest = runs.iter().max().expect("a run");
            let plan = |dir: &Path| std::fs::read(dir.join("plan.toml")).expect("a plan");
            assert_eq!(plan(newest), plan(&run), "{name}");
        }
        let output = scene.run(&["run", "--plan", "nothing"]);
        assert_eq!(output.code, 2);
        let expected = "nothing is neither a plan nor a run";
        assert!(output.stderr.contains(expected), "{}", output.stderr);
        let output = scene.run(&["run", "--plan", "nothing.toml"]);
        assert_eq!(output.code, 2);
        assert!(
            output.stderr.contains("failed to read the plan"),
            "{}",
            output.stderr
        );
    }
}
