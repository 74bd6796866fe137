//! `keyquake replay` on many machines: `keyquake merge` has one rate of all trials.

use std::fs;

use serde_json::Value;

use crate::repeat::PLAN;
use keyquake_test_support::{Scene, leftovers};

#[test]
fn shards_of_a_replay_have_one_rate() {
    let scene = Scene::new();
    scene.file("plan.toml", PLAN);
    assert_eq!(scene.say(&["run", "--plan", "plan.toml"]).code, 1);
    let finding = scene.say(&["findings", "--json"]).json()[0].clone();
    let id = finding["id"].as_str().expect("a name");
    let shard = |shard: &str, results: &str| {
        let words = [
            "replay",
            id,
            "--times",
            "3",
            "--shard",
            shard,
            "--share",
            "share",
            "--job",
            "rate",
            "--results",
            results,
            "--json",
        ];
        scene.say(&words)
    };
    let merge = |more: &[&str]| scene.say(&[&["merge", "share", "--job", "rate"], more].concat());

    let first = shard("1/2", "runs");
    assert_eq!(first.code, 0, "{}", first.stderr);
    let line = "shard 1/2 (by --shard) of job rate: 0 trials";
    assert!(first.stderr.contains(line), "{}", first.stderr);
    let first = first.json();
    assert_eq!(
        (&first["trials"], &first["verdict"]),
        (&2.into(), &Value::Null)
    );
    let half = merge(&["--json"]);
    assert_eq!(half.code, 3, "{}", half.stdout);
    let lacks = half.json()["lacks"][0].clone();
    let lacks = lacks.as_str().expect("a text");
    assert!(
        lacks.starts_with("1 of 2 shards never began (2)"),
        "{lacks}"
    );

    // A machine without the finding's run.
    let other = shard("2/2", "other");
    assert_eq!(other.code, 2, "{}", other.stderr);
    assert!(
        other.stderr.contains("keyquake findings pin"),
        "{}",
        other.stderr
    );

    let second = shard("0/2", "runs").json();
    assert_eq!(second["part"]["shard"], "2/2");
    let whole = merge(&["--json"]);
    assert_eq!(whole.code, 0, "{}", whole.stdout);
    let whole = whole.json();
    let number = |answer: &Value, field: &str| answer[field].as_u64().expect("a number");
    let shown = number(&first, "shown") + number(&second, "shown");
    assert_eq!(
        (number(&whole, "trials"), number(&whole, "shown")),
        (3, shown)
    );
    let alone = scene.say(&["replay", id, "--times", "1", "--json"]).json();
    let fields = |answer: &Value| -> Vec<String> {
        let fields = answer.as_object().expect("fields").keys();
        fields.cloned().collect()
    };
    assert_eq!(fields(&whole), fields(&alone));
    let text = merge(&[]).stdout;
    let rate = format!("came back in {shown} of 3 trials");
    assert!(text.contains(&rate), "{text}");

    // What is settled does not run again, and counts once.
    let again = shard("1/2", "runs");
    assert!(again.stderr.contains("of job rate: 2 trials"));
    assert!(!again.stderr.contains("under way"), "{}", again.stderr);
    assert_eq!(merge(&["--json"]).json(), whole);

    // A plan that is kept knows the rate: by the job, and by the replay on one machine.
    assert_eq!(scene.say(&["findings", "pin", id, "kept.toml"]).code, 0);
    let kept = fs::read_to_string(scene.dir.path().join("kept.toml")).expect("a plan");
    let frequency = format!("shown = {}\ntrials = 4\n", shown + number(&alone, "shown"));
    assert!(kept.contains(&frequency), "{kept}");
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
}

#[test]
fn a_replay_that_no_job_can_have_is_refused() {
    let scene = Scene::new();
    let must = "[must]\nshow = \"F-3k9q\"\n";
    scene.file("plan.toml", format!("{PLAN}{must}"));
    fs::create_dir_all(scene.dir.path().join("share/gates/build-1")).expect("a folder");
    scene.file("share/gates/build-1/0001-x-y.json", "{}");
    for (words, why) in [
        (&["--shard", "1/2"][..], "give --share too"),
        (
            &["--share", "share", "--until-found"],
            "--until-found works on one machine",
        ),
        (
            &["--share", "share", "--job", "build-1"],
            "has a gate named build-1",
        ),
    ] {
        let said = scene.say(&[&["replay", "plan.toml"], words].concat());
        assert_eq!(said.code, 2, "{}", said.stderr);
        assert!(said.stderr.contains(why), "{why}: {}", said.stderr);
    }
}
