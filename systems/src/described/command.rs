//! Runs the commands of a store file's tasks and queries.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;

/// The limit for each output stream, so that a command that never stops printing cannot exhaust the memory.
const OUTPUT_MIB_MAX: usize = 256;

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
    let mut child = Command::new(program)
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
    let (stdout, stderr) = (read(child.stdout.take()), read(child.stderr.take()));
    let exit = async {
        child
            .wait()
            .await
            .map_err(|error| format!("failed to wait for {program}: {error}"))
    };
    let (status, stdout, stderr) =
        tokio::time::timeout(timeout, async { tokio::try_join!(exit, stdout, stderr) })
            .await
            .map_err(|_| format!("the command timed out after {timeout:?}"))??;
    guard.disarm();
    if status.success() {
        Ok(stdout)
    } else {
        Err(format!("{status}: {stderr}"))
    }
}

async fn read(stream: Option<impl AsyncRead + Unpin>) -> Result<String, String> {
    let limit = OUTPUT_MIB_MAX << 20;
    let mut bytes = Vec::new();
    if let Some(stream) = stream {
        stream
            .take(limit as u64 + 1)
            .read_to_end(&mut bytes)
            .await
            .map_err(|error| format!("failed to read the command's output: {error}"))?;
    }
    if bytes.len() > limit {
        return Err(format!(
            "the command printed more than {OUTPUT_MIB_MAX} MiB"
        ));
    }
    Ok(String::from_utf8_lossy(&bytes).trim().to_owned())
}
