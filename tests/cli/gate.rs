//! `keyquake gate`: a clean build passes, and each seeded bug, a slower store and a forgotten plan keep it back.

use std::path::Path;

use serde_json::Value;

use keyquake_test_support::Scene;

/// A plan of the matrix, with a seeded bug or without.
fn plan(scene: &Scene, name: &str, below: &str, bug: Option<&str>) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/plans");
    let text = std::fs::read_to_string(path.join(below)).expect("a plan");
    let bugs = bug.map_or(String::new(), |bug| format!("bugs = [\"{bug}\"]\n"));
    let text = text.replace("[cluster]\n", &format!("[cluster]\n{bugs}"));
    scene.file(name, text);
}

/// Kind and name of each problem.
fn problems(report: &Value) -> Vec<(&str, &str)> {
    let problems = report["problems"].as_array().expect("a list").iter();
    problems
        .map(|one| {
            let text = |field: &str| one[field].as_str().expect("a text");
            (text("kind"), text("name"))
        })
        .collect()
}

#[test]
fn a_build_is_compared_with_the_last_release() {
    let scene = Scene::new();
    plan(&scene, "a.toml", "matrix/values-sealed.toml", None);
    plan(&scene, "b.toml", "matrix/nothing-happens.toml", None);
    let gate = "format = 1\ntime = \"5s\"\n[combine]\nfaults = [\"none\"]\n\
                [gate]\nbaseline = \"baseline.json\"\nslower = 3.0\n";
    let a = "[[plan]]\nfile = \"a.toml\"\n";
    let b = "[[plan]]\nfile = \"b.toml\"\n";
    scene.file("gate.toml", format!("{gate}random = 1\n{a}{b}"));
    let first = scene.say(&["gate", "gate.toml"]);
    assert_eq!(first.code, 2, "there is no baseline: {}", first.stderr);
    assert!(first.stderr.contains("--save-baseline"), "{}", first.stderr);
    let words = ["gate", "gate.toml", "--save-baseline", "--json"];
    let first = scene.say(&words);
    assert_eq!(first.code, 0, "{}{}", first.stdout, first.stderr);
    let names = first.json()["trials"].as_array().expect("a list").len();
    assert_eq!(names, 3);
    let junit = std::fs::read_to_string(scene.dir.path().join("runs/gate/junit.xml"));
    let junit = junit.expect("a report");
    assert!(junit.contains("tests=\"3\" failures=\"0\""), "{junit}");

    // As if the last release had been a hundred times as fast.
    let baseline = scene.dir.path().join("baseline.json");
    let text = std::fs::read(&baseline).expect("it was written");
    let mut fast: Value = serde_json::from_slice(&text).expect("JSON");
    let speed = &mut fast["plans"]["a.toml"]["operations_per_s"];
    *speed = (speed.as_f64().expect("a number") * 100.0).into();
    scene.file("baseline.json", fast.to_string());
    scene.file("gate.toml", format!("{gate}{a}"));
    let second = scene.say(&["gate", "gate.toml", "--json"]);
    assert_eq!(second.code, 1, "{}", second.stdout);
    let repeated = "a.toml is valid; it is repeated alone";
    assert!(second.stderr.contains(repeated), "{}", second.stderr);
    let expected = [("missing", "b.toml"), ("slower", "a.toml")];
    assert_eq!(problems(&second.json()), expected);
}

#[test]
fn shards_of_a_gate_have_one_verdict() {
    let scene = Scene::new();
    let nothing = "matrix/nothing-happens.toml";
    plan(&scene, "a.toml", nothing, None);
    plan(&scene, "b.toml", nothing, None);
    let plans = ["a.toml", "b.toml"].map(|file| format!("[[plan]]\nfile = \"{file}\"\n"));
    scene.file("gate.toml", format!("format = 1\n{}", plans.concat()));
    let alone = scene.say(&["gate", "gate.toml", "--shard", "1/2"]);
    assert_eq!(alone.code, 2, "{}", alone.stderr);
    assert!(
        alone.stderr.contains("give --share too"),
        "{}",
        alone.stderr
    );

    let run = |shard: &str| {
        let words = [
            "--shard", shard, "--share", "share", "--job", "build-1", "--json",
        ];
        let said = scene.say(&[&["gate", "gate.toml"], &words[..]].concat());
        assert_eq!(said.code, 0, "{}{}", said.stdout, said.stderr);
        said
    };
    let merge = || {
        scene.say(&[
            "merge",
            "share",
            "--results",
            "merged",
            "--job",
            "build-1",
            "--json",
        ])
    };
    let first = run("1/2").json();
    assert_eq!(first["part"]["shard"], "1/2");
    assert_eq!(first["trials"].as_array().expect("a list").len(), 1);
    let half = merge();
    assert_eq!(half.code, 3, "{}", half.stdout);
    assert_eq!(problems(&half.json()), [("shard", "shards")]);

    run("0/2");
    let whole = merge();
    assert_eq!(whole.code, 0, "{}{}", whole.stdout, whole.stderr);
    let trials = whole.json()["trials"].clone();
    let trials = trials.as_array().expect("a list");
    assert_eq!(trials.len(), 2);
    let merged = scene.dir.path().join("merged");
    for trial in trials {
        let run = trial["run"].as_str().expect("an id");
        assert!(merged.join(run).join("report.html").is_file(), "{run}");
    }
    for file in ["gate.html", "junit.xml", "baseline.json"] {
        assert!(merged.join("gate").join(file).is_file(), "{file}");
    }
    // What is settled does not run again.
    let again = run("1/2");
    assert!(again.stderr.contains("has run before"), "{}", again.stderr);
    assert_eq!(merge().json()["trials"], whole.json()["trials"]);
}

#[test]
fn an_accepted_bug_passes_and_hides_no_other_one() {
    let scene = Scene::new();
    let (short, long) = (
        "matrix/cut-off-leader.toml",
        "matrix/leader-cut-off-for-long.toml",
    );
    plan(&scene, "accepted.toml", short, Some("stale-read"));
    plan(&scene, "new.toml", long, Some("late-local-read"));
    let gate = "format = 1\nknown = \"known.toml\"\n[[plan]]\nfile = \"accepted.toml\"\n";
    scene.file("gate.toml", gate);
    let words = ["gate", "gate.toml", "--json"];
    assert_eq!(scene.say(&words).code, 1);
    // Earlier versions gave this name to all stale reads.
    let accept = "findings accept F-taq6 --because issue-1 --until 2100-01-01 --known known.toml";
    let accept: Vec<&str> = accept.split(' ').collect();
    assert_eq!(scene.say(&accept).code, 0);

    let new = "[[plan]]\nfile = \"new.toml\"\n";
    scene.file("gate.toml", format!("{gate}{new}"));
    let said = scene.say(&words);
    assert_eq!(said.code, 1, "{}", said.stdout);
    let report = said.json();
    assert_eq!(problems(&report), [("finding", "F-wv55")]);
    let trials = report["trials"].as_array().expect("a list");
    let trial = |name: &str| {
        let mut trials = trials.iter();
        trials.find(|one| one["name"] == name).expect("it ran")
    };
    assert_eq!(trial("accepted.toml")["accepted"][0], "F-9ma1");
    assert_eq!(report["problems"][0]["run"], trial("new.toml")["run"]);
    assert_eq!(report["accepted_because"][0]["until"], "2100-01-01");
}

#[test]
fn each_seeded_bug_keeps_a_build_back() {
    let scene = Scene::new();
    let sealed = "matrix/values-sealed.toml";
    let foreign = "rollout/guard-foreign-kek.toml";
    let bugs = [
        ("cleartext-values", sealed, "ENC-PLAIN"),
        ("nonce-of-another", sealed, "ENC-NONCE-FORM"),
        ("sidecar-late", sealed, "ENC-SIDECAR-DURABLE"),
        ("kek-in-log", sealed, "ENC-KEYS-SECRET"),
        ("guard-skips-kek", foreign, "ROL-REFUSE"),
    ];
    let mut gate = "format = 1\n".to_owned();
    for (bug, below, _) in bugs {
        plan(&scene, &format!("{bug}.toml"), below, Some(bug));
        gate += &format!("[[plan]]\nfile = \"{bug}.toml\"\n");
    }
    scene.file("gate.toml", gate);
    let said = scene.say(&["gate", "gate.toml", "--side-by-side", "3", "--json"]);
    assert_eq!(said.code, 1, "{}", said.stderr);
    let report = said.json();
    for trial in report["trials"].as_array().expect("a list") {
        assert_eq!(trial["verdict"], "violated", "{trial}");
    }
    let found = problems(&report);
    let are_findings = found.iter().all(|(kind, _)| *kind == "finding");
    assert!(are_findings, "{found:?}");
    let texts: Vec<&str> = (report["problems"].as_array().expect("a list").iter())
        .map(|one| one["text"].as_str().expect("a text"))
        .collect();
    for (bug, _, invariant) in bugs {
        let is_told = texts.iter().any(|text| text.starts_with(invariant));
        assert!(is_told, "{bug}: {texts:#?}");
    }
}

#[test]
fn a_gate_that_asks_for_nothing_is_refused() {
    let scene = Scene::new();
    for (file, expected) in [
        ("format = 1\n", "asks for nothing"),
        ("format = 1\n[[plan]]\nfile = \"none.toml\"\n", "none.toml"),
        ("format = 1\n[gate]\nslower = 1.0\n", "above 1"),
    ] {
        scene.file("gate.toml", file);
        let said = scene.say(&["gate", "gate.toml"]);
        assert_eq!(said.code, 2, "{file}");
        assert!(said.stderr.contains(expected), "{file}: {}", said.stderr);
    }
}
