//! Tests how the `commands` workload continues after wrong responses.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use elle_rs::history::Kind;
use keyquake_record::object_entries;
use keyquake_workloads::{
    Backoff, COMMANDS, Capabilities, Client, ClientError, Connect, HISTORIES, Pass, Protocol,
    Recorder, Script, ScriptRunner, ScriptSession, Setup, WorkloadOptions, object_history,
};
use serde_json::Value as Json;

use super::memory::Fixed;

const SCRIPT: &str = r#"[write]
{"error":"ERR"} => "?missing"
[1,7] => [2,"?bound"]
${missing} => 1
${bound} => 7
[update]
"${k}" => 1
"#;

/// Responds with the request, after it has asked for a number of retries.
struct EchoStore {
    script: &'static str,
    conflicts: u32,
}

#[async_trait]
impl ScriptSession for EchoStore {
    async fn send(&mut self, request: &str) -> Result<Json, ClientError> {
        if self.conflicts > 0 {
            self.conflicts -= 1;
            return Ok("retry".into());
        }
        Ok(serde_json::from_str(request).expect("JSON"))
    }

    fn is_retryable(&self, response: &Json) -> bool {
        response == "retry"
    }
}

impl Connect for EchoStore {
    fn connect(&self, _: Protocol, _: u16) -> Box<dyn Client> {
        unreachable!("scripts use sessions")
    }

    fn capabilities(&self, _: Protocol) -> Capabilities {
        Capabilities::NONE
    }

    fn scripts(&self, _: Protocol) -> Vec<Script> {
        vec![Script {
            name: "echo",
            text: self.script,
            wrapper: "",
        }]
    }

    fn session(&self, _: Protocol, _: u16) -> Option<Box<dyn ScriptSession>> {
        Some(Box::new(EchoStore { ..*self }))
    }
}

/// Returns the deviation or error of each request, which is empty if the response was correct.
async fn deviations(script: &'static str, conflicts: u32) -> Vec<String> {
    let dir = tempfile::tempdir().unwrap();
    let setup = Setup {
        options: vec![WorkloadOptions {
            op_timeout: Duration::from_secs(30),
            ..WorkloadOptions::of(&COMMANDS)
        }],
        seed: 1,
        connect: Arc::new(EchoStore { script, conflicts }),
        leader: Arc::new(Fixed(None)),
        nodes: 1,
        recorder: Recorder::create(&dir.path().join("history.kqh"), Instant::now()).unwrap(),
        backoff: Backoff::new(Duration::from_secs(5)),
    };
    let mut runner = ScriptRunner::new(&setup);
    for pass in [Pass::BeforeFaults, Pass::AfterFaults] {
        runner.run(&setup, pass).await.unwrap();
    }
    setup.recorder.close().await.unwrap();
    let path = dir.path().join(HISTORIES).join(object_history(0));
    let entries = object_entries(&path).unwrap().map(Result::unwrap);
    let completions = entries.filter(|entry| entry.kind != Kind::Invoke);
    Vec::from_iter(completions.map(|entry| entry.deviation.or(entry.error).unwrap_or_default()))
}

#[tokio::test(start_paused = true)]
async fn a_retryable_rejection_is_wrong_only_if_it_persists() {
    let script = "[write]\n1 => 1\n";
    assert_eq!(deviations(script, 30).await, [""]);
    assert_eq!(
        deviations(script, 31).await,
        [r#"line 2 before the faults: "retry""#]
    );
}

#[tokio::test]
async fn wrong_response_skips_only_lines_with_unbound_variables() {
    assert_eq!(
        deviations(SCRIPT, 0).await,
        [
            r#"line 2 before the faults: {error:"ERR"}"#,
            "line 3 before the faults: element 0: 1",
            "",
            r#"line 7 after the faults: "${k}""#
        ]
    );
}
