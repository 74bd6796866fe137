//! Finds the reason why a process exited or stopped serving in the log of that process.

use std::time::Duration;

use keyquake_cluster::{Ending, NodeSpec};
use keyquake_operator::{ExitReason, Operator, find_exit_line, log_until};
use keyquake_record::{last_error, read_node_log};

/// How long a process's final lines may take to reach the log after the process exits.
const LOG_DELAY: Duration = Duration::from_millis(300);

/// Returns the log of the process that has just exited.
pub async fn exit_log(spec: &NodeSpec, exit_status: Ending) -> Option<String> {
    tokio::time::sleep(LOG_DELAY).await;
    log_until(spec, exit_status)
}

/// Returns the reason for an exit, given the log of the process.
pub fn of_exit(operator: Option<&dyn Operator>, log: &str) -> Option<ExitReason> {
    let Some(operator) = operator else {
        return find_exit_line(log).map(unnamed);
    };
    let known = operator.reason_in(&Vec::from_iter(log.lines().map(str::to_owned)));
    known.or_else(|| last_error(log).map(unnamed))
}

/// Returns the reason why a node's most recent process does not serve clients. The process may still be running.
pub fn of_failure(operator: Option<&dyn Operator>, spec: &NodeSpec) -> Option<ExitReason> {
    let known = operator.and_then(|operator| operator.exit_reason(spec, 0));
    known.or_else(|| last_error(&read_node_log(&spec.log_dir, &spec.id).ok()?).map(unnamed))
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
