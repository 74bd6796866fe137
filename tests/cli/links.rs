//! Link faults that are rejected before a run starts.

use keyquake_test_support::Scene;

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
