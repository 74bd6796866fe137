//! Links that lose, delay or hold back packets, on the reference store.

use keyquake_test_support::{Scene, verdict_of};
use std::path::Path;

mod slow {
    use super::*;

    #[test]
    fn the_backoff_after_a_lossy_link_does_not_hide_an_outage() {
        let scene = Scene::new();
        let plan = r#"
            format = 1
            seed = 1
            time = "9s"
            faults = [
                { at = "1s", for = "6s", fault = "network-degraded", target = "follower", loss = "10%" },
                { at = "7500ms", fault = "transfer", target = "follower" },
            ]
            cluster = { system = "reference", nodes = 3, release = "6f", bugs = ["leader-hesitates"] }
            workloads = [{ name = "register" }]
        "#;
        scene.file("plan.toml", plan);
        let result = scene.run(&["run", "--json", "--plan", "plan.toml"]).json();
        // On a busy host, the outage is inconclusive.
        assert_ne!(verdict_of(&result, "AVAIL"), "valid");
        let info = std::fs::read(scene.run_dir().join("run.json")).expect("run.json");
        let info: serde_json::Value = serde_json::from_slice(&info).expect("JSON");
        let main = &info["phases"][1];
        assert_eq!(main["name"], "main");
        assert!(main["ms"].as_u64() >= Some(7_000 + 6_000), "{main}");
    }

    #[test]
    fn the_store_tolerates_delayed_and_lost_packets() {
        let scene = Scene::new();
        let plan = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/plans/late-packets.toml");
        let output = scene.conclusive(&["run", "--json", "--plan", plan.to_str().expect("UTF-8")]);
        let result = output.json();
        for id in ["LIN", "SSER", "DUR", "SELF-NONEMPTY"] {
            assert_eq!(verdict_of(&result, id), "valid", "{id}");
        }
        assert_eq!(result["stats"]["faults"]["effective"], 5);
        let report = scene.run_dir().join("report.html");
        let report = std::fs::read_to_string(report).expect("a report");
        for evidence in [
            "all held datagrams (",
            ") arrived in order",
            "→clients",
            "a proxy is withholding responses to /keyquake.node.Forward/Execute",
        ] {
            assert!(report.contains(evidence), "{evidence}");
        }
    }
}
