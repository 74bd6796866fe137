//! Vault as the store under test. Needs `vault`.

use keyquake_test_support::{Scene, require_binary, verdict_of};

/// The plan spares the leader, because Vault does not survive its loss during a rotation.
const PLAN: &str = r#"
format = 1
seed = 7
time = "12s"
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
}
