//! Invalid input causes exit code 2, and a missing host prerequisite causes exit code 4. Neither leaves a run directory
//! behind.

use keyquake_test_support::{Scene, run_dirs};
use std::net::TcpListener;

/// Asserts that a command exits with `code` without panicking, and that its error contains all `fragments`.
fn refused(scene: &Scene, args: &[&str], code: i32, fragments: &[&str]) {
    let output = scene.run(args);
    assert_eq!(output.code, code, "{args:?}");
    for fragment in fragments {
        assert!(
            output.stderr.contains(fragment),
            "{args:?} must print {fragment:?}"
        );
    }
    assert_eq!(output.stderr.matches("panicked").count(), 0);
}

#[test]
fn rejects_a_missing_run() {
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
fn rejects_a_file_that_is_not_a_history() {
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
fn rejects_oversized_configuration_files() {
    let scene = Scene::new();
    let large = scene.file("large.toml", "#".repeat((8 << 20) + 1));
    let gate = scene.file(
        "gate.toml",
        "format = 1\nsystem = 'reference'\n[gate]\nrandom = 1\nbaseline = 'large.toml'\n",
    );
    let commands: [&[&str]; 8] = [
        &["run", "--plan", &large],
        &["campaign", &large, "--dry-run"],
        &["gate", &large, "--dry-run"],
        &["gate", &gate, "--dry-run"],
        &["store", "check", &large],
        &["plan", "--system", &large],
        &["findings", "--known", &large],
        &["matrix", "--table", &large],
    ];
    for args in commands {
        refused(&scene, args, 2, &["large.toml", "8 MiB"]);
    }
}

#[test]
fn rejects_invalid_plans() {
    let scene = Scene::new();
    let good = scene.run(&["plan", "--seed", "1", "--time", "10s"]).stdout;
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
    for (from, to, what, fragments) in mistakes {
        let bad = good.replacen(from, to, 1);
        assert_ne!(bad, good, "{what}: the plan must contain {from:?}");
        let file = scene.file("bad.toml", bad);
        refused(&scene, &["run", "--plan", &file], 2, fragments);
    }
    refused(
        &scene,
        &["run", "--plan", "no-such-plan.toml"],
        2,
        &["no-such-plan.toml"],
    );
    assert!(
        run_dirs(&scene.dir.path().join("runs")).is_empty(),
        "no run was started"
    );
}

#[test]
fn rejects_unknown_names_and_values() {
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
        run_dirs(&scene.dir.path().join("runs")).is_empty(),
        "no run was started"
    );
}

#[test]
fn reports_a_port_in_use() {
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
        &[&format!("127.0.0.1:{port}"), "is in use: stop the process"],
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
fn partitions_require_namespaces() {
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
        &["cannot run partition", "namespaces", "remove"],
    );
}

#[test]
fn reports_an_unwritable_results_directory() {
    let scene = Scene::new();
    let file = scene.file("occupied", "not a folder");
    refused(
        &scene,
        &["run", "--faults", "none", "--results", &file],
        4,
        &["occupied"],
    );
}
