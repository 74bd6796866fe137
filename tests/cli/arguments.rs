//! Arguments of a run: faults that cannot be injected, lists, and misspelled names.

use keyquake_test_support::{CommandOutput, Scene, verdict_of};

#[test]
fn requested_fault_that_is_never_injected_is_inconclusive() {
    let scene = Scene::new();
    let run = ["run", "--seed", "6", "--time", "3s", "--json", "--faults"];
    let output = scene.run(&[&run[..], &["pause"]].concat());
    assert_eq!(output.code, 3);
    assert!(output.stderr.contains("--time 6s is enough"));
    let result = output.json();
    assert_eq!(verdict_of(&result, "SELF-NONEMPTY"), "inconclusive");
    let reason = result.to_string();
    assert!(reason.contains("requested but not injected: `pause`"));
    // The stored run and its plan also record that the fault was not injected.
    assert_eq!(scene.run(&["check", "latest"]).code, 3);
    let plan = scene.run_dir().join("plan.toml");
    let plan = std::fs::read_to_string(plan).expect("a plan");
    assert!(plan.contains("untried = [\"pause\"]"), "{plan}");
}

#[test]
fn rejects_zero_duration_without_a_warning() {
    let scene = Scene::new();
    let output = scene.run(&["run", "--time", "0s"]);
    assert_eq!(output.code, 2);
    assert!(
        output.stderr.contains("from 1s to 7days"),
        "{}",
        output.stderr
    );
    assert!(!output.stderr.contains("warning"), "{}", output.stderr);
}

#[test]
fn lists_allow_spaces_but_must_not_be_empty() {
    let scene = Scene::new();
    let plan = |faults: &str| {
        scene
            .run(&["plan", "--seed", "1", "--faults", faults])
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
        let output = scene.run(&["run", option, ""]);
        assert_eq!(output.code, 2, "{option}");
        assert!(!output.stderr.is_empty(), "{option}");
    }
    let none = scene.run(&["plan", "--nodes", "1", "--faults", "partition"]);
    assert_eq!(none.code, 2);
    assert!(none.stderr.contains("`partition` needs at least"));
}

#[test]
fn suggests_the_closest_name_for_a_typo() {
    let scene = Scene::new();
    for (args, suggestion) in [
        (["--faults", "puase"], "pause"),
        (["--faults", "partitions"], "partition"),
        (["--workload", "registre"], "register"),
        (["--bug", "stale-raed"], "stale-read"),
        (["--release", "6bb"], "6b"),
    ] {
        let output = scene.run(&[&["plan"], &args[..]].concat());
        assert_eq!(output.code, 2, "{args:?}");
        assert!(
            output
                .stderr
                .contains(&format!("did you mean `{suggestion}`?")),
            "{args:?}"
        );
    }
    // The error suggests only the closest name instead of listing all of them.
    let output = scene.run(&["run", "--bug", "stale-raed"]).stderr;
    assert!(output.len() < 200, "{output}");
    let good = scene.run(&["plan", "--seed", "1"]).stdout;
    for (name, misspelt) in [
        ("pause", "puase"),
        ("register", "registre"),
        ("reference", "refrence"),
        ("nodes", "nods"),
    ] {
        let file = scene.file("plan.toml", good.replacen(name, misspelt, 1));
        let output = scene.run(&["run", "--plan", &file]);
        assert_eq!(output.code, 2, "{misspelt}");
        assert!(
            output.stderr.contains(&format!("did you mean `{name}`?")),
            "{misspelt}"
        );
    }
}

#[test]
fn empty_environment_variable_is_ignored() {
    let scene = Scene::new();
    let mut list = scene.keyquake(&["list"]);
    let output = CommandOutput::of(
        list.env("KEYQUAKE_RESULTS", "")
            .output()
            .expect("keyquake starts"),
    );
    assert_eq!(output.code, 0, "{}", output.stderr);
    assert!(
        output.stdout.contains("no runs in results/runs"),
        "{}",
        output.stdout
    );
}
