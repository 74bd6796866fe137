//! The `commands` workload: fixed scripts of requests, each with its expected response.
//!
//! The scripts run before and after the faults, never during them, so every request has a single correct response.

mod normalize;
mod pattern;

use std::time::Duration;

use futures_util::future::try_join_all;
use serde_json::Value as Json;

use self::normalize::ResponseNormalizer;
use self::pattern::{Variables, differences, excerpt, expand, has_unbound};
use crate::client::Completion;
use crate::client_error::ClientError;
use crate::client_error::ClientErrorKind::{ClientBug, Timeout};
use crate::generator::{COMMANDS, KEYS_PER_WORKLOAD};
use crate::object::ObjectAction;
use crate::operation::Operation;
use crate::runner::{RunError, Setup};
use crate::script::{Pass, Script, ScriptLine, ScriptSession};

/// The number of differences in one response that a message lists.
const DIFFERENCES_SHOWN: usize = 3;
/// How often a request is sent again if the store asks for that. The last response is compared like any other.
const RETRIES: u32 = 30;
/// The pause before a retry grows by this much each time.
const RETRY_STEP: Duration = Duration::from_millis(5);

/// Runs the scripts of all `commands` workloads of a plan.
pub struct ScriptRunner(Vec<ScriptedWorkload>);

struct ScriptedWorkload {
    position: u16,
    /// The key from which the last canary was derived.
    canary_key: u64,
    /// The scripts in which every request got a response. After a request without one, the stored data is unknown.
    scripts: Vec<ScriptState>,
}

struct ScriptState {
    script: Script,
    variables: Variables,
    normalizer: ResponseNormalizer,
    has_deviated: bool,
}

impl ScriptState {
    /// Checks whether a line needs a value that a wrong response did not provide. Without a wrong response, an unbound
    /// variable is a mistake in the script, which skipping the line would hide.
    fn must_skip(&self, line: &ScriptLine) -> bool {
        self.has_deviated
            && [line.request.as_str(), line.expected]
                .iter()
                .any(|text| has_unbound(text, &self.variables))
    }

    /// If a response is wrong, returns a description for people and one that can be compared between runs.
    fn compare(&mut self, expected: &Json, response: &Json) -> Option<(String, String)> {
        let all = differences(expected, response, &mut self.variables);
        if all.is_empty() {
            return None;
        }
        self.has_deviated = true;
        let shown = Vec::from_iter(all.iter().take(DIFFERENCES_SHOWN).map(ToString::to_string));
        Some((shown.join("; "), self.normalizer.describe(&all)))
    }
}

/// Identifies a request within its script.
fn location(line: &ScriptLine, pass: Pass) -> String {
    let turn = line
        .turn
        .map_or_else(String::new, |turn| format!(" (i = {turn})"));
    let when = match pass {
        Pass::BeforeFaults => "before",
        Pass::AfterFaults => "after",
    };
    format!("line {}{turn} {when} the faults", line.number)
}

/// Retries as the protocol's client libraries do. Other clients can cause a conflict, even on other keys.
async fn send(session: &mut dyn ScriptSession, request: &str) -> Result<Json, ClientError> {
    for retry in 1..=RETRIES {
        let response = session.send(request).await?;
        if !session.is_retryable(&response) {
            return Ok(response);
        }
        tokio::time::sleep(RETRY_STEP * retry).await;
    }
    session.send(request).await
}

impl ScriptRunner {
    pub fn new(setup: &Setup) -> Self {
        let all = setup.positions().zip(&setup.options);
        let scripted = all.filter(|(_, options)| options.name == &COMMANDS);
        Self(Vec::from_iter(scripted.map(|(position, options)| {
            let scripts = (0..).zip(setup.connect.scripts(options.protocol));
            let scripts = scripts.map(|(number, script): (u32, _)| {
                let prefix = format!("kq{position:02}{number:02}");
                ScriptState {
                    script,
                    normalizer: ResponseNormalizer::new(script.text, &prefix),
                    variables: Variables::from([("k".to_owned(), prefix)]),
                    has_deviated: false,
                }
            });
            ScriptedWorkload {
                position,
                canary_key: u64::from(position) * KEYS_PER_WORKLOAD,
                scripts: scripts.collect(),
            }
        })))
    }

    pub async fn run(&mut self, setup: &Setup, pass: Pass) -> Result<(), RunError> {
        let workloads = self.0.iter_mut().map(|one| one.run(setup, pass));
        try_join_all(workloads).await.map(drop)
    }
}

impl ScriptedWorkload {
    /// Stops at the first request that gets no response.
    async fn run(&mut self, setup: &Setup, pass: Pass) -> Result<(), RunError> {
        let options = &setup.options[usize::from(self.position)];
        let recorder = &setup.recorder;
        let process = recorder.fresh_process();
        for mut state in std::mem::take(&mut self.scripts) {
            let script = state.script;
            let node = setup.leader.leader().unwrap_or_default();
            let mut session = setup
                .connect
                .session(options.protocol, node)
                .ok_or_else(|| {
                    RunError::Bug(format!("the store has no session for {}", options.protocol))
                })?;
            for line in script.lines(pass) {
                // Each request gets a new canary, because an earlier one may predate the encryption.
                let canary_key = line.request.contains("${canary}").then(|| {
                    self.canary_key += 1;
                    let canary = setup.connect.script_canary(self.canary_key);
                    state.normalizer.add_canary(canary.clone());
                    state.variables.insert("canary".to_owned(), canary);
                    self.canary_key
                });
                if state.must_skip(&line) {
                    continue;
                }
                let request = expand(&line.request, &state.variables);
                let action = |deviation| {
                    Operation::from(ObjectAction::Scripted {
                        request: excerpt(&request, 0),
                        canary_key,
                        deviation,
                    })
                };
                let command = Some(format!("{} in script {}", line.command, script.name));
                let invocation = recorder.invoke_as(
                    self.position,
                    process,
                    action(None),
                    Some(node),
                    command,
                )?;
                let response =
                    tokio::time::timeout(options.op_timeout, send(&mut *session, &request))
                        .await
                        .unwrap_or_else(|_| Err(Timeout.with("no response within `op-timeout`")));
                let compared = response.and_then(|response| {
                    let expected =
                        serde_json::from_str(&expand(line.expected, &state.variables))
                            .map_err(|error| ClientBug.with(format!("invalid pattern: {error}")))?;
                    Ok(state.compare(&expected, &response))
                });
                match compared {
                    Ok(None) => {
                        recorder.complete(invocation, Completion::Ok(action(None)))?;
                    }
                    Ok(Some((difference, response))) => {
                        let action = action(Some(format!("{}: {response}", location(&line, pass))));
                        let note = format!("corrupt-value: {difference}");
                        recorder.complete(invocation, Completion::Corrupt { action, note })?;
                    }
                    Err(error) => {
                        recorder.complete(invocation, Completion::<Operation>::Info(error))?;
                        return Ok(());
                    }
                }
            }
            self.scripts.push(state);
        }
        Ok(())
    }
}
