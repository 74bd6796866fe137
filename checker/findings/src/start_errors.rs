//! Finds the error that explains why a process never became ready.
//!
//! Such a process logs its actual error once, and then the effects of that error indefinitely. Healthy processes log
//! errors too, so the explanation is the first error that none of them has logged.
//!
//! Errors about connections, elections and timeouts don't count, nor do lines without a log level.

use keyquake_record::NodeStart;

use crate::process_logs::{LogMessage, ProcessLog, new_messages};

/// The errors of the processes of each node, oldest process first.
pub struct StartErrors(Vec<Process>);

struct Process {
    node: u16,
    started_ns: u64,
    /// `None` if the run has no record of this start.
    was_ready: Option<bool>,
    errors: Vec<LogMessage>,
}

impl StartErrors {
    /// Covers the first `nodes` nodes, and those that have a recorded start.
    pub fn new(mut logs: Vec<ProcessLog>, nodes: u16, starts: &[NodeStart]) -> StartErrors {
        logs.retain(|log| log.node < nodes || starts.iter().any(|one| one.node == log.node));
        let process = |mut log: ProcessLog| {
            let start = starts
                .iter()
                .find(|one| one.node == log.node && Some(one.pid) == log.pid);
            log.problems
                .retain(|one| one.is_specific && !one.template.is_empty());
            Process {
                node: log.node,
                // Older runs have no record of their starts. The log's clock is ahead of the run's by the cluster's
                // startup time, which is usually far less than the time after which a start counts as failed.
                started_ns: start.map_or(log.started_ns, |start| start.from_ns),
                was_ready: (log.node < nodes && log.is_first)
                    .then_some(true)
                    .or(start.map(|start| start.was_ready)),
                errors: log.problems,
            }
        };
        StartErrors(logs.into_iter().map(process).collect())
    }

    /// Returns the first new error of the process that a node ran at this time, or else at the end of the run. Returns
    /// `None` if that process became ready, because its errors then count as those of a healthy process.
    pub fn first_new(&self, node: u16, time_ns: Option<u64>) -> Option<String> {
        let mut of_node = self.0.iter().filter(|one| one.node == node);
        let failed =
            of_node.rfind(|one| time_ns.is_none_or(|time_ns| one.started_ns <= time_ns))?;
        // A process that is unavailable at the end of the run may have served earlier.
        if time_ns.is_none() && failed.was_ready.is_none() {
            return None;
        }
        let healthy = self.0.iter().filter(|one| one.was_ready == Some(true));
        let first =
            new_messages(failed.errors.iter(), healthy.flat_map(|one| &one.errors)).next()?;
        Some(first.line.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process_logs::parse;

    const LOG: &str = "\
        20.0 --- started n1 as pid 10, release a
        20.1 err [ERR] cannot raise the limit of 1024 files
        22.0 --- started n1 as pid 11, release a
        22.1 err [WRN] index 3 is corrupt, rebuilding it
        24.0 --- started n1 as pid 12, release a
        24.1 err [ERR] cannot raise the limit of 512 files
        24.2 err [WRN] index 7 is corrupt, rebuilding it
        24.3 err [WRN] Healthcheck failed: still starting
        24.4 err [INF] error reporting is on
        24.5 err [WRN] large payloads are discouraged
        24.6 err [WRN] unable to recover keys
        24.7 err [ERR] stream is offline
        28.0 --- started n1 as pid 13, release a
        28.1 err [ERR] no such file /leader-test/n1/log";

    #[test]
    fn finds_the_first_error_that_no_healthy_process_logged() {
        let starts =
            [(11, 2, true), (12, 4, false), (13, 8, false)].map(|(pid, from_ns, was_ready)| {
                NodeStart {
                    pid,
                    from_ns,
                    was_ready,
                    ..NodeStart::default()
                }
            });
        let errors = StartErrors::new(parse(0, LOG), 1, &starts);
        assert_eq!(errors.first_new(0, Some(3)), None);
        assert_eq!(
            errors.first_new(0, Some(7)).unwrap(),
            "[WRN] unable to recover keys"
        );
        assert_eq!(
            errors.first_new(0, None).unwrap(),
            "[ERR] no such file /leader-test/n1/log"
        );
        let unrecorded = StartErrors::new(parse(0, LOG), 1, &[]);
        assert_eq!(unrecorded.first_new(0, None), None);
    }
}
