//! Which values the plaintext scan searches for. Each test adds a workload and a leak to a recorded run.

use std::fs;
use std::path::PathBuf;

use keyquake_audit::Canary;
use keyquake_test_support::Scene;
use keyquake_test_support::recorded::unpack;
use serde_json::{Value, json};

const KEY: u64 = 20_000_001;
/// Times before and after both cutovers.
const EARLY_NS: u64 = 0;
const LATE_NS: u64 = 8_000_000_000;

struct Run {
    scene: Scene,
    dir: PathBuf,
}

impl Run {
    /// Each request is a time, a function and an argument.
    fn with(workload: &str, requests: &[(u64, &str, Value)]) -> Run {
        let scene = Scene::new();
        let dir = unpack("valid-cutovers", &scene.dir.path().join("runs"));
        let lines = requests.iter().map(|(time, function, value)| {
            let line = json!({"time": time, "process": 99, "type": "invoke", "node": "n1", "f": function, "key": KEY, "value": value});
            line.to_string() + "\n"
        });
        fs::create_dir_all(dir.join("histories")).unwrap();
        fs::write(dir.join("histories/2.jsonl"), String::from_iter(lines)).unwrap();
        let run = Run { scene, dir };
        run.edit_plan(
            "[[faults]]",
            &format!("[[workloads]]\nname = \"{workload}\"\n[[faults]]"),
        );
        run
    }

    fn edit_plan(&self, from: &str, to: &str) {
        let path = self.dir.join("plan.toml");
        let plan = fs::read_to_string(&path).unwrap();
        assert!(plan.contains(from), "{plan}");
        fs::write(path, plan.replacen(from, to, 1)).unwrap();
    }

    /// Returns the result of ENC-PLAIN if a file holds `text`.
    fn leaking(&self, text: &str) -> Value {
        self.leaking_into("nodes/n1/cache", text, "ENC-PLAIN")
    }

    fn leaking_into(&self, file: &str, content: impl AsRef<[u8]>, invariant: &str) -> Value {
        let path = self.dir.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
        let audit = self.scene.run(&["audit", "latest", "--json"]).json();
        let all = audit["invariants"].as_array().unwrap();
        all.iter()
            .find(|one| one["id"] == invariant)
            .unwrap()
            .clone()
    }
}

fn text(value: u64) -> String {
    Canary::of_seed(7).text(KEY, value)
}

#[test]
fn finds_the_values_of_object_workloads() {
    for (workload, function, argument, value) in [
        ("queue", "send", json!({"message": 5}), 5),
        ("collection", "add", json!(5), 5),
        (
            "transaction",
            "txn",
            json!([["r", KEY, null], ["w", KEY, 5]]),
            5,
        ),
        ("commands", "request", json!("SET"), 0),
    ] {
        let run = Run::with(workload, &[(LATE_NS, function, argument)]);
        assert_eq!(
            run.leaking(&text(value))["verdict"],
            "violated",
            "{workload}"
        );
    }
}

#[test]
fn an_element_that_was_also_sent_before_encryption_may_be_plaintext() {
    let run = Run::with(
        "collection",
        &[(EARLY_NS, "remove", json!(5)), (LATE_NS, "add", json!(5))],
    );
    assert_eq!(run.leaking(&text(5))["verdict"], "valid");
}

#[test]
fn only_the_body_of_a_listed_object_is_secret() {
    let run = Run::with("listing", &[(LATE_NS, "add", json!(5))]);
    assert_eq!(run.leaking(&text(5))["verdict"], "valid");
    let body = Canary::of_seed(7).for_bodies().text(KEY, 5);
    assert_eq!(run.leaking(&body)["verdict"], "violated");
}

#[test]
fn names_the_workloads_without_canaries() {
    let result = Run::with("bank", &[(LATE_NS, "transfer", json!({}))]).leaking("");
    let item = "the values of bank (integers carry no canary)";
    assert_eq!(result["unchecked"][0], item);
    assert!(
        result["reason"].as_str().unwrap().contains(item),
        "{result}"
    );
}

#[test]
fn an_acknowledged_cutover_counts_even_if_it_triggers_another_entry() {
    let run = Run::with("collection", &[(LATE_NS, "add", json!(5))]);
    run.edit_plan(
        r#"at = "2s""#,
        r#"when = { sent = "enable-storage-envelope" }"#,
    );
    assert_eq!(run.leaking(&text(5))["verdict"], "violated");
}

#[test]
fn scans_every_directory_that_a_node_is_given() {
    for (file, is_key_a_leak) in [
        ("scratch/n2/tmp/sort", true),
        ("evidence/removed/n2/0/sort", true),
        ("nodes/backup", true),
        ("files/n2/config", false),
    ] {
        let run = Run::with("collection", &[(LATE_NS, "add", json!(5))]);
        assert_eq!(
            run.leaking_into(file, text(5), "ENC-PLAIN")["verdict"],
            "violated",
            "{file}"
        );
        let keys = run.leaking_into(
            file,
            fs::read(run.dir.join("kek")).unwrap(),
            "ENC-KEYS-SECRET",
        );
        assert_eq!(keys["verdict"] == "violated", is_key_a_leak, "{file}");
    }
}
