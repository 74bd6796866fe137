//! Reads a node's log, in which each line has a timestamp, a stream name and the text.

use std::path::Path;
use std::{fs, io};

/// The marker that keyquake writes to the log when it starts a process.
pub const PROCESS_STARTED: &str = " --- started ";
/// The ways in which common loggers mark an error. Released finding IDs depend on this list, so it is not `LogLevel`.
const ERROR_LEVELS: [&str; 7] = [
    "ERROR",
    "FATAL",
    "[ERR]",
    "[FTL]",
    "level=error",
    r#""level":"error""#,
    r#""level":"fatal""#,
];

/// Reads a node's log from the directory `logs`.
pub fn read_node_log(logs: &Path, node: &str) -> io::Result<String> {
    let bytes = fs::read(logs.join(format!("{node}.log")))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Strips the timestamp and stream name from a line. Returns `None` for keyquake's own notes.
pub fn node_output(line: &str) -> Option<&str> {
    let (_time, rest) = line.trim_start().split_once(' ')?;
    let (stream, text) = rest.split_once(' ').unwrap_or((rest, ""));
    (stream != "---").then_some(text.trim())
}

/// Returns the last error that the most recent process logged, however long ago.
pub fn last_error(log: &str) -> Option<&str> {
    let lines = log
        .lines()
        .rev()
        .take_while(|line| !line.contains(PROCESS_STARTED));
    // A level precedes the message, which may itself quote an error.
    let is_error = |line: &&str| {
        let first = |levels: &[&str]| levels.iter().filter_map(|level| line.find(level)).min();
        first(&ERROR_LEVELS).is_some_and(|error| {
            first(&["INFO", "WARN", "DEBUG"]).is_none_or(|other| error < other)
        })
    };
    let line = lines.filter_map(node_output).find(is_error)?;
    // Structured loggers append stack traces after an escaped line break.
    line.split("\\n").next()
}

/// Checks whether a line reports a panic. A path or an option that contains the word does not count.
pub fn reports_panic(line: &str) -> bool {
    const JOINERS: [char; 3] = ['/', '-', '_'];
    let line = line.to_lowercase();
    let is_report = |(at, word): (usize, &str)| {
        let after = &line[at + word.len()..];
        !(line[..at].ends_with(JOINERS) || after.starts_with(JOINERS) || after.starts_with(".go"))
    };
    line.contains("exception in thread") || line.match_indices("panic").any(is_report)
}
