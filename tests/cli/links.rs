//! Links that lose, delay or hold back packets, on the reference store.

use std::path::Path;

use keyquake_test_support::{Scene, verdict_of};

#[test]
fn a_store_lives_with_packets_that_come_late_or_never() {
    // Some systems let only root use it.
    if let Err(error) = keyquake_cluster::check_devices() {
        return println!("skipped: {error}");
    }
    let scene = Scene::new();
    let plan = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/plans/late-packets.toml");
    let said = scene.say(&["run", "--json", "--plan", plan.to_str().expect("UTF-8")]);
    let judgement = said.json();
    for id in ["LIN", "SSER", "DUR", "SELF-NONEMPTY"] {
        assert_eq!(verdict_of(&judgement, id), "valid", "{id}");
    }
    assert_eq!(judgement["stats"]["faults"]["effective"], 5);
    let report = scene.run_folder().join("report.html");
    let report = std::fs::read_to_string(report).expect("a report");
    for evidence in [
        "that were held back arrived in order",
        "→clients",
        "a proxy withholds answers to /keyquake.node.Forward/Execute",
    ] {
        assert!(report.contains(evidence), "{evidence}");
    }
}

#[test]
fn impossible_faults_of_links_are_refused() {
    let scene = Scene::new();
    for (cluster, target, fields, reason) in [
        ("", "\"n1\"", "", "`network-degraded` must say what happens"),
        (
            "",
            "[\"n1 -> n2\"]",
            "loss = \"5%\", way = \"out\"",
            "`way` goes with nodes",
        ),
        (
            "",
            "\"n1\"",
            "loss = \"5%\", port = \"raft\"",
            "the store has no port `raft`; there are dynamo, grpc",
        ),
        (
            "runtime = \"docker\"",
            "\"n1\"",
            "loss = \"5%\", with = \"clients\"",
            "clients of containers use the machine's own network",
        ),
        (
            "",
            "\"n1\"",
            "loss = \"5%\", answers-to = \"/a/b\", port = \"resp\" },\n{ at = \"3s\", for = \"1s\", \
             fault = \"network-hold\", target = \"n1\", answers-to = \"/a/b\"",
            "must all be about one port, not grpc and resp",
        ),
        (
            "network = \"loopback\"",
            "\"n1\"",
            "loss = \"5%\"",
            "needs network namespaces",
        ),
    ] {
        let comma = if fields.is_empty() { "" } else { ", " };
        let plan = format!(
            "format = 1\nseed = 1\ntime = \"5s\"\nfaults = [\n{{ at = \"1s\", for = \"1s\", fault = \
             \"network-degraded\", target = {target}{comma}{fields} }} ]\n[cluster]\nsystem = \"reference\"\n\
             nodes = 3\n{cluster}\n[[workloads]]\nname = \"register\"\n"
        );
        let plan = scene.file("plan.toml", plan);
        let said = scene.say(&["run", "--plan", &plan]);
        assert!([2, 4].contains(&said.code), "{}", said.stderr);
        assert!(said.stderr.contains(reason), "{reason}: {}", said.stderr);
    }
}
