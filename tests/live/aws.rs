//! Tests the S3, SQS and DynamoDB clients and their models against moto. Correct responses must not yield a finding,
//! and responses falsified by a proxy must. Needs `moto_server`.

use std::path::Path;

use serde_json::Value;

use keyquake_test_support::{ATTEMPTS, Scene, require_binary, retry, verdict_of};

/// Runs these workloads on moto and returns the verdict.
fn run_on_moto(speaks: &str, workloads: &[&str], lie: &str) -> Value {
    let python = require_binary("moto_server").with_file_name("python3");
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
    scene.run(&["run", "--json", "--plan", &plan]).json()
}

fn assert_valid(speaks: &str, workloads: &[&str], invariants: &[&str]) {
    assert_valid_despite("none", speaks, workloads, invariants);
}

fn assert_valid_despite(fault: &str, speaks: &str, workloads: &[&str], invariants: &[&str]) {
    let result = retry(ATTEMPTS, || {
        let result = run_on_moto(speaks, workloads, fault);
        assert_ne!(result["verdict"], "violated");
        match invariants
            .iter()
            .find(|id| verdict_of(&result, id) != "valid")
        {
            Some(id) => Err(format!("{id} is inconclusive")),
            None => Ok(result),
        }
    });
    let workloads = result["stats"]["workloads"].as_object();
    for (name, counts) in workloads.expect("statistics") {
        let succeeded = |kind: &str| counts[kind].as_u64().expect("a count");
        assert!(
            succeeded("ok_reads").min(succeeded("ok_writes")) > 0,
            "{name}"
        );
    }
}

fn assert_violated(speaks: &str, workload: &str, lie: &str, invariant: &str) {
    retry(ATTEMPTS, || {
        match verdict_of(&run_on_moto(speaks, &[workload], lie), invariant) {
            "violated" => Ok(()),
            verdict => Err(format!("{invariant} is {verdict} despite {lie}")),
        }
    });
}

const REGISTER: &str = "name = \"register\"\nrate = 80.0\nkeys = 2\nclients = 2\ncas = true";
const LISTING: &str = "name = \"listing\"\nrate = 60.0";
const QUEUE: &str = "name = \"queue\"\nrate = 60.0";

#[test]
fn s3_is_valid_on_moto() {
    let large = "name = \"register\"\nrate = 4.0\nlarge-values = true";
    assert_valid("s3", &[REGISTER, LISTING, large], &["LIN", "DUR", "OBJ"]);
}

#[test]
fn sqs_is_valid_on_moto() {
    assert_valid("sqs", &[QUEUE], &["OBJ"]);
}

#[test]
fn dynamo_is_valid_on_moto() {
    let others =
        ["append", "bank", "long-fork"].map(|name| format!("name = {name:?}\nrate = 10.0"));
    let [append, bank, long_fork] = others.each_ref().map(String::as_str);
    let all = [REGISTER, LISTING, append, bank, long_fork];
    assert_valid("dynamo", &all, &["LIN", "SSER", "DUR", "OBJ"]);
}

#[test]
fn a_canceled_transaction_that_took_effect_is_a_violation() {
    let append = "name = \"append\"\nrate = 30.0";
    assert_violated("dynamo", append, "false-cancellation", "ERR");
}

mod slow {
    use super::*;

    #[test]
    fn falsified_s3_responses_are_violations() {
        assert_violated("s3", REGISTER, "ignore-condition", "LIN");
        assert_violated("s3", LISTING, "short-listing", "OBJ");
    }

    #[test]
    fn falsified_sqs_responses_are_violations() {
        assert_violated("sqs", QUEUE, "drop-SendMessage", "OBJ");
        assert_violated("sqs", QUEUE, "drop-DeleteMessage", "OBJ");
    }

    /// A busy host can delay a response beyond the visibility timeout of its messages.
    #[test]
    fn expired_fifo_batches_are_not_a_violation() {
        assert_valid_despite("late-batches", "sqs", &[QUEUE], &["OBJ"]);
    }

    #[test]
    fn falsified_dynamo_responses_are_violations() {
        assert_violated("dynamo", REGISTER, "rounded-number", "LIN");
        assert_violated("dynamo", LISTING, "short-listing", "OBJ");
    }
}
