//! Finds the error that explains why a process never became ready.
//!
//! Such a process logs its actual error once, and then the effects of that error indefinitely. Healthy processes log
//! errors too, so the explanation is the first error that none of them has logged.
//!
//! Errors about connections, elections and timeouts don't count, nor do lines without a log level.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use elle_rs::history::words;
use keyquake_record::{NodeStart, PROCESS_STARTED, node_output, read_node_log};

use crate::log_template::{json_message, log_template};

/// The maximum number of words in a logger's prefix, including the level.
const PREFIX_WORDS_MAX: usize = 5;
/// A warning counts as an error if it contains one of these.
const FAILURES: [&str; 8] = [
    "error",
    "fail",
    "unable",
    "cannot",
    "can't",
    "could not",
    "corrupt",
    "invalid",
];
/// Errors that contain one of these are effects of any outage, and timing decides whether a process logs them.
const EFFECTS: [&str; 14] = [
    "cancel",
    "connect",
    "deadline",
    "dial ",
    "election",
    "health",
    "heartbeat",
    "leader",
    "not ready",
    "quorum",
    "timed out",
    "timeout",
    "unavailable",
    "unreachable",
];

/// The errors of the processes of each node, oldest process first.
pub struct StartErrors(BTreeMap<u16, Vec<Process>>);

struct Process {
    started_ns: u64,
    /// `None` if the run has no record of this start.
    was_ready: Option<bool>,
    /// The template and the first line of each distinct error, in the order of the log.
    errors: Vec<(String, String)>,
}

impl StartErrors {
    /// Reads the logs of the first `nodes` nodes, and of those that started later.
    pub fn read(logs: &Path, nodes: u16, starts: &[NodeStart]) -> StartErrors {
        let all = BTreeSet::from_iter((0..nodes).chain(starts.iter().map(|start| start.node)));
        let read = |node| {
            let log = read_node_log(logs, &words::node(node).to_string()).ok()?;
            Some((node, processes(&log, node, node < nodes, starts)))
        };
        StartErrors(all.into_iter().filter_map(read).collect())
    }

    /// Returns the first new error of the process that a node ran at this time, or else at the end of the run. Returns
    /// `None` if that process became ready, because its errors then count as those of a healthy process.
    pub fn first_new(&self, node: u16, time_ns: Option<u64>) -> Option<String> {
        let mut of_node = self.0.get(&node)?.iter();
        let failed =
            of_node.rfind(|one| time_ns.is_none_or(|time_ns| one.started_ns <= time_ns))?;
        // A process that is unavailable at the end of the run may have served earlier.
        if time_ns.is_none() && failed.was_ready.is_none() {
            return None;
        }
        let healthy = self
            .0
            .values()
            .flatten()
            .filter(|one| one.was_ready == Some(true));
        let known = BTreeSet::from_iter(
            healthy
                .flat_map(|one| &one.errors)
                .map(|(template, _)| template),
        );
        let (_, line) = failed
            .errors
            .iter()
            .find(|(template, _)| !known.contains(template))?;
        Some(line.clone())
    }
}

/// Splits the log of a node into processes. `is_initial` is whether the cluster started with this node.
fn processes(log: &str, node: u16, is_initial: bool, starts: &[NodeStart]) -> Vec<Process> {
    let mut all: Vec<Process> = Vec::new();
    let mut seen = BTreeSet::new();
    for line in log.lines() {
        let output = node_output(line);
        if let (None, Some((time, note))) = (output, line.split_once(PROCESS_STARTED)) {
            let start = starts.iter().find(|one| {
                one.node == node
                    && note
                        .split([' ', ','])
                        .any(|word| word.parse() == Ok(one.pid))
            });
            // Older runs have no record of their starts. The log's clock is ahead of the run's by the cluster's startup
            // time, which is usually far less than the time after which a start counts as failed.
            let logged_ns = (time.trim().parse().unwrap_or(0.0_f64) * 1e9) as u64;
            all.push(Process {
                started_ns: start.map_or(logged_ns, |start| start.from_ns),
                was_ready: (is_initial && all.is_empty())
                    .then_some(true)
                    .or(start.map(|start| start.was_ready)),
                errors: Vec::new(),
            });
            seen.clear();
        } else if let (Some(output), Some(process)) = (output, all.last_mut())
            && let Some(template) = error_message(output).as_deref().map(log_template)
            && !template.is_empty()
            && seen.insert(template.clone())
        {
            process.errors.push((template, output.to_owned()));
        }
    }
    all
}

/// If a log line reports an error that may be the cause of a failure, returns its message without the variable parts.
pub fn error_message(line: &str) -> Option<String> {
    let (level, message) = level_and_message(line)?;
    // Structured loggers append stack traces after an escaped line break.
    let message = without_values(message.split("\\n").next()?);
    // A path may contain any word.
    let text = Vec::from_iter(message.split(' ').filter(|word| !word.contains('/')))
        .join(" ")
        .to_lowercase();
    let has = |parts: &[&str]| parts.iter().any(|part| text.contains(part));
    let is_error = level == Level::Error || level == Level::Warning && has(&FAILURES);
    (is_error && !has(&EFFECTS)).then_some(message)
}

#[derive(PartialEq)]
pub enum Level {
    Info,
    Warning,
    Error,
}

impl Level {
    fn parse(word: &str) -> Option<Level> {
        let name = word
            .trim_start_matches("level=")
            .trim_matches(['[', ']', ':']);
        match name.to_ascii_lowercase().as_str() {
            "i" | "inf" | "info" | "dbg" | "debug" | "trc" | "trace" => Some(Level::Info),
            "w" | "wrn" | "warn" | "warning" => Some(Level::Warning),
            "e" | "err" | "error" | "ftl" | "fatal" => Some(Level::Error),
            _ => None,
        }
    }
}

pub fn level_and_message(line: &str) -> Option<(Level, String)> {
    if let Some(message) = json_message(line) {
        let fields: serde_json::Value = serde_json::from_str(line).ok()?;
        return Some((Level::parse(fields["level"].as_str()?)?, message));
    }
    let mut words = line.split_whitespace();
    let level = words
        .by_ref()
        .take(PREFIX_WORDS_MAX)
        .find_map(Level::parse)?;
    Some((level, Vec::from_iter(words).join(" ")))
}

/// Masks the text in brackets and in single quotes, which holds generated names and the bytes of damaged files.
fn without_values(message: &str) -> String {
    let mut masked = message.to_owned();
    for (open, close) in [(" '", '\''), ("[", ']')] {
        let text = std::mem::take(&mut masked);
        let mut rest = text.as_str();
        while let Some((before, value)) = rest.split_once(open)
            && let Some((_, after)) = value.split_once(close)
        {
            masked += &format!("{before}{open}…{close}");
            rest = after;
        }
        masked += rest;
    }
    masked
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let errors = StartErrors([(0, processes(LOG, 0, true, &starts))].into());
        assert_eq!(errors.first_new(0, Some(3)), None);
        assert_eq!(
            errors.first_new(0, Some(7)).unwrap(),
            "[WRN] unable to recover keys"
        );
        assert_eq!(
            errors.first_new(0, None).unwrap(),
            "[ERR] no such file /leader-test/n1/log"
        );
        let unrecorded = StartErrors([(0, processes(LOG, 0, true, &[]))].into());
        assert_eq!(unrecorded.first_new(0, None), None);
    }

    #[test]
    fn a_message_has_no_prefix_names_or_bytes() {
        for line in [
            r"[25] 2027/01/01 23:53:17.7 [WRN]   group [fjFyEjcx - S] can't parse '\xef'",
            r"time=2027-01-01T23:55:01Z level=ERROR group [a] can't parse 'S'\nmain.go",
            r#"{"level":"warn","caller":"a.go:1","msg":"group [b] can't parse '['"}"#,
        ] {
            assert_eq!(error_message(line).unwrap(), "group […] can't parse '…'");
        }
    }
}
