//! Runs the commands of a store file's tasks and queries.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::process::Command;

/// Kills the process group of an unfinished command when dropped. Otherwise, every query to a paused node would leak
/// the shell's child processes.
struct GroupGuard(Option<Pid>);

impl GroupGuard {
    fn disarm(&mut self) {
        self.0 = None;
    }
}

impl Drop for GroupGuard {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // The processes may have exited already.
            let _ = killpg(group, Signal::SIGKILL);
        }
    }
}

/// Runs a command to completion and returns its trimmed output.
pub(super) async fn run(argv: &[String], dir: &Path, timeout: Duration) -> Result<String, String> {
    let (program, args) = argv.split_first().ok_or("the command is empty")?;
    let child = Command::new(program)
        .args(args)
        .current_dir(dir)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .spawn()
        .map_err(|error| format!("failed to start {program}: {error}"))?;
    let pid = child.id().and_then(|pid| i32::try_from(pid).ok());
    let mut guard = GroupGuard(pid.map(Pid::from_raw));
    let output = tokio::time::timeout(timeout, child.wait_with_output())
        .await
        .map_err(|_| format!("the command timed out after {timeout:?}"))?
        .map_err(|error| format!("failed to wait for {program}: {error}"))?;
    guard.disarm();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(format!("{}: {}", output.status, text(&output.stderr)))
    }
}
