//! Tests of `keyquake campaign` that run no trials: rejected input and dry runs. `tests/fake_runner` has the tests with
//! trials.

use keyquake_test_support::Scene;

#[test]
fn rejects_invalid_campaigns_before_starting() {
    let scene = Scene::new();
    for (file, expected) in [
        (
            "format = 1\n[combine]\nfaults = [\"kil\"]",
            "did you mean `kill`",
        ),
        (
            "format = 1\n[combine]\nrelease = [\"6f\", \"7a\"]",
            "`7a` cannot be used in any trial",
        ),
        ("format = 1\ntime = \"5m\"", "too short for one trial"),
        (
            "format = 1\n[[plan]]\nfile = \"none.toml\"\nevery = 2",
            "none.toml",
        ),
    ] {
        scene.file("campaign.toml", file);
        let output = scene.run(&["campaign", "campaign.toml", "--time", "1m"]);
        assert_eq!(output.code, 2, "{file}");
        assert!(
            output.stderr.contains(expected),
            "{file}: {}",
            output.stderr
        );
    }
    let output = scene.run(&["findings", "show", "F-0000"]);
    assert_eq!(output.code, 2);
    assert!(
        output.stderr.contains("no finding F-0000"),
        "{}",
        output.stderr
    );
}

#[test]
fn dry_run_describes_the_trials_and_creates_nothing() {
    let scene = Scene::new();
    let plan = "format = 1\nseed = 1\ntime = \"9s\"\n\
        faults = [{ at = \"1s\", for = \"1s\", fault = \"kill\", target = \"n1\" }]\n\
        [cluster]\nsystem = \"reference\"\nnodes = 3\n[[workloads]]\nname = \"register\"\n";
    scene.file("plan.toml", plan);
    let file = "format = 1\ntime = \"45s\"\nbinary = [\"6e=./none\"]\n\
        [combine]\nrelease = [\"6f\", \"6e\"]\nfaults = [\"kill\"]\n\
        [gate]\nrandom = 2\nlimit = \"1m\"\n[[plan]]\nfile = \"plan.toml\"\n";
    scene.file("night.toml", file);
    let night = "campaign night.toml --time 1h --parallel 2 --dry-run";
    let night: Vec<&str> = night.split(' ').collect();
    let output = scene.run(&night);
    // The trials are listed even though the campaign would be refused.
    assert_eq!(output.code, 2, "{}", output.stderr);
    assert!(output.stderr.contains("./none: No such file"));
    for part in [
        "about 120 trials, 2 at a time, for a total of 1h",
        "plan.toml     9 s  kill; once every 10 trials",
        "release     6e",
        "unknown until a trial has run",
    ] {
        assert!(output.stdout.contains(part), "{part}: {}", output.stdout);
    }
    let gate = scene
        .run(&["gate", "night.toml", "--dry-run", "--json"])
        .json();
    let trials = gate["trials"].as_array().expect("a list");
    assert_eq!(trials.len(), 3, "{gate}");
    assert_eq!(trials[0]["what"], "kill");
    // The estimated duration covers one trial of 9 s and two of 45 s. Each has 15 s of overhead, and two run at a time.
    assert_eq!(gate["takes_s"], 72);
    assert!(!scene.dir.path().join("runs").exists());
}

#[test]
fn rejects_invalid_share_shard_and_job() {
    let scene = Scene::new();
    let file = scene.file(
        "nightly.toml",
        "format = 1\ntime = \"6s\"\nshare = \"share\"\n",
    );
    let campaign = |more: &[&str]| scene.run(&[&["campaign", &file], more].concat());
    for (args, why) in [
        (&["--shard", "4/3"][..], "more than the number of shards"),
        (
            &["--share", "/none/such/folder"],
            "failed to create the shared results directory",
        ),
        (&["--job", "a/b"], "letters, digits"),
    ] {
        let output = campaign(args);
        assert_eq!(output.code, 2, "{}", output.stderr);
        assert!(output.stderr.contains(why), "{why}: {}", output.stderr);
    }
    std::fs::create_dir(scene.dir.path().join("empty")).expect("a directory");
    let output = scene.run(&["merge", "empty"]);
    assert_eq!(output.code, 2, "{}", output.stderr);
    assert!(
        output.stderr.contains("empty contains no results"),
        "{}",
        output.stderr
    );
}
