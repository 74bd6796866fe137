//! `keyquake replay`, `shrink`, `bisect` and `findings pin`: a seeded bug comes back, in a smaller plan, from the
//! release on that brings it.

use std::path::Path;

use keyquake_test_support::{Scene, leftovers, run_folders};

/// Followers drop writes in any case, so the faults and the second workload can be left out.
pub const PLAN: &str = r#"
format = 1
seed = 1
time = "7s"
faults = [
  { at = "1s", for = "1s", fault = "pause", target = "n2" },
  { at = "4s", fault = "transfer", target = "n1" },
]

[cluster]
system = "reference"
nodes = 3
release = "6d"
bugs = ["drops-writes-from-6d"]

[[workloads]]
name = "register"
rate = 100.0

[[workloads]]
name = "append"
rate = 50.0
"#;

#[test]
fn a_finding_comes_back_in_a_smaller_plan_and_from_one_release_on() {
    let scene = Scene::new();
    scene.file("plan.toml", PLAN);
    assert_eq!(scene.say(&["run", "--plan", "plan.toml"]).code, 1);
    let finding = scene.say(&["findings", "--json"]).json()[0].clone();
    let id = finding["id"].as_str().expect("a name");

    let words = ["replay", "latest", "--times", "2", "--json"];
    let replay = scene.say(&words).json();
    assert!(replay["shown"] == 2 && replay["trials"] == 2, "{replay}");

    // One trial that shows it is enough, and stays; a release without the bug gets a hint.
    let found = scene.say(&["replay", id, "--until-found", "--json"]).json();
    assert_eq!(found["shown"], 1, "{found}");
    let run = found["run"].as_str().expect("a folder");
    assert!(Path::new(run).join("report.html").is_file(), "{found}");
    std::fs::remove_dir_all(run).expect("it is there");
    let other = scene.say(&["replay", id, "--release", "6b", "--times", "1"]);
    let hint = format!("try      it may be rare: `keyquake replay {id} --until-found`");
    assert!(other.stdout.contains(&hint), "{}", other.stdout);

    let small = scene.say(&["shrink", id, "--trials", "40", "--out", "small.toml"]);
    assert_eq!(small.code, 0, "{}", small.stderr);
    let text = std::fs::read_to_string(scene.dir.path().join("small.toml")).expect("a plan");
    assert!(text.starts_with(&format!("# Shows {id} in ")), "{text}");
    assert!(!text.contains("faults"), "{text}");
    assert_eq!(text.matches("[[workloads]]").count(), 1, "{text}");
    let replay = scene.say(&["replay", "small.toml", "--times", "1", "--json"]);
    assert_eq!(replay.json()["finding"], id, "{}", replay.stderr);
    // The run that shows it is kept, and is the shortest.
    assert_eq!(run_folders(&scene.dir.path().join("runs")).len(), 2);
    let again = scene.say(&["shrink", id, "--out", "small.toml"]);
    assert_eq!(again.code, 2);
    let refused = again.stderr;
    assert!(refused.contains("is there already"), "{refused}");

    let words = ["bisect", id, "--release", "6b,6c,6d,6e", "--json"];
    let first = scene.say(&words).json();
    assert_eq!(first["first"], "6d", "{first}");
    // Without an order in time, the bug is mended the other way round.
    let words = ["bisect", id, "--mended", "--release", "6e,6d,6c", "--json"];
    let mended = scene.say(&words).json();
    assert_eq!(mended["first_without"], "6c", "{mended}");

    let pin = format!("findings pin {id} kept.toml --on 6d --valid-from 6e");
    let pin: Vec<&str> = pin.split(' ').collect();
    assert_eq!(scene.say(&pin).code, 0);
    // Shrinking has counted how often the plan shows it, so it is run as often as that takes.
    let text = std::fs::read_to_string(scene.dir.path().join("kept.toml")).expect("a plan");
    let (rest, _) = text.split_once("[must.frequency]").expect("a frequency");
    let replay = scene.say(&["replay", "kept.toml"]);
    assert_eq!(replay.code, 0, "{}{}", replay.stdout, replay.stderr);
    let always = format!("{rest}[must.frequency]\nshown = 10\ntrials = 10\n");
    scene.file("always.toml", always);
    let replay = scene.say(&["replay", "always.toml", "--release", "6e", "--json"]);
    assert_eq!((replay.code, &replay.json()["trials"]), (1, &2.into()));
    let unordered = scene.say(&["replay", "kept.toml", "--release", "main"]);
    assert_eq!(unordered.code, 2);
    let refused = unordered.stderr;
    assert!(refused.contains("older or newer than `6e`"), "{refused}");
    let pin = ["findings", "pin", id, "other.toml", "--valid-from", "main"];
    assert_eq!(scene.say(&pin).code, 2);
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
}

#[test]
fn what_can_not_be_looked_at_again_is_said() {
    let scene = Scene::new();
    scene.file("plan.toml", PLAN);
    for (words, expected) in [
        (&["replay", "latest"][..], "no runs"),
        (&["shrink", "F-0000"], "no finding F-0000"),
        (&["replay", "plan.toml"], "says nothing of a finding"),
        (&["bisect", "latest"], "nothing to choose from"),
    ] {
        let said = scene.say(words);
        assert_eq!(said.code, 2, "{words:?}");
        assert!(said.stderr.contains(expected), "{words:?}: {}", said.stderr);
    }
}
