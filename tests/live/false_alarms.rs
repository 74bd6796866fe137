//! Plans under which keyquake could mistake the correct behavior of the reference store for a violation.

use keyquake_test_support::{Scene, verdict_of};
use serde_json::Value;

/// Runs a plan with these cluster settings, rate and faults, asserts that the run is valid, and returns its verdict.
fn assert_valid(cluster: &str, rate: f64, faults: &str) -> Value {
    // At a low rate, requests for several keys often never contend, which is inconclusive.
    let keys = if rate < 100.0 { ", keys = 1" } else { "" };
    let plan = format!(
        r#"
format = 1
seed = 11
time = "8s"
faults = [{faults}]
cluster = {{ system = "reference", release = "9", {cluster} }}
workloads = [{{ name = "register", rate = {rate:.1}{keys} }}]
"#
    );
    let scene = Scene::new();
    let plan = scene.file("plan.toml", &plan);
    let output = scene.conclusive(&["run", "--plan", &plan, "--json"]);
    assert_eq!(output.code, 0, "{}", output.stdout);
    output.json()
}

#[test]
fn a_replayed_older_rotation_need_not_change_a_sidecar() {
    let verdict = assert_valid(
        r#"nodes = 3, encryption = "storage""#,
        20.0,
        r#"{ at = "1s", fault = "admin", call = "rotate-storage" },
        { at = "2s", fault = "admin", call = "rotate-storage" },
        { at = "3s", fault = "admin", call = "rotate-storage", send = "older" },
        { at = "6s", fault = "admin", call = "rotate-storage" }"#,
    );
    assert_eq!(verdict_of(&verdict, "ENC-SIDECAR-DURABLE"), "valid");
}

/// The selected bit is in a field of the journal that does not affect recovery, so the node keeps running.
#[test]
fn a_node_that_survives_a_bit_flip_can_take_part_in_a_cutover_on_the_fuse_disk() {
    let verdict = assert_valid(
        r#"nodes = 3, encryption = "keys""#,
        20.0,
        r#"{ at = "1s", for = "5s", fault = "bit-flip", target = "follower", file = "wal/*.jnl", draw = 92 },
        { at = "4s", fault = "admin", call = "enable-storage-envelope" }"#,
    );
    // ENC-ONEWAY is checked only after a cutover, so its verdict shows that the cutover happened.
    assert_eq!(verdict_of(&verdict, "ENC-ONEWAY"), "valid");
}

/// The joining node queries the leader during startup, and the leader needs the new voter for its majority.
#[test]
fn a_voter_with_encryption_flags_joins_a_single_node() {
    let verdict = assert_valid(
        "nodes = 1, spares = 1",
        // A single node responds so quickly that operations rarely overlap at a lower rate.
        300.0,
        r#"{ at = "1s", fault = "member", change = "add-voter", target = "n2", encryption = "on" }"#,
    );
    assert_eq!(verdict_of(&verdict, "ROL-MEMBER"), "valid");
}
