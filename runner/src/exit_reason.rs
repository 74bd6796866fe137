//! Finds the reason why a process exited or stopped serving in the log of that process.

use std::time::Duration;

use keyquake_cluster::{Ending, NodeSpec};
use keyquake_operator::{ExitReason, Operator, exit_line, find_exit_line, log_until};
use keyquake_record::{last_error, read_node_log, reports_panic};
use nix::libc::{SIGHUP, SIGINT, SIGKILL, SIGTERM};

/// How long a process's final lines may take to reach the log after the process exits.
const LOG_DELAY: Duration = Duration::from_millis(300);

/// The log and the exit status of one process.
pub struct ExitLog {
    pub text: String,
    exit_status: Ending,
}

/// Returns the log of the process that has just exited.
pub async fn exit_log(spec: &NodeSpec, exit_status: Ending) -> Option<ExitLog> {
    tokio::time::sleep(LOG_DELAY).await;
    log_until(spec, exit_status).map(|text| ExitLog { text, exit_status })
}

/// Returns the reason for an exit, given the log of the process.
pub fn of_exit(operator: Option<&dyn Operator>, log: &ExitLog) -> Option<ExitReason> {
    let exit_status = Some(log.exit_status);
    let reason = match operator {
        None => find_exit_line(&log.text).map(unnamed),
        Some(operator) => operator
            .reason_in(
                &Vec::from_iter(log.text.lines().map(str::to_owned)),
                exit_status,
            )
            .or_else(|| last_error(&log.text).map(unnamed)),
    };
    reason.filter(|reason| is_relevant(reason, exit_status))
}

/// Returns the reason why a node's most recent process does not serve clients. The process may still be running.
pub fn of_failure(
    operator: Option<&dyn Operator>,
    spec: &NodeSpec,
    exit_status: Option<Ending>,
) -> Option<ExitReason> {
    let reason = match operator {
        None if exit_status.is_some() => exit_line(spec).as_deref().map(unnamed),
        _ => operator
            .and_then(|operator| operator.exit_reason(spec, 0, exit_status))
            .or_else(|| last_error(&read_node_log(&spec.log_dir, &spec.id).ok()?).map(unnamed)),
    };
    reason.filter(|reason| is_relevant(reason, exit_status))
}

/// Returns whether a process was terminated by a signal that other processes send, as opposed to one that a crash
/// raises.
pub fn is_external_signal(exit_status: Option<Ending>) -> bool {
    matches!(
        exit_status,
        Some(Ending::Signal(SIGHUP | SIGINT | SIGKILL | SIGTERM))
    )
}

/// The last error of a process that was terminated externally is a coincidence. A halt or a panic is a failure anyway.
fn is_relevant(reason: &ExitReason, exit_status: Option<Ending>) -> bool {
    !is_external_signal(exit_status) || reason.halted || reports_panic(&reason.line)
}

fn unnamed(line: &str) -> ExitReason {
    ExitReason {
        name: None,
        halted: false,
        index: None,
        snapshot: false,
        crashed: true,
        line: line.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use nix::libc::SIGABRT;

    use super::*;

    #[test]
    fn an_earlier_error_does_not_explain_an_external_signal() {
        for (exit_status, line, is_reason) in [
            (Ending::Signal(SIGKILL), "ERROR slow peer", false),
            (Ending::Signal(SIGTERM), "serving", false),
            (Ending::Signal(SIGKILL), "panic: no key", true),
            (Ending::Signal(SIGABRT), "ERROR no key", true),
            (Ending::Code(1), "ERROR no key", true),
        ] {
            let text = format!("1.0 --- started n1\n1.1 err {line}\n");
            let reason = of_exit(None, &ExitLog { text, exit_status });
            assert_eq!(reason.is_some(), is_reason, "{exit_status}: {line}");
        }
    }
}
