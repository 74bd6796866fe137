//! Reads a node's log, in which each line has a timestamp, a stream name and the text.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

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

/// How much [`read_node_log`] keeps from the start of a log, and from the end of each process's output.
const KEPT_BYTES: usize = 8 << 20;

/// Reads a node's log from the directory `logs`. Of a long log, this returns the start, keyquake's own notes, and the
/// output that precedes each note and the end.
pub fn read_node_log(logs: &Path, node: &str) -> io::Result<String> {
    let log = BufReader::new(File::open(logs.join(format!("{node}.log")))?);
    Ok(String::from_utf8_lossy(&abridge(log, KEPT_BYTES)?).into_owned())
}

fn abridge(mut log: impl BufRead, kept_bytes: usize) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    log.by_ref()
        .take(kept_bytes as u64)
        .read_to_end(&mut text)?;
    log.read_until(b'\n', &mut text)?;
    let mut fixed = text.len();
    loop {
        let start = text.len();
        if log.read_until(b'\n', &mut text)? == 0 {
            return Ok(text);
        }
        if text[start..]
            .trim_ascii_start()
            .split(|byte| *byte == b' ')
            .nth(1)
            == Some(b"---")
        {
            fixed = text.len();
        } else if start - fixed > 2 * kept_bytes {
            let older = &text[fixed..start - kept_bytes];
            let whole_lines = older
                .iter()
                .rposition(|byte| *byte == b'\n')
                .map_or(0, |at| at + 1);
            text.drain(fixed..fixed + whole_lines);
        }
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_log_keeps_the_end_of_each_process() {
        let chatter = "  1.0 err slow request\n".repeat(10_000);
        let first_exit = "  1.1 err panic: a\n  1.2 --- exited with code 2\n  1.3 --- started n1\n";
        let log = format!("  0.1 --- started n1\n{chatter}{first_exit}{chatter}  2.0 err last\n");
        let text = String::from_utf8(abridge(log.as_bytes(), 1_000).unwrap()).unwrap();
        assert!(text.len() < 6_000 && text.contains(first_exit), "{text}");
        assert!(
            text.starts_with("  0.1 --- started") && text.ends_with("request\n  2.0 err last\n")
        );
        assert!(
            text.lines()
                .all(|line| log.contains(&format!("{line}\n")) && line.starts_with("  "))
        );
    }
}
