//! Verdicts and finding IDs do not depend on the messages that a run stores.

use std::fs::{self, File};
use std::path::Path;

use elle_rs::history::Event;
use elle_rs::history::file::{Writer, load};
use keyquake_test_support::{Scene, recorded};
use serde_json::Value;

const NONSENSE: &str = "lorem ipsum";

/// The JSON fields that hold keyquake's own messages. `said` and `log_line` are omitted, because they hold the store's
/// text.
const MESSAGES: [&str; 12] = [
    "description",
    "ended",
    "ending",
    "excused",
    "explanation",
    "flags",
    "held_at",
    "lost",
    "reason",
    "recovery",
    "source",
    "why",
];

fn reword_history(path: &Path) {
    let (events, _) = load(path).expect("a history");
    let mut writer =
        Writer::new(File::create(path).expect("the history is writable")).expect("a header");
    for mut event in events {
        let messages = match &mut event {
            Event::Op(op) => {
                // Keep the error class before the colon, because it is data rather than a message.
                if let Some(error) = &mut op.error {
                    error.replace_range(error.find(':').expect("a class") + 1.., NONSENSE);
                }
                vec![]
            }
            Event::Fault(fault) => vec![&mut fault.name, &mut fault.evidence],
            Event::Exit(exit) => vec![&mut exit.ending],
            Event::Outcome(one) => vec![&mut one.subject, &mut one.because, &mut one.evidence],
            Event::Outage(outage) => vec![&mut outage.reason],
            Event::Phase(_) => vec![],
        };
        messages
            .into_iter()
            .for_each(|message| NONSENSE.clone_into(message));
        writer.append(&event).expect("the event is written");
    }
    writer.finish().expect("the history is complete");
}

fn reword_value(value: &mut Value, is_message: bool) {
    match value {
        Value::String(text) if is_message => NONSENSE.clone_into(text),
        Value::Array(items) => items
            .iter_mut()
            .for_each(|item| reword_value(item, is_message)),
        Value::Object(fields) => {
            for (name, field) in fields {
                reword_value(field, MESSAGES.contains(&name.as_str()));
            }
        }
        _ => {}
    }
}

/// Rewords a file with one JSON document, or with one on each line.
fn reword_json(path: &Path) {
    let text = fs::read_to_string(path).expect("a JSON file");
    let mut reworded = String::new();
    for value in serde_json::Deserializer::from_str(&text).into_iter() {
        let mut value = value.expect("valid JSON");
        reword_value(&mut value, false);
        reworded += &format!("{value}\n");
    }
    fs::write(path, reworded).expect("the file is writable");
}

/// Strips the host load measurements from the evidence. Otherwise a busy host would make every outage inconclusive.
fn remove_host_load(path: &Path) {
    let mut evidence: Value =
        serde_json::from_slice(&fs::read(path).expect("evidence")).expect("JSON");
    evidence["machine"] = Value::Null;
    fs::write(path, evidence.to_string()).expect("the evidence is writable");
}

/// Checks the run again. Returns its verdict without messages, and its finding IDs.
fn recheck(scene: &Scene) -> (Value, Vec<Value>) {
    let path = scene.run_dir().join("verdict.json");
    let read =
        || serde_json::from_slice::<Value>(&fs::read(&path).expect("a verdict")).expect("JSON");
    fs::remove_file(&path).expect("a verdict");
    scene.run(&["report", "latest"]);
    reword_json(&path);
    // Delete the cache, because `findings` would otherwise use the cached IDs.
    for entry in fs::read_dir(scene.dir.path().join("runs"))
        .expect("results")
        .flatten()
    {
        if entry.path().is_file() {
            fs::remove_file(entry.path()).expect("the cache is deleted");
        }
    }
    let findings = scene.run(&["findings", "--json"]).json();
    let findings = findings.as_array().expect("findings").iter();
    let ids = findings.flat_map(|one| [one["id"].clone(), one["sighting"]["earlier"].clone()]);
    (read(), ids.collect())
}

/// Returns the plan of a recording.
fn plan_of(recording: &str) -> String {
    let scene = Scene::new();
    let run = recorded::unpack(recording, scene.dir.path());
    fs::read_to_string(run.join("plan.toml")).expect("a plan")
}

/// Runs a plan, and asserts that rewording the run's messages does not change the result. Returns true if deleting
/// `history.facts.jsonl` afterwards changes the result.
fn assert_same_after_rewording(plan: &str) -> bool {
    let scene = Scene::new();
    scene.run(&["run", "--plan", &scene.file("plan.toml", plan)]);
    let run = scene.run_dir();
    fs::remove_file(run.join("evidence/manifest.json")).expect("a manifest");
    remove_host_load(&run.join("evidence/evidence.json"));
    let original = recheck(&scene);

    reword_history(&run.join("history.kqh"));
    reword_json(&run.join("history.facts.jsonl"));
    reword_json(&run.join("evidence/evidence.json"));
    assert_eq!(recheck(&scene), original);

    fs::remove_file(run.join("history.facts.jsonl")).expect("the facts are deleted");
    recheck(&scene) != original
}

#[test]
fn an_outage_during_a_partition() {
    let plan = r#"
        format = 1
        seed = 1
        time = "14s"
        faults = [{ at = "1s", for = "11s", fault = "partition-one", target = "follower" }]
        cluster = { system = "reference", nodes = 3, bugs = ["writes-wait-for-slowest"] }
        workloads = [{ name = "register" }]
    "#;
    assert!(assert_same_after_rewording(plan));
}

#[test]
fn an_unexpected_outcome_of_a_step() {
    assert!(assert_same_after_rewording(&plan_of("guard-skips-kek")));
}

#[test]
fn a_stale_read() {
    assert_same_after_rewording(&plan_of("stale-read"));
}

#[test]
fn cutovers_and_rotations() {
    assert_same_after_rewording(&plan_of("valid-cutovers"));
}

#[test]
fn a_halt() {
    assert_same_after_rewording(&plan_of("valid-halt"));
}
