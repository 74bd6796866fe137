//! Arguments of a run: faults that can't be tried, misspelt names, and the command that repeats it.

use std::path::Path;
use std::process::Command;

use keyquake_test_support::{CommandOutput, Scene, binary, run_folders, verdict_of};

#[test]
fn a_fault_that_was_asked_for_and_never_tried_is_no_pass() {
    let scene = Scene::new();
    let run = ["run", "--seed", "6", "--time", "3s", "--json", "--faults"];
    let said = scene.say(&[&run[..], &["pause"]].concat());
    assert_eq!(said.code, 3);
    assert!(said.stderr.contains("--time 6s is enough"));
    let judgement = said.json();
    assert_eq!(verdict_of(&judgement, "SELF-NONEMPTY"), "inconclusive");
    let reason = judgement.to_string();
    assert!(reason.contains("not tried, though asked for by name: `pause`"));
    // The stored run knows it too, and so does its plan.
    assert_eq!(scene.say(&["check", "latest"]).code, 3);
    let plan = scene.run_folder().join("plan.toml");
    let plan = std::fs::read_to_string(plan).expect("a plan");
    assert!(plan.contains("untried = [\"pause\"]"), "{plan}");
}

#[test]
fn a_run_of_no_time_is_refused_without_a_warning() {
    let scene = Scene::new();
    let said = scene.say(&["run", "--time", "0s"]);
    assert_eq!(said.code, 2);
    assert!(said.stderr.contains("from 1s to 7days"), "{}", said.stderr);
    assert!(!said.stderr.contains("warning"), "{}", said.stderr);
}

#[test]
fn the_plan_of_a_run_is_run_again_by_its_name() {
    let scene = Scene::new();
    let first = ["run", "--seed", "8", "--time", "2s", "--faults", "none"];
    scene.say(&first);
    let run = scene.run_folder();
    let id = run.file_name().and_then(|id| id.to_str()).expect("an id");
    scene.say(&["run", "--seed", "9", "--time", "1s", "--faults", "none"]);
    // Each of several runs can be named.
    let folder = run.to_str().expect("UTF-8");
    for name in [id, folder, "latest"] {
        let said = scene.say(&["run", "--plan", name]);
        assert!([0, 3].contains(&said.code), "{name}: {}", said.stderr);
        let runs = run_folders(&scene.dir.path().join("runs"));
        let newest = runs.iter().max().expect("a run");
        let plan = |folder: &Path| std::fs::read(folder.join("plan.toml")).expect("a plan");
        assert_eq!(plan(newest), plan(&run), "{name}");
    }
    let said = scene.say(&["run", "--plan", "nothing"]);
    assert_eq!(said.code, 2);
    let expected = "nothing is neither a plan nor a run";
    assert!(said.stderr.contains(expected), "{}", said.stderr);
    let said = scene.say(&["run", "--plan", "nothing.toml"]);
    assert_eq!(said.code, 2);
    assert!(
        said.stderr.contains("failed to read the plan"),
        "{}",
        said.stderr
    );
}

#[test]
fn lists_may_have_blanks_and_must_not_be_empty() {
    let scene = Scene::new();
    let plan = |faults: &str| {
        scene
            .say(&["plan", "--seed", "1", "--faults", faults])
            .stdout
    };
    assert_eq!(plan(" kill , pause"), plan("kill,pause"));
    for option in [
        "--faults",
        "--workload",
        "--bug",
        "--release",
        "--nodes",
        "--results",
        "--protocol",
    ] {
        let said = scene.say(&["run", option, ""]);
        assert_eq!(said.code, 2, "{option}");
        assert!(!said.stderr.is_empty(), "{option}");
    }
    let none = scene.say(&["plan", "--nodes", "1", "--faults", "partition"]);
    assert_eq!(none.code, 2);
    assert!(none.stderr.contains("`partition` needs at least"));
}

#[test]
fn a_misspelt_name_names_the_nearest() {
    let scene = Scene::new();
    for (words, meant) in [
        (["--faults", "puase"], "pause"),
        (["--faults", "partitions"], "partition"),
        (["--workload", "registre"], "register"),
        (["--bug", "stale-raed"], "stale-read"),
        (["--release", "6bb"], "6b"),
    ] {
        let said = scene.say(&[&["plan"], &words[..]].concat());
        assert_eq!(said.code, 2, "{words:?}");
        assert!(
            said.stderr.contains(&format!("did you mean `{meant}`?")),
            "{words:?}"
        );
    }
    // The error names the nearest name, not all names.
    let said = scene.say(&["run", "--bug", "stale-raed"]).stderr;
    assert!(said.len() < 200, "{said}");
    let good = scene.say(&["plan", "--seed", "1"]).stdout;
    for (name, misspelt) in [
        ("pause", "puase"),
        ("register", "registre"),
        ("reference", "refrence"),
        ("nodes", "nods"),
    ] {
        let file = scene.file("plan.toml", good.replacen(name, misspelt, 1));
        let said = scene.say(&["run", "--plan", &file]);
        assert_eq!(said.code, 2, "{misspelt}");
        assert!(
            said.stderr.contains(&format!("did you mean `{name}`?")),
            "{misspelt}"
        );
    }
}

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
    scene.say(&run);
    let new = scene.dir.path().join("it's moved");
    std::fs::rename(&old, &new).expect("a move");
    let new_root = new.to_str().expect("UTF-8");
    let report = scene.say(&["report", "latest", "--results", new_root]);
    let repeat = report
        .stdout
        .lines()
        .find_map(|line| line.strip_prefix("repeat  "));
    let repeat = repeat.expect("the report says how to repeat the run");
    let program = binary().to_str().expect("UTF-8");
    let repeat = repeat.replacen("keyquake", program, 1);
    let root = scene.dir.path().join("again");
    let mut shell = Command::new("bash");
    let shell = shell
        .args(["-c", &repeat])
        .current_dir("/")
        .env("KEYQUAKE_RESULTS", &root);
    let said = CommandOutput::of(shell.output().expect("bash runs"));
    let again = run_folders(&root);
    assert_eq!(again.len(), 1, "{repeat}: {}", said.stderr);
    let plan = |folder: &Path| std::fs::read(folder.join("plan.toml")).expect("a plan");
    assert_eq!(plan(&again[0]), plan(&run_folders(&new)[0]));
}

#[test]
fn an_empty_variable_counts_as_not_set() {
    let scene = Scene::new();
    let mut list = scene.keyquake(&["list"]);
    let said = CommandOutput::of(
        list.env("KEYQUAKE_RESULTS", "")
            .output()
            .expect("keyquake starts"),
    );
    assert_eq!(said.code, 0, "{}", said.stderr);
    assert!(
        said.stdout.contains("no runs in results/runs"),
        "{}",
        said.stdout
    );
}
