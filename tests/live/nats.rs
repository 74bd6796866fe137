//! NATS JetStream as the store under test. Needs `nats-server`.
//!
//! The tests use their own store file, because old NATS releases do not support all options of the built-in one.

use keyquake_test_support::{Scene, anomalies_of, require_binary, verdict_of};

const STORE: &str = r#"
format = 1
name = "my-nats"
ports = ["client", "http", "route"]
recovers-within = "15s"
[start]
program = "nats-server"
command = ["{binary}", "--config", "{files}/nats.conf"]
[all]
routes = { each = '"nats://{ip}:{route}"', between = ", " }
[files."nats.conf"]
text = '''
server_name: {id}
listen: "{ip}:{client}"
http: "{ip}:{http}"
jetstream {
  store_dir: "{data}"
  {encryption}
}
cluster { name: test, listen: "{ip}:{route}", routes: [ {routes} ] }
'''
[encryption]
text = 'ENCRYPTION'
[ready]
ask = { url = "http://{ip}:{http}/healthz" }
any = [{ "/status" = "ok" }]
[leader]
ask = { url = "http://{ip}:{http}/jsz" }
names = { "/meta_cluster/leader" = "{id}" }
[clients]
speaks = "nats"
"#;

/// The plan has no compare-and-set, because two concurrent ones can both succeed before NATS 2.11.
const PLAN: &str = r#"
format = 1
seed = 7
time = "9s"
[cluster]
system = "nats.toml"
nodes = 3
encryption = "storage"
[[workloads]]
name = "register"
rate = 100.0
[[workloads]]
name = "append"
rate = 40.0
[[faults]]
at = "3s"
for = "1s"
fault = "kill"
target = "n2"
"#;

/// Runs three nodes with the given encryption settings and kills one. Returns the exit code and the verdict.
fn run_with_encryption(encryption: &str) -> (i32, serde_json::Value) {
    let scene = Scene::new();
    scene.file("nats.toml", STORE.replace("ENCRYPTION", encryption));
    let plan = scene.file("plan.toml", PLAN);
    let server = require_binary("nats-server");
    let server = server.to_str().expect("UTF-8");
    let output = scene.conclusive(&["run", "--json", "--plan", &plan, "--binary", server]);
    (output.code, output.json())
}

#[test]
fn encrypted_disks_are_valid() {
    let (code, result) = run_with_encryption(r#"cipher: chacha, key: "{key}""#);
    assert_eq!(code, 0, "{result}");
    for id in [
        "LIN",
        "SSER",
        "DUR",
        "ENC-PLAIN",
        "ENC-KEYS-SECRET",
        "SELF-NONEMPTY",
    ] {
        assert_eq!(verdict_of(&result, id), "valid", "{id}");
    }
}

#[test]
fn plaintext_on_an_encrypted_disk_is_a_violation() {
    let (code, result) = run_with_encryption("# {key}");
    assert_eq!(code, 1, "{result}");
    assert_eq!(verdict_of(&result, "ENC-PLAIN"), "violated");
    let anomalies = anomalies_of(&result, "ENC-PLAIN");
    assert!(anomalies.iter().all(|one| one == "canary-in-the-clear"));
}
