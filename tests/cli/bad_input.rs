//! Bad input is an error with exit code 2, a host that lacks something one with exit code 4, and neither leaves a run
//! behind.

use keyquake_test_support::{Scene, run_folders};
use std::net::TcpListener;

/// Runs a command and checks that it is refused with this code and these pieces of text.
fn refused(scene: &Scene, words: &[&str], code: i32, pieces: &[&str]) {
    let said = scene.say(words);
    assert_eq!(said.code, code, "{words:?}");
    for piece in pieces {
        assert!(said.stderr.contains(piece), "{words:?} says {piece:?}");
    }
    assert_eq!(said.stderr.matches("panicked").count(), 0);
}

#[test]
fn a_run_that_is_not_there() {
    let scene = Scene::new();
    for command in ["check", "report"] {
        refused(
            &scene,
            &[command, "20010101T000000Z-s1"],
            2,
            &["no runs in", "--results"],
        );
    }
}

#[test]
fn a_file_that_is_no_history() {
    let scene = Scene::new();
    let text = scene.file("shopping.txt", "eggs, milk, a power supply");
    refused(
        &scene,
        &["check", &text],
        2,
        &["shopping.txt", "not a keyquake history"],
    );
    let empty = scene.file("empty.kqh", "");
    refused(&scene, &["check", &empty], 2, &["empty.kqh"]);
}

#[test]
fn plans_with_mistakes() {
    let scene = Scene::new();
    let good = scene.say(&["plan", "--seed", "1", "--time", "10s"]).stdout;
    let mistakes: [(&str, &str, &str, &[&str]); 6] = [
        (
            "fault = \"",
            "fault = \"meteor-",
            "unknown fault",
            &["line", "meteor-", "kill", "pause"],
        ),
        ("format = 1", "format = 99", "newer format", &["99"]),
        (
            "nodes = 3",
            "nodes = 3\ncolour = \"red\"",
            "unknown field",
            &["line", "colour"],
        ),
        (
            "time = \"10s\"",
            "time = \"soon\"",
            "bad duration",
            &["line", "soon"],
        ),
        (
            "name = \"register\"",
            "name = \"ledger\"",
            "unknown workload",
            &["line", "ledger"],
        ),
        (
            "release = \"6f\"",
            "release = \"9z\"",
            "unknown release",
            &["9z", "6a"],
        ),
    ];
    for (from, to, what, pieces) in mistakes {
        let bad = good.replacen(from, to, 1);
        assert_ne!(bad, good, "{what}: the plan holds {from:?}");
        let file = scene.file("bad.toml", bad);
        refused(&scene, &["run", "--plan", &file], 2, pieces);
    }
    refused(
        &scene,
        &["run", "--plan", "no-such-plan.toml"],
        2,
        &["no-such-plan.toml"],
    );
    assert!(
        run_folders(&scene.dir.path().join("runs")).is_empty(),
        "nothing was begun"
    );
}

#[test]
fn unknown_names_and_values() {
    let scene = Scene::new();
    refused(
        &scene,
        &["run", "--faults", "meteor"],
        2,
        &["meteor", "kill"],
    );
    refused(
        &scene,
        &["run", "--workload", "ledger"],
        2,
        &["ledger", "register"],
    );
    refused(
        &scene,
        &["run", "--bug", "gremlin"],
        2,
        &["gremlin", "keyquake bugs"],
    );
    refused(&scene, &["run", "--release", "n7=6a"], 2, &["n7"]);
    refused(
        &scene,
        &["run", "--workload", "append", "--protocol", "grpc"],
        2,
        &["append", "grpc"],
    );
    refused(&scene, &["run", "--system", "elastickv"], 2, &["--binary"]);
    refused(
        &scene,
        &[
            "run",
            "--system",
            "elastickv",
            "--binary",
            "/no/such/program",
        ],
        2,
        &["/no/such/program"],
    );
    refused(&scene, &["run", "--time", "soon"], 2, &["soon"]);
    refused(&scene, &["run", "--nodes", "0"], 2, &["--nodes"]);
    assert!(
        run_folders(&scene.dir.path().join("runs")).is_empty(),
        "nothing was begun"
    );
}

#[test]
fn a_port_that_is_taken() {
    let scene = Scene::new();
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = taken.local_addr().expect("its address").port().to_string();
    refused(
        &scene,
        &[
            "run",
            "--network",
            "loopback",
            "--faults",
            "none",
            "--first-port",
            &port,
        ],
        4,
        &[&format!("127.0.0.1:{port}"), "taken"],
    );
    refused(
        &scene,
        &[
            "node",
            "--raftId",
            "n1",
            "--address",
            &format!("127.0.0.1:{port}"),
            "--raftBootstrap",
            "--raftDataDir",
            "data",
        ],
        1,
        &[&port],
    );
}

#[test]
fn partitions_without_namespaces() {
    let scene = Scene::new();
    refused(
        &scene,
        &[
            "run",
            "--network",
            "loopback",
            "--faults",
            "partition",
            "--time",
            "10s",
        ],
        4,
        &["namespaces", "--faults kill,pause"],
    );
}

#[test]
fn results_that_cannot_be_written() {
    let scene = Scene::new();
    let file = scene.file("occupied", "not a folder");
    refused(
        &scene,
        &["run", "--faults", "none", "--results", &file],
        4,
        &["occupied"],
    );
}
