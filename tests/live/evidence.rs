//! Evidence that is collected during a run and checked together with its history.

use std::path::Path;

use serde_json::Value;

use keyquake_test_support::{Scene, leftovers, verdict_of};

fn evidence(dir: &Path) -> Value {
    let text = std::fs::read(dir.join("evidence/evidence.json")).expect("an index");
    serde_json::from_slice(&text).expect("JSON")
}

/// A plan that rotates the storage key twice and the Raft key once.
const ROTATIONS: &str = r#"
format = 1
seed = 1
time = "8s"
faults = [
  { at = "1s", fault = "admin", call = "rotate-storage" },
  { at = "3s", fault = "admin", call = "rotate-raft" },
  { at = "5s", fault = "admin", call = "rotate-storage" },
]
[cluster]
system = "reference"
nodes = 3
release = "6f"
encryption = "raft"
[[workloads]]
name = "register"
rate = 100.0
"#;

#[test]
fn a_clean_run_is_valid_and_keeps_its_evidence() {
    let scene = Scene::new();
    let plan = scene.file("plan.toml", ROTATIONS);
    let output = scene.conclusive(&["run", "--json", "--plan", &plan]);
    assert_eq!(output.code, 0);
    let result = output.json();
    for id in [
        "ENC-PLAIN",
        "ENC-NONCE",
        "ENC-OPEN",
        "ENC-AGREE",
        "ENC-SIDECAR-DURABLE",
        "ENC-SIDECAR-MONO",
        "ENC-EPOCH",
        "ENC-REGISTRY",
        "ENC-ROTATE",
        "ENC-RETIRE",
        "ENC-ONEWAY",
        "ENC-KEYS-SECRET",
    ] {
        assert_eq!(verdict_of(&result, id), "valid", "{id}");
    }
    let run_dir = scene.run_dir();
    let index = evidence(&run_dir);
    assert_eq!(
        (&index["complete"], &index["lost"]),
        (&true.into(), &Value::Array(vec![]))
    );
    // Evidence is collected after each of the three faults, and once more at the end.
    let collections = index["collections"].as_array().expect("collections");
    assert!(collections.len() >= 4, "{index}");
    for collection in collections {
        for node in collection["nodes"].as_array().expect("nodes") {
            assert_eq!(node["stood"], "stopped");
            assert!(node["stopped_ns"].as_u64() > Some(0));
            let copy = run_dir.join(node["folder"].as_str().expect("a path"));
            assert!(
                copy.join("keys/sidecar.json").exists(),
                "{}",
                copy.display()
            );
        }
        assert_eq!(collection["answers"].as_array().map(Vec::len), Some(6));
    }
    // Each of the three rotations produces a new version of every node's sidecar.
    let states = index["sidecars"].as_array().map_or(0, Vec::len);
    assert!(states >= 3 * 4, "{states} states");
    let page = std::fs::read_to_string(run_dir.join("report.html")).expect("a report");
    assert!(page.contains("n1 storage, ") && page.contains("ENC-REGISTRY"));
    // The report lists the pauses for evidence collection alongside the faults.
    assert!(page.contains("while its files were copied (after fault"));
    let junit = std::fs::read_to_string(run_dir.join("junit.xml")).expect("a JUnit file");
    assert!(junit.contains("ENC-RETIRE"));
    assert_eq!(leftovers(scene.dir.path()), [] as [String; 0]);
}

/// The store allows Raft log encryption (phase 2) to be enabled before storage encryption (phase 1). Values may then be
/// plaintext in the tables, but not in the log. An admin request that is resent later is accepted and has no effect.
#[test]
fn phase_2_alone_leaves_plaintext_in_the_tables() {
    const PLAN: &str = r#"
format = 1
seed = 5
time = "7s"
faults = [
  { at = "1s", fault = "admin", call = "enable-raft-envelope" },
  { at = "3s", fault = "admin", call = "bootstrap", send = "late" },
  { at = "4s", fault = "admin", call = "rotate-raft" },
]
[cluster]
system = "reference"
nodes = 3
encryption = "keys"
[[workloads]]
name = "register"
"#;
    let scene = Scene::new();
    let plan = scene.file("plan.toml", PLAN);
    let output = scene.conclusive(&["run", "--plan", &plan, "--json"]);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
    assert_eq!(verdict_of(&output.json(), "ENC-BOUNDARY"), "valid");
}

mod slow {
    use keyquake_test_support::{ATTEMPTS, Scene, anomalies_of, retry, verdict_of};

    use super::evidence;

    /// A plan in which each node stays down long enough for its files to be copied. Between its two outages, n3 has
    /// time to encrypt values.
    const RESTARTS: &str = r#"
format = 1
seed = 1
time = "13s"
faults = [
  { at = "1s", for = "1500ms", fault = "kill", target = "n3" },
  { at = "6s", for = "1500ms", fault = "restart", target = "n3" },
  { at = "10s", for = "1500ms", fault = "kill", target = "leader" },
]
[cluster]
system = "reference"
nodes = 3
encryption = "storage"
bugs = ["epoch-not-synced"]
[[workloads]]
name = "register"
rate = 80.0
[[workloads]]
name = "append"
rate = 40.0
"#;

    #[test]
    fn detects_epoch_reuse_in_the_files_of_a_killed_node() {
        let scene = retry(ATTEMPTS, || {
            let scene = Scene::new();
            let plan = scene.file("plan.toml", RESTARTS);
            let output = scene.run(&["run", "--json", "--plan", &plan]);
            let anomalies = anomalies_of(&output.json(), "ENC-EPOCH");
            if !anomalies.iter().any(|name| name == "epoch-used-again") {
                return Err(format!(
                    "missed the seeded bug; ENC-EPOCH has {anomalies:?}"
                ));
            }
            assert_eq!(output.code, 1);
            Ok(scene)
        });
        let index = evidence(&scene.run_dir());
        let collections = index["collections"].as_array().expect("collections");
        let down = collections
            .iter()
            // Ignore the evidence collected after other faults, because a node may be down at those times too.
            .filter(|collection| {
                collection["why"]
                    .as_str()
                    .is_some_and(|why| why.contains("went down"))
            })
            .flat_map(|collection| collection["nodes"].as_array().expect("nodes"))
            .filter(|node| node["stood"] == "down");
        assert_eq!(
            down.count(),
            3,
            "expected one snapshot for each time that a node was down: {index}"
        );
        let checked = scene.run(&["check", "latest", "--json"]);
        assert_eq!(checked.code, 1, "the same evidence gives the same verdict");
        assert_eq!(verdict_of(&checked.json(), "ENC-EPOCH"), "violated");
    }
}
