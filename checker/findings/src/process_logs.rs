//! Splits the logs of the nodes into processes, and extracts their warnings and errors.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use keyquake_record::{LogLevel, PROCESS_STARTED, node_output, node_position, read_node_log};

use crate::log_template::{json_message, log_template};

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

#[derive(Default)]
pub struct ProcessLog {
    pub node: u16,
    pub pid: Option<u32>,
    pub started_ns: u64,
    /// Whether this is the node's first process.
    pub is_first: bool,
    /// The first occurrence of each warning or error.
    pub problems: Vec<LogMessage>,
    /// The messages about the installation of a Raft snapshot, with which a node skips log entries.
    pub snapshots: Vec<LogMessage>,
    /// The times at which a full send buffer made the process drop a Raft append.
    pub dropped_appends_ns: Vec<u64>,
}

pub struct LogMessage {
    pub node: u16,
    pub time_ns: u64,
    /// The line as the store wrote it.
    pub line: String,
    /// The line without the logger's prefix and the stack trace.
    pub text: String,
    pub template: String,
    /// Whether the message reports a failure other than those that any outage causes.
    pub is_specific: bool,
}

/// Reads the directory of the nodes' logs. The processes of each node are in chronological order.
pub fn read(logs: &Path) -> Vec<ProcessLog> {
    let of_file = |file: fs::DirEntry| {
        let file_name = file.file_name();
        let name = file_name.to_str()?.strip_suffix(".log")?;
        Some(parse(
            node_position(name)?,
            &read_node_log(logs, name).ok()?,
        ))
    };
    let files = fs::read_dir(logs).into_iter().flatten().flatten();
    files.filter_map(of_file).flatten().collect()
}

pub fn parse(node: u16, log: &str) -> Vec<ProcessLog> {
    let mut all: Vec<ProcessLog> = Vec::new();
    let mut seen = BTreeSet::new();
    for line in log.lines() {
        let Some(Ok(time)) = line.split_whitespace().next().map(str::parse::<f64>) else {
            continue;
        };
        let time_ns = (time * 1e9) as u64;
        let Some(output) = node_output(line) else {
            if let Some((_, note)) = line.split_once(PROCESS_STARTED) {
                all.push(ProcessLog {
                    node,
                    pid: note.split([' ', ',']).find_map(|word| word.parse().ok()),
                    started_ns: time_ns,
                    is_first: all.is_empty(),
                    ..ProcessLog::default()
                });
                seen.clear();
            }
            continue;
        };
        let (Some(process), Some((level, text))) = (all.last_mut(), level_and_message(output))
        else {
            continue;
        };
        if level == LogLevel::Info && !is_snapshot_installation(&text) {
            continue;
        }
        if is_dropped_append(output) {
            process.dropped_appends_ns.push(time_ns);
        }
        let masked = without_values(&text);
        let message = LogMessage {
            node,
            time_ns,
            line: output.to_owned(),
            // Some loggers put a separator after the level.
            text: text.trim_start_matches("| ").to_owned(),
            template: log_template(&masked),
            is_specific: is_specific(level, &masked),
        };
        if level == LogLevel::Info {
            process.snapshots.push(message);
        } else if seen.insert((message.template.clone(), message.is_specific)) {
            process.problems.push(message);
        }
    }
    all
}

/// Returns the first of the `messages` with each template, except for the templates of the `routine` messages.
pub fn new_messages<'a>(
    messages: impl Iterator<Item = &'a LogMessage>,
    routine: impl Iterator<Item = &'a LogMessage>,
) -> impl Iterator<Item = &'a LogMessage> {
    let mut known = BTreeSet::from_iter(routine.map(|one| &one.template));
    messages.filter(move |one| known.insert(&one.template))
}

/// If a log line reports an error that may be the cause of a failure, returns its message without the variable parts.
pub fn error_message(line: &str) -> Option<String> {
    let (level, message) = level_and_message(line)?;
    Some(without_values(&message)).filter(|message| is_specific(level, message))
}

fn is_specific(level: LogLevel, message: &str) -> bool {
    // A path may contain any word.
    let text = Vec::from_iter(message.split(' ').filter(|word| !word.contains('/')))
        .join(" ")
        .to_lowercase();
    let has = |parts: &[&str]| parts.iter().any(|part| text.contains(part));
    let is_error = level >= LogLevel::Error || level == LogLevel::Warning && has(&FAILURES);
    is_error && !has(&EFFECTS)
}

fn is_dropped_append(line: &str) -> bool {
    line.contains("sending buffer is full") && line.contains(r#""message-type":"MsgApp""#)
}

fn is_snapshot_installation(message: &str) -> bool {
    message.contains("snapshot")
        && ["restored", "installed"]
            .iter()
            .any(|verb| message.to_lowercase().contains(verb))
}

fn level_and_message(line: &str) -> Option<(LogLevel, String)> {
    let (level, text) = LogLevel::split(line)?;
    let message = if text == line {
        json_message(line)?
    } else {
        Vec::from_iter(text.split_whitespace()).join(" ")
    };
    // Structured loggers append stack traces after an escaped line break.
    Some((level, message.split("\\n").next()?.to_owned()))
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
