//! Vault as the store under test. Needs `vault`.

use std::collections::BTreeSet;

use keyquake_audit::ListedEnvelope;
use keyquake_test_support::{Scene, require_binary, verdict_of};

/// The plan spares the leader, because Vault does not survive its loss during a rotation. Without the probe,
/// the history has every write.
const PLAN: &str = r#"
format = 1
seed = 7
time = "12s"
probe = false
require = ["ENC-NONCE", "ENC-ROTATE"]
cluster = { system = "vault", nodes = 3 }
workloads = [
  { name = "register", rate = 30, cas = true },
  { name = "append", rate = 20, appends-per-key = 8 },
]
faults = [
  { at = "1s", fault = "rotate-key", target = "leader" },
  { at = "8s", fault = "rotate-key", target = "leader" },
  { when = { applying = "rotate-key" }, for = "200ms", fault = "kill", target = "follower" },
]
"#;

#[test]
fn rotations_and_a_kill_pass_the_encryption_audit() {
    require_binary("vault");
    let scene = Scene::new();
    let plan = scene.file("plan.toml", PLAN);
    let output = scene.conclusive(&["run", "--json", "--plan", &plan]);
    let result = output.json();
    assert_eq!(output.code, 0, "{result}");
    for id in [
        "LIN",
        "SSER",
        "DUR",
        "ROL-RESTART",
        "ENC-PLAIN",
        "ENC-KEYS-SECRET",
        "ENC-NONCE",
        "ENC-ROTATE",
    ] {
        assert_eq!(verdict_of(&result, id), "valid", "{id}");
    }

    // Each write stores one version under a path of its own, and the run is too short for a log compaction.
    let disk = scene.run_dir().join("nodes/n1");
    let listing = scene.run(&["envelopes", "vault", disk.to_str().expect("UTF-8")]);
    let (mut versions, mut keys) = (BTreeSet::new(), BTreeSet::new());
    for line in listing
        .stdout
        .lines()
        .filter(|line| line.contains("logical/"))
    {
        let envelope = ListedEnvelope::parse(line).expect("a valid line");
        if let Some((_, version)) = envelope.location.split_once("/versions/") {
            versions.insert(version.to_owned());
            keys.insert(envelope.key_id);
        }
    }
    let writes = |name: &str| {
        result["stats"]["workloads"][name]["ok_writes"]
            .as_u64()
            .expect("a count")
    };
    let acknowledged = writes("register") + writes("append");
    println!(
        "{} versions, {acknowledged} writes, keys {keys:?}",
        versions.len()
    );
    assert!(versions.len() as u64 >= acknowledged);
    assert_eq!(keys.len(), 3);
}
