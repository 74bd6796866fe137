//! `keyquake campaign` without trials: rejected input and dry runs. `tests/fake_runner` has the tests with trials.

use keyquake_test_support::Scene;

#[test]
fn what_no_trial_can_have_is_refused_before_anything_starts() {
    let scene = Scene::new();
    for (file, expected) in [
        (
            "format = 1\n[combine]\nfaults = [\"kil\"]",
            "did you mean `kill`",
        ),
        (
            "format = 1\n[combine]\nrelease = [\"6f\", \"7a\"]",
            "no trial can have `7a`",
        ),
        ("format = 1\ntime = \"5m\"", "too short for one trial"),
        (
            "format = 1\n[[plan]]\nfile = \"none.toml\"\nevery = 2",
            "none.toml",
        ),
    ] {
        scene.file("campaign.toml", file);
        let said = scene.say(&["campaign", "campaign.toml", "--time", "1m"]);
        assert_eq!(said.code, 2, "{file}");
        assert!(said.stderr.contains(expected), "{file}: {}", said.stderr);
    }
    let said = scene.say(&["findings", "show", "F-0000"]);
    assert_eq!(said.code, 2);
    assert!(said.stderr.contains("no finding F-0000"), "{}", said.stderr);
}

#[test]
fn a_dry_run_tells_what_would_run_and_makes_nothing() {
    let scene = Scene::new();
    let plan = "format = 1\nseed = 1\ntime = \"9s\"\n\
        faults = [{ at = \"1s\", for = \"1s\", fault = \"kill\", target = \"n1\" }]\n\
        [cluster]\nsystem = \"reference\"\nnodes = 3\n[[workloads]]\nname = \"register\"\n";
    scene.file("plan.toml", plan);
    let file = "format = 1\ntime = \"45s\"\nbinary = [\"6e=./none\"]\n\
        [combine]\nrelease = [\"6f\", \"6e\"]\nfaults = [\"kill\"]\n\
        [gate]\nrandom = 2\nlimit = \"1m\"\n[[plan]]\nfile = \"plan.toml\"\n";
    scene.file("night.toml", file);
    let night = "campaign night.toml --time 1h --side-by-side 2 --dry-run";
    let night: Vec<&str> = night.split(' ').collect();
    let said = scene.say(&night);
    assert_eq!(said.code, 0, "{}", said.stderr);
    for part in [
        "about 120 trials, 2 at a time, in 1h",
        "plan.toml     9 s  kill; once in 10 trials",
        "release     6e",
        "not known before the first trial",
        "there is no such program",
    ] {
        assert!(said.stdout.contains(part), "{part}: {}", said.stdout);
    }
    let gate = scene
        .say(&["gate", "night.toml", "--dry-run", "--json"])
        .json();
    let trials = gate["trials"].as_array().expect("a list");
    assert_eq!(trials.len(), 3, "{gate}");
    assert_eq!(trials[0]["what"], "kill");
    // 9 s and twice 45 s, each with 15 s around, two at a time.
    assert_eq!(gate["takes_s"], 72);
    assert!(!scene.dir.path().join("runs").exists());
}

#[test]
fn a_share_or_shard_that_can_t_be_is_refused() {
    let scene = Scene::new();
    let file = scene.file(
        "nightly.toml",
        "format = 1\ntime = \"6s\"\nshare = \"share\"\n",
    );
    let campaign = |more: &[&str]| scene.say(&[&["campaign", &file], more].concat());
    for (words, why) in [
        (&["--shard", "4/3"][..], "more than the number of shards"),
        (&["--share", "/none/such/folder"], "there is no folder"),
        (&["--job", "a/b"], "letters, digits"),
    ] {
        let said = campaign(words);
        assert_eq!(said.code, 2, "{}", said.stderr);
        assert!(said.stderr.contains(why), "{why}: {}", said.stderr);
    }
    std::fs::create_dir(scene.dir.path().join("empty")).expect("a folder");
    let said = scene.say(&["merge", "empty"]);
    assert_eq!(said.code, 2, "{}", said.stderr);
    assert!(
        said.stderr.contains("no machine has left results"),
        "{}",
        said.stderr
    );
}
