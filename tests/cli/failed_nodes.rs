//! The findings for nodes that do not recover from a fault.

use std::fs::{self, File};

use elle_rs::history::file::{Writer, load};
use elle_rs::history::{Event, FaultStep, Phase};
use keyquake_test_support::{Scene, recorded};
use serde_json::{Value, json};

const ERROR: &str = "cipher: message authentication failed";

/// Checks a run in which these nodes did not recover from a kill, and every member returns [`ERROR`] at the end.
/// Returns the findings of ROL-RESTART, and those of the final check of the members.
fn findings(unrecovered: &[Value]) -> [Vec<Value>; 2] {
    let scene = Scene::new();
    let run = recorded::unpack("valid", &scene.dir.path().join("runs"));
    let (events, _) = load(&run.join("history.kqh")).unwrap();
    let mut writer = Writer::new(File::create(run.join("history.kqh")).unwrap()).unwrap();
    for mut event in events {
        if let Event::Fault(fault) = &mut event
            && (fault.fault, fault.step) == (0, FaultStep::Healed)
        {
            fault.step = FaultStep::HealFailed;
            fault.nodes = (0..unrecovered.len() as u16).collect();
            let facts = json!({"index": fault.index, "fault": {"kind": "kill", "unrecovered": unrecovered}});
            fs::write(run.join("history.facts.jsonl"), format!("{facts}\n")).unwrap();
        }
        writer.append(&event).unwrap();
    }
    writer.finish().unwrap();
    let path = run.join("evidence/evidence.json");
    let mut evidence: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    evidence["machine"] = Value::Null;
    for member in evidence["settled"]["nodes"].as_array_mut().unwrap() {
        member["service"]["protocols"] = json!({"resp": ERROR});
    }
    fs::write(path, evidence.to_string()).unwrap();
    let verdict = scene.run(&["check", "latest", "--json"]).json();
    ["ROL-RESTART", "AVAIL"].map(|id| {
        let mut invariants = verdict["invariants"].as_array().unwrap().iter();
        let invariant = invariants.find(|one| one["id"] == id).unwrap();
        let findings = invariant["findings"].as_array().unwrap().iter();
        findings
            .filter(|one| id != "AVAIL" || one["anomaly"] == "member-unserved")
            .cloned()
            .collect()
    })
}

fn field<'a>(findings: &'a [Value], name: &str) -> Vec<&'a str> {
    findings
        .iter()
        .map(|one| one[name].as_str().unwrap())
        .collect()
}

#[test]
fn every_running_node_that_returns_an_error_is_named() {
    let [restarts, members] = findings(&[json!({"state": "running", "node": 0, "error": ERROR})]);
    assert_eq!(field(&restarts, "anomaly"), ["member-unserved"]);
    assert!(field(&restarts, "explanation")[0].ends_with(ERROR));
    assert_eq!(field(&members, "node"), ["n2", "n3"]);
    let explanation = field(&members, "explanation")[0];
    assert!(explanation.contains(ERROR) && explanation.contains("occurs on n3"));
}

#[test]
fn each_exit_is_reported_and_a_minority_need_not_serve() {
    let exited = |node: u16, line: &str| json!({"state": "exited", "node": node, "log_line": line});
    let [restarts, members] = findings(&[exited(0, "no key"), exited(1, "no log")]);
    assert_eq!(field(&restarts, "node"), ["n1", "n2"]);
    assert_eq!(field(&restarts, "said"), ["no key", "no log"]);
    assert!(members.is_empty());
}

#[test]
fn the_outages_of_a_killed_run_are_inconclusive() {
    let scene = Scene::new();
    let run = recorded::unpack("two-outages", &scene.dir.path().join("runs"));
    let (events, _) = load(&run.join("history.kqh")).unwrap();
    let mut writer = Writer::new(File::create(run.join("history.kqh")).unwrap()).unwrap();
    let is_main = |event: &&Event| !matches!(event, Event::Phase(one) if one.phase == Phase::Final);
    for event in events.iter().take_while(is_main) {
        writer.append(event).unwrap();
    }
    writer.finish().unwrap();
    fs::remove_dir_all(run.join("evidence")).unwrap();
    let output = scene.run(&["check", "latest", "--json"]);
    assert_eq!(output.code, 3);
    assert!(output.stdout.contains("before it recorded the host's load"));
}
