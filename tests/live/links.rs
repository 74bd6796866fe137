//! Links that lose, delay or hold back packets, on the reference store.

use keyquake_test_support::{Scene, verdict_of};
use std::path::Path;

mod slow {
    use super::*;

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
