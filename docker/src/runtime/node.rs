//! Tracks the output and exit status of a node's container, from start to exit.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use keyquake_cluster::{Ending, LINE_BYTES_MAX, NodeLog, ProcessExit};
use tokio::sync::watch;

use crate::engine::{ContainerState, Engine, Output};

/// The retry interval for an engine that does not respond.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How long to wait after a container exits for the engine to report an OOM kill.
const OOM_WITHIN: Duration = Duration::from_secs(2);
/// The interval at which the engine is polled for an OOM kill.
const OOM_AGAIN: Duration = Duration::from_millis(50);
/// If a process is killed by a signal, engines report its exit code as this value plus the signal number.
const SIGNALLED: i64 = 128;
const SIGKILL: i32 = nix::sys::signal::Signal::SIGKILL as i32;

/// A container that has been started.
pub(super) struct NodeContainer {
    pub(super) id: String,
    /// The parts of the container's spec that can change between starts. A restart reuses the container if they are
    /// unchanged.
    pub(super) recipe: Vec<String>,
    /// The PID on the engine's host.
    pub(super) pid: u32,
    /// Whether keyquake has sent SIGKILL, which rules out an OOM kill.
    killed: AtomicBool,
    exited: watch::Sender<Option<Ending>>,
}

impl NodeContainer {
    pub(super) fn new(id: String, recipe: Vec<String>, pid: u32) -> Self {
        Self {
            id,
            recipe,
            pid,
            killed: AtomicBool::new(false),
            exited: watch::Sender::new(None),
        }
    }

    /// Records that keyquake is about to kill the container.
    pub(super) fn expect_kill(&self) {
        self.killed.store(true, Ordering::Relaxed);
    }

    pub(super) fn exit_status(&self) -> Option<Ending> {
        *self.exited.borrow()
    }

    pub(super) fn exit(&self) -> ProcessExit {
        ProcessExit::of(&self.exited)
    }

    /// Waits for the container to exit and publishes its exit status. Keeps retrying if the daemon restarts.
    pub(super) async fn watch(&self, engine: &Engine, log: &NodeLog) {
        let state = loop {
            let waited = engine.wait(&self.id).await;
            match engine.state_if_there(&self.id).await {
                Ok(Some(state)) if state.running && waited.is_ok() => {}
                Ok(Some(state)) if !state.running => break Some(state),
                // Another client has removed the container.
                Ok(None) => break None,
                _ => tokio::time::sleep(RETRY_INTERVAL).await,
            }
        };
        let exit_status = match state.as_ref().map_or(Ending::Unknown, exit_status) {
            Ending::Signal(SIGKILL) if !self.killed.load(Ordering::Relaxed) => {
                self.detect_oom(engine).await
            }
            other => other,
        };
        log.note(&exit_status.to_string());
        self.exited.send_replace(Some(exit_status));
    }

    /// Determines whether a SIGKILL that keyquake did not send was an OOM kill. The engine may not find out until after
    /// the container has exited.
    async fn detect_oom(&self, engine: &Engine) -> Ending {
        let deadline = Instant::now() + OOM_WITHIN;
        while Instant::now() < deadline {
            match engine.state_if_there(&self.id).await {
                Ok(Some(state)) if state.oom_killed => return Ending::OutOfMemory,
                Ok(None) => break,
                _ => tokio::time::sleep(OOM_AGAIN).await,
            }
        }
        Ending::Signal(SIGKILL)
    }
}

fn exit_status(state: &ContainerState) -> Ending {
    let Some(code) = state.exit_code else {
        return Ending::Unknown;
    };
    match i32::try_from(code - SIGNALLED) {
        Ok(SIGKILL) if state.oom_killed => Ending::OutOfMemory,
        Ok(signal @ 1..=64) => Ending::Signal(signal),
        _ => Ending::Code(code as i32),
    }
}

/// Writes a container's output into its node's log, line by line.
pub(super) async fn listen(mut output: Output, log: NodeLog) {
    let mut lines = [("out", Vec::new()), ("err", Vec::new())];
    while let Some((stream, chunk)) = output.next().await {
        for (name, rest) in lines.iter_mut().filter(|(name, _)| *name == stream) {
            rest.extend_from_slice(&chunk);
            let longest = LINE_BYTES_MAX as usize;
            while let Some(length) = rest
                .iter()
                .position(|byte| *byte == b'\n')
                .map(|end| end + 1)
                .or((rest.len() >= longest).then_some(longest))
            {
                let length = length.min(longest);
                log.write(name, &rest[..length]);
                rest.drain(..length);
            }
        }
    }
    for (name, rest) in lines.iter().filter(|(_, rest)| !rest.is_empty()) {
        log.write(name, rest);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::engine::mock::Mock;

    fn exited(exit_code: i64, oom_killed: bool) -> Ending {
        exit_status(&ContainerState {
            image: String::new(),
            running: false,
            pid: 0,
            exit_code: Some(exit_code),
            oom_killed,
        })
    }

    #[test]
    fn decodes_exit_codes_like_a_shell() {
        assert_eq!(exited(0, false), Ending::Code(0));
        assert_eq!(exited(137, false), Ending::Signal(9));
        assert_eq!(exited(137, true), Ending::OutOfMemory);
        assert_eq!(exited(143, false), Ending::Signal(15));
        assert_eq!(exited(255, false), Ending::Code(255));
        // A child of the node was OOM-killed, but the node exited by itself.
        assert_eq!(exited(3, true), Ending::Code(3));
    }

    /// Watches a container on a mock engine that reports `states` in order and then repeats the last one. Returns the
    /// exit status and the number of inspect requests.
    async fn watched(killed: bool, states: &[&str]) -> (Ending, usize) {
        let mut left: Vec<_> = states
            .iter()
            .map(|state| (*state).to_owned())
            .rev()
            .collect();
        let last = left.first().cloned();
        let left = std::sync::Mutex::new(left.split_off(1));
        let mock = Mock::new(move |request| {
            if request.contains("/wait") {
                return Some((200, r#"{"StatusCode": 137}"#.to_owned()));
            }
            if !request.contains("/c1/json") {
                return None;
            }
            let state = left.lock().unwrap().pop().or_else(|| last.clone());
            let state = state.filter(|state| !state.is_empty())?;
            Some((200, format!(r#"{{"Id": "c1", "State": {state}}}"#)))
        })
        .await;
        let dir = tempfile::tempdir().unwrap();
        let log = NodeLog::open(dir.path(), "n1", Instant::now()).unwrap();
        let container = NodeContainer::new("c1".into(), Vec::new(), 7);
        if killed {
            container.expect_kill();
        }
        container.watch(&mock.engine, &log).await;
        (container.exit_status().unwrap(), mock.count("/c1/json"))
    }

    const KILLED: &str = r#"{"Running": false, "ExitCode": 137, "OOMKilled": false}"#;
    const NO_MEMORY: &str = r#"{"Running": false, "ExitCode": 137, "OOMKilled": true}"#;

    #[tokio::test]
    async fn detects_late_oom_report() {
        let late = watched(false, &[KILLED, KILLED, KILLED, NO_MEMORY]).await;
        assert_eq!(late, (Ending::OutOfMemory, 4));
        // There is no need to wait for an OOM report after keyquake's own kill.
        let ours = watched(true, &[KILLED, NO_MEMORY]).await;
        assert_eq!(ours, (Ending::Signal(9), 1));
    }

    #[tokio::test]
    async fn removed_container_has_unknown_exit_status() {
        let running = r#"{"Running": true, "Pid": 7}"#;
        let (exit_status, _) = watched(false, &[running, ""]).await;
        assert_eq!(exit_status, Ending::Unknown);
        let silent = watched(false, &[r#"{"Running": false}"#]).await;
        assert_eq!(silent, (Ending::Unknown, 1));
    }

    #[tokio::test]
    async fn reassembles_lines_from_chunks() {
        let dir = tempfile::tempdir().unwrap();
        let log = NodeLog::open(dir.path(), "n1", Instant::now()).unwrap();
        let chunks = [
            ("out", "hel"),
            ("err", "bad\nwo"),
            ("out", "lo\n\nend"),
            ("err", "rse\n"),
        ];
        let output = futures_util::stream::iter(
            chunks.map(|(stream, text)| (stream, text.as_bytes().to_vec())),
        );
        listen(Box::pin(output), log).await;
        let text = std::fs::read_to_string(dir.path().join("n1.log")).unwrap();
        let output_lines: Vec<_> = text
            .lines()
            .filter_map(|line| line.trim_start().split_once(' '))
            .map(|(_, output_lines)| output_lines)
            .collect();
        assert_eq!(
            output_lines,
            ["err bad", "out hello", "out ", "err worse", "out end"]
        );
    }
}
