//! The `commands` workload: fixed scripts of requests, each with its expected response (see `docs/commands.md`).
//!
//! The scripts run before and after the faults, never during them, so every request has a single correct response.

mod pattern;

use futures_util::future::try_join_all;

use self::pattern::{Variables, excerpt, expand, mismatch};
use crate::client::Completion;
use crate::client_error::ClientErrorKind::{ClientBug, Timeout};
use crate::generator::{COMMANDS, KEYS_PER_WORKLOAD};
use crate::object::ObjectAction;
use crate::operation::Operation;
use crate::runner::{RunError, Setup};
use crate::script::{Pass, Script};

/// Runs the scripts of all `commands` workloads of a plan.
pub struct ScriptRunner(Vec<ScriptedWorkload>);

struct ScriptedWorkload {
    position: u16,
    /// The key from which the last canary was derived.
    canary_key: u64,
    /// The scripts that have had only correct responses. After any other response, the stored data is unknown.
    scripts: Vec<(Script, Variables)>,
}

impl ScriptRunner {
    pub fn new(setup: &Setup) -> Self {
        let all = setup.positions().zip(&setup.options);
        let scripted = all.filter(|(_, options)| options.name == &COMMANDS);
        Self(Vec::from_iter(scripted.map(|(position, options)| {
            let scripts = (0..).zip(setup.connect.scripts(options.protocol));
            let scripts = scripts.map(|(number, script): (u32, _)| {
                let prefix = format!("kq{position:02}{number:02}");
                (script, Variables::from([("k".to_owned(), prefix)]))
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
        'scripts: for (script, mut variables) in std::mem::take(&mut self.scripts) {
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
                    variables.insert(
                        "canary".to_owned(),
                        setup.connect.script_canary(self.canary_key),
                    );
                    self.canary_key
                });
                let request = expand(&line.request, &variables);
                let action = Operation::from(ObjectAction::Scripted {
                    request: excerpt(&request, 0),
                    canary_key,
                });
                let command = Some(format!("{} in script {}", line.command, script.name));
                let invocation = recorder.invoke_as(
                    self.position,
                    process,
                    action.clone(),
                    Some(node),
                    command,
                )?;
                let response = tokio::time::timeout(options.op_timeout, session.send(&request))
                    .await
                    .unwrap_or_else(|_| Err(Timeout.with("no response within `op-timeout`")));
                let compared = response.and_then(|response| {
                    let expected = serde_json::from_str(&expand(line.expected, &variables))
                        .map_err(|error| ClientBug.with(format!("invalid pattern: {error}")))?;
                    Ok(mismatch(&expected, &response, &mut variables))
                });
                match compared {
                    Ok(None) => {
                        recorder.complete(invocation, Completion::Ok(action))?;
                    }
                    Ok(Some(difference)) => {
                        let note = format!("corrupt-value: {difference}");
                        recorder.complete(invocation, Completion::Corrupt { action, note })?;
                        continue 'scripts;
                    }
                    Err(error) => {
                        recorder.complete(invocation, Completion::<Operation>::Info(error))?;
                        return Ok(());
                    }
                }
            }
            self.scripts.push((script, variables));
        }
        Ok(())
    }
}
