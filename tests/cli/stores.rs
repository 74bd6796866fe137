//! Errors in store files.

use keyquake_test_support::Scene;
use std::fs;

const STORE: &str = r#"
format = 1
name = "liar"
ports = ["client"]

[start]
program = "sleep"
command = ["{binary}", "1000"]

[clients]
command = ["python3", "liar.py"]
can = ["read", "write"]
"#;

#[test]
fn store_file_errors_include_the_line() {
    let scene = Scene::new();
    let dir = scene.dir.path();
    for (wrong, right, expected) in [
        (
            "\"{binray}\"",
            "\"{binary}\"",
            "line 8: unknown placeholder {binray}; available here: {binary}",
        ),
        ("prots", "ports", "unknown field `prots`"),
        (
            "can = [\"read\"]",
            "can = [\"read\", \"write\"]",
            "needs at least \"read\" and \"write\"",
        ),
        ("format = 2", "format = 1", "the file has format 2"),
    ] {
        fs::write(dir.join("wrong.toml"), STORE.replacen(right, wrong, 1)).expect("written");
        let output = scene.run(&["plan", "--system", "wrong.toml"]);
        assert_eq!(output.code, 2, "{wrong}");
        assert!(
            output.stderr.contains(expected),
            "{wrong}: {}",
            output.stderr
        );
    }
    let output = scene.run(&["plan", "--system", "nothing.toml"]);
    assert_eq!(output.code, 2);
    assert!(
        output
            .stderr
            .contains("cannot use the store file nothing.toml"),
        "{}",
        output.stderr
    );
}

#[test]
fn plan_rejects_what_run_rejects() {
    let scene = Scene::new();
    for (args, expected) in [
        ("--snapshot-every 100", "does not support `snapshot-every`"),
        ("--encryption storage", "does not support disk encryption"),
        ("--bug stale-read", "has no seeded bugs"),
        ("--network loopback --faults partition", "namespaces"),
    ] {
        let command = format!("plan --system redis {args}");
        let output = scene.run(&command.split(' ').collect::<Vec<_>>());
        assert_eq!(output.code, 2, "{args}");
        assert!(output.stderr.contains(expected), "{}", output.stderr);
    }
}

#[test]
fn a_plan_uses_only_what_the_store_can_do() {
    let scene = Scene::new();
    let plan = |store: String, options: &[&str]| {
        scene.file("store.toml", store);
        scene.run(&[&["plan", "--system=store.toml", "--seed=1"], options].concat())
    };
    let rotates = |text: &str| {
        let store = STORE.replace("\"1000\"", "\"{encryption}\"")
            + &format!("[encryption]\ntext = '{text}'");
        plan(store, &["--encryption=storage"])
            .stdout
            .contains("rotate-key")
    };
    assert_eq!(
        ["{key}", "{key},{previous-key}"].map(rotates),
        [false, true]
    );

    let redis = STORE.replace("command = [\"python3\", \"liar.py\"]", "speaks = 'redis'");
    assert_eq!(plan(redis.clone(), &["--workload=stream"]).code, 2);
    assert_eq!(
        plan(
            redis.replace("\"write\"", "\"write\", \"streams\""),
            &["--workload=stream"]
        )
        .code,
        0
    );
}
