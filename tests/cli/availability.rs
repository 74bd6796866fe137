//! Tests that one outage does not hide another, on a run with a rejected command and a slow failover.

use std::fs;

use keyquake_test_support::recorded::unpack;
use keyquake_test_support::{Scene, anomalies_of};
use serde_json::Value;

const REJECTED_COMMAND: &str = "F-t8kw";
const SLOW_FAILOVER: &str = "F-53hc";

#[test]
fn accepting_one_outage_leaves_the_other_open() {
    let scene = Scene::new();
    let run = unpack("two-outages", &scene.dir.path().join("runs"));
    // `findings` reads the stored verdict, so make `report` compute it again.
    fs::remove_file(run.join("verdict.json")).unwrap();
    assert_eq!(scene.run(&["report", "latest"]).code, 1);
    assert_eq!(
        scene
            .run(&["findings", "--json"])
            .json()
            .as_array()
            .unwrap()
            .len(),
        2
    );

    for (accepted, open) in [
        (REJECTED_COMMAND, SLOW_FAILOVER),
        (SLOW_FAILOVER, REJECTED_COMMAND),
    ] {
        let output = scene.run(&["findings", "accept", accepted, "--reason", "known"]);
        assert_eq!(output.code, 0, "{}", output.stderr);
        let listed = scene.run(&["findings"]).stdout;
        let is_accepted = |id: &str| {
            let line = listed.lines().find(|line| line.starts_with(id));
            line.expect(id).contains("accepted: known")
        };
        assert!(is_accepted(accepted) && !is_accepted(open), "{listed}");
        fs::remove_file(scene.dir.path().join("known-findings.toml")).unwrap();
    }
}

#[test]
fn the_workloads_reveal_a_slow_failover_that_the_probe_missed() {
    let scene = Scene::new();
    let path = unpack("two-outages", &scene.dir.path().join("runs")).join("evidence/evidence.json");
    let mut evidence: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    evidence["probes"]["gaps"] = Value::Array(Vec::new());
    fs::write(path, evidence.to_string()).unwrap();
    let found = anomalies_of(&scene.run(&["check", "latest", "--json"]).json(), "AVAIL");
    assert!(
        found.iter().any(|one| one == "majority-unserved"),
        "{found:?}"
    );
}
