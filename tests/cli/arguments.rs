//! Arguments of a run: faults that cannot be injected, lists, and misspelled names.

use keyquake_test_support::{CommandOutput, Scene, verdict_of};

#[test]
fn requested_fault_that_is_never_injected_is_inconclusive() {
    let scene = Scene::new();
    let run = ["run", "--seed", "6", "--time", "3s", "--json", "--faults"];
    let said = scene.say(&[&run[..], &["pause"]].concat());
    assert_eq!(said.code, 3);
    assert!(said.stderr.contains("--time 6s is enough"));
    let judgement = said.json();
    assert_eq!(verdict_of(&judgement, "SELF-NONEMPTY"), "inconclusive");
    let reason = judgement.to_string();
    assert!(reason.contains("requested but not injected: `pause`"));
    // The stored run and its plan also record the omission.
    assert_eq!(scene.say(&["check", "latest"]).code, 3);
    let plan = scene.run_folder().join("plan.toml");
    let plan = std::fs::read_to_string(plan).expect("a plan");
    assert!(plan.contains("untried = [\"pause\"]"), "{plan}");
}

#[test]
fn rejects_zero_duration_without_a_warning() {
    let scene = Scene::new();
    let said = scene.say(&["run", "--time", "0s"]);
    assert_eq!(said.code, 2);
    assert!(said.stderr.contains("from 1s to 7days"), "{}", said.stderr);
    assert!(!said.stderr.contains("warning"), "{}", said.stderr);
}

#[test]
fn lists_allow_spaces_but_must_not_be_empty() {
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
fn suggests_the_closest_name_for_a_typo() {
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
    // The error suggests only the closest name instead of listing all of them.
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
fn empty_environment_variable_is_ignored() {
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

/// Scripts depend on the old names. Clap rejects an unknown option before it reaches `--help`.
#[test]
fn renamed_options_keep_their_old_names_as_hidden_aliases() {
    let scene = Scene::new();
    for (command, old, new) in [
        ("bisect --mended", "--mended", "--fixed"),
        ("check --picture p.svg", "--picture", "--diagram"),
        ("findings accept --because why", "--because", "--reason"),
        ("bisect --side-by-side 2", "--side-by-side", "--parallel"),
        ("campaign --side-by-side 2", "--side-by-side", "--parallel"),
        (
            "crash-points --side-by-side 2",
            "--side-by-side",
            "--parallel",
        ),
        ("gate --side-by-side 2", "--side-by-side", "--parallel"),
        ("matrix --side-by-side 2", "--side-by-side", "--parallel"),
        ("replay --side-by-side 2", "--side-by-side", "--parallel"),
        ("shrink --side-by-side 2", "--side-by-side", "--parallel"),
    ] {
        let args: Vec<&str> = command.split(' ').chain(["--help"]).collect();
        let help = scene.say(&args);
        assert_eq!(help.code, 0, "{command}: {}", help.stderr);
        assert!(help.stdout.contains(new), "{command}: {}", help.stdout);
        assert!(!help.stdout.contains(old), "{command}: {}", help.stdout);
    }
    assert_eq!(scene.say(&["bisect", "--unknown", "--help"]).code, 2);
}
