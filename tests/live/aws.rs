//! The clients of S3, SQS and DynamoDB with their models, on moto: no finding while it tells the truth, and one when a
//! proxy falsifies its answers. Without `moto_server` in `PATH` these tests are left out, and say so.

use std::path::Path;

use serde_json::Value;

use keyquake_test_support::{Scene, verdict_of};

/// Judges a run of these workloads on moto, or gives `None` if there is no moto.
fn judged(speaks: &str, workloads: &[&str], lie: &str) -> Option<Value> {
    let path = std::env::var_os("PATH")?;
    let mut folders = std::env::split_paths(&path);
    let Some(folder) = folders.find(|folder| folder.join("moto_server").is_file()) else {
        assert!(std::env::var_os("CI").is_none(), "a CI machine needs moto");
        println!("left out: no moto_server here (./test says how to get it)");
        return None;
    };
    let python = folder.join("python3");
    let server = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/live/moto_server.py");
    let scene = Scene::new();
    let store = format!(
        "format = 1\nname = \"moto\"\nports = [\"http\"]\n[clients]\nspeaks = {speaks:?}\n[start]\nprogram = \"env\"\n\
         command = [\"{{binary}}\", {python:?}, {server:?}, \"{{ip}}\", \"{{http}}\", {lie:?}]\n"
    );
    scene.file("moto.toml", store);
    let mut plan =
        "format = 1\nseed = 1\ntime = \"5s\"\n[cluster]\nsystem = \"./moto.toml\"\nnodes = 1\n"
            .to_owned();
    for workload in workloads {
        plan += &format!("[[workloads]]\nprotocol = {speaks:?}\nop-timeout = \"5s\"\n{workload}\n");
    }
    let plan = scene.file("plan.toml", plan);
    Some(scene.say(&["run", "--json", "--plan", &plan]).json())
}

fn assert_valid(speaks: &str, workloads: &[&str], invariants: &[&str]) {
    let Some(judgement) = judged(speaks, workloads, "none") else {
        return;
    };
    assert_ne!(judgement["verdict"], "violated");
    for id in invariants {
        assert_eq!(verdict_of(&judgement, id), "valid", "{id}");
    }
    let workloads = judgement["stats"]["workloads"].as_object();
    for (name, counts) in workloads.expect("statistics") {
        let succeeded = |kind: &str| counts[kind].as_u64().expect("a count");
        assert!(
            succeeded("ok_reads").min(succeeded("ok_writes")) > 0,
            "{name}"
        );
    }
}

fn assert_violated(speaks: &str, workload: &str, lie: &str, invariant: &str) {
    if let Some(judgement) = judged(speaks, &[workload], lie) {
        assert_eq!(verdict_of(&judgement, invariant), "violated", "{lie}");
    }
}

const REGISTER: &str = "name = \"register\"\nrate = 80.0\nkeys = 2\nclients = 2\ncas = true";
const LISTING: &str = "name = \"listing\"\nrate = 60.0";
const QUEUE: &str = "name = \"queue\"\nrate = 60.0";

#[test]
fn s3_is_judged_rightly() {
    let large = "name = \"register\"\nrate = 4.0\nlarge-values = true";
    assert_valid("s3", &[REGISTER, LISTING, large], &["LIN", "DUR", "OBJ"]);
    assert_violated("s3", REGISTER, "ignore-condition", "LIN");
    assert_violated("s3", LISTING, "short-listing", "OBJ");
}

#[test]
fn sqs_is_judged_rightly() {
    assert_valid("sqs", &[QUEUE], &["OBJ"]);
    assert_violated("sqs", QUEUE, "drop-SendMessage", "OBJ");
    assert_violated("sqs", QUEUE, "drop-DeleteMessage", "OBJ");
}

#[test]
fn dynamo_is_judged_rightly() {
    let others =
        ["append", "bank", "long-fork"].map(|name| format!("name = {name:?}\nrate = 10.0"));
    let [append, bank, long_fork] = others.each_ref().map(String::as_str);
    let all = [REGISTER, LISTING, append, bank, long_fork];
    assert_valid("dynamo", &all, &["LIN", "SSER", "DUR", "OBJ"]);
    assert_violated("dynamo", REGISTER, "rounded-number", "LIN");
    assert_violated("dynamo", LISTING, "short-listing", "OBJ");
}
