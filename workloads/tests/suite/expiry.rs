//! Tests the history entries that model the lifetime of an expiring string.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use elle_rs::history::Action;
use keyquake_workloads::ClientErrorKind::Rejected;
use keyquake_workloads::{
    Backoff, Capabilities, Client, Completion, Connect, EXPIRY, HISTORIES, ObjectAction, Protocol,
    Recorder, Setup, WorkloadOptions, object_history,
};
use serde_json::Value;

use super::memory::Fixed;
use super::timed::run_for;

/// A delay that is as long as any TTL.
const LATE: Duration = Duration::from_secs(3);

/// A store that is slow to acknowledge writes of expiring strings, and rejects everything else.
struct LateStore;

impl Connect for LateStore {
    fn connect(&self, _: Protocol, _: u16) -> Box<dyn Client> {
        Box::new(LateStore)
    }

    fn capabilities(&self, _: Protocol) -> Capabilities {
        Capabilities {
            registers: true,
            objects: true,
            ..Capabilities::NONE
        }
    }
}

#[async_trait]
impl Client for LateStore {
    async fn invoke(&mut self, _: &Action) -> Completion {
        Completion::Fail(Rejected("refused").with("no registers"))
    }

    async fn invoke_object(&mut self, action: &ObjectAction) -> Completion<ObjectAction> {
        match action {
            ObjectAction::Add { lifetime_ms, .. } if lifetime_ms.is_some() => {
                tokio::time::sleep(LATE).await;
                Completion::Ok(action.clone())
            }
            _ => Completion::Fail(Rejected("refused").with("does not expire")),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn string_may_expire_before_write_is_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let recorder = Recorder::create(&dir.path().join("history.kqh"), Instant::now()).unwrap();
    let setup = Setup {
        options: vec![WorkloadOptions {
            op_timeout: 2 * LATE,
            ..WorkloadOptions::of(&EXPIRY)
        }],
        seed: 11,
        connect: Arc::new(LateStore),
        leader: Arc::new(Fixed(None)),
        nodes: 1,
        recorder: recorder.clone(),
        backoff: Backoff::new(Duration::from_secs(5)),
    };
    run_for(&setup, LATE / 4).await.unwrap();
    recorder.close().await.unwrap();

    let path = dir.path().join(HISTORIES).join(object_history(0));
    let text = std::fs::read_to_string(path).unwrap();
    let entries: Vec<Value> = text.lines().map(|line| line.parse().unwrap()).collect();
    let first = |predicate: fn(&Value) -> bool| entries.iter().position(predicate).expect(&text);
    let may_go = first(|entry| entry["f"] == "remove" && entry["node"].is_null());
    let acknowledged = first(|entry| entry["f"] == "add" && entry["type"] == "ok");
    assert!(may_go < acknowledged, "{text}");
}
