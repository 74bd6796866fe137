//! Link faults that are rejected before a run starts.

use keyquake_test_support::Scene;

#[test]
fn rejects_invalid_link_faults() {
    let scene = Scene::new();
    for (cluster, target, fields, reason) in [
        ("", "\"n1\"", "", "`network-degraded` needs at least one of"),
        (
            "",
            "[\"n1 -> n2\"]",
            "loss = \"5%\", way = \"out\"",
            "`way` requires nodes as the `target`",
        ),
        (
            "",
            "\"n1\"",
            "loss = \"5%\", port = \"raft\"",
            "the store has no port `raft`; available ports: dynamo, grpc",
        ),
        (
            "",
            "\"n1\"",
            "loss = \"5%\", answers-to = \"/a/b\", port = \"resp\" },\n{ at = \"3s\", for = \"1s\", \
             fault = \"network-hold\", target = \"n1\", answers-to = \"/a/b\"",
            "must use the same port, not grpc and resp",
        ),
        (
            "network = \"loopback\"",
            "\"n1\"",
            "loss = \"5%\"",
            "cannot run network-degraded: network namespaces are unavailable",
        ),
    ] {
        let comma = if fields.is_empty() { "" } else { ", " };
        let plan = format!(
            "format = 1\nseed = 1\ntime = \"5s\"\nfaults = [\n{{ at = \"1s\", for = \"1s\", fault = \
             \"network-degraded\", target = {target}{comma}{fields} }} ]\n[cluster]\nsystem = \"reference\"\n\
             nodes = 3\n{cluster}\n[[workloads]]\nname = \"register\"\n"
        );
        let plan = scene.file("plan.toml", plan);
        let output = scene.run(&["run", "--plan", &plan]);
        assert!([2, 4].contains(&output.code), "{}", output.stderr);
        assert!(
            output.stderr.contains(reason),
            "{reason}: {}",
            output.stderr
        );
    }
}
