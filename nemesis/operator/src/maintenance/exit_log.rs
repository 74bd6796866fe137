//! Finds the log line that explains why a node's last process exited. This must work for any store, so it searches
//! for common log levels and keywords.

use std::time::Duration;

use keyquake_cluster::{Ending, NodeSpec};
use keyquake_nemesis::Context;
use keyquake_record::{LogLevel, PROCESS_STARTED, node_output, read_node_log, reports_panic};

/// How long a process's final output may take to reach the log after the process exits.
const ARRIVE_WITHIN: Duration = Duration::from_millis(300);
/// The levels and keywords that mark the reason for an exit without a panic, most informative first.
const EXIT_MARKERS: [(LogLevel, &[&str]); 2] = [
    (LogLevel::Fatal, &["fatal", "[ftl]"]),
    (
        LogLevel::Error,
        &["error", "[err]", "can't", "cannot", "failed"],
    ),
];

pub(super) async fn of_node(context: &Context<'_>, node: u16) -> Option<String> {
    of_spec(&context.cluster.spec(node).await.ok()?).await
}

pub(super) async fn of_spec(node: &NodeSpec) -> Option<String> {
    tokio::time::sleep(ARRIVE_WITHIN).await;
    exit_line(node)
}

/// Returns the log line that explains why a node's last process exited.
pub fn exit_line(node: &NodeSpec) -> Option<String> {
    let log = read_node_log(&node.log_dir, &node.id).ok()?;
    find_exit_line(&log).map(str::to_owned)
}

/// Returns the log of the last process that exited with this status, starting at keyquake's start marker.
///
/// A crash loop may start the next process before the exit of this one is noticed.
pub fn log_until(node: &NodeSpec, exit_status: Ending) -> Option<String> {
    let log = read_node_log(&node.log_dir, &node.id).ok()?;
    process_with(&log, &format!(" --- {exit_status}\n")).map(str::to_owned)
}

fn process_with<'a>(log: &'a str, note: &str) -> Option<&'a str> {
    let exit = log.rfind(note)?;
    // The last output may arrive after the exit marker.
    let end = log[exit..]
        .find(PROCESS_STARTED)
        .map_or(log.len(), |next| exit + next);
    Some(&log[log[..exit].rfind(PROCESS_STARTED)?..end])
}

/// Returns the first panic of the most recently started process. Falls back to its last error, and then to its last
/// line.
pub fn find_exit_line(log: &str) -> Option<&str> {
    let (_, of_last) = log.rsplit_once(PROCESS_STARTED)?;
    // Skip the first line, which is keyquake's own start marker and not output of the node.
    let lines: Vec<&str> = of_last
        .lines()
        .skip(1)
        .filter_map(node_output)
        .filter(|line| !line.is_empty())
        .collect();
    let mut candidates = Vec::from_iter(
        lines
            .into_iter()
            .map(|line| (line, LogLevel::split(line).map(|(level, _)| level))),
    );
    // A process continues after a routine line, whatever that says. The final line is an exception, because Go's
    // `log.Fatal` writes at the info level if the store uses `slog`.
    let last = candidates.pop()?;
    candidates.retain(|(_, level)| *level != Some(LogLevel::Info));
    candidates.push(last);
    // The lines after a panic are only its stack trace.
    let panic = candidates.iter().find(|(line, _)| reports_panic(line));
    let last_with = |(marker, keywords): &(LogLevel, &[&str])| {
        candidates.iter().rfind(|(line, level)| {
            let line = line.to_lowercase();
            *level == Some(*marker) || keywords.iter().any(|keyword| line.contains(keyword))
        })
    };
    let found = panic.or_else(|| EXIT_MARKERS.iter().find_map(last_with));
    Some(found.unwrap_or(&last).0)
}

/// Checks whether the log of a process contains the line that the Go runtime prints for a segmentation fault.
pub fn is_go_segfault(log: &str) -> bool {
    log.contains("[signal SIGSEGV: segmentation violation")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_process_does_not_hide_the_one_that_exited() {
        let log = "  1.0 --- started n1\n  1.1 err no key\n  1.2 --- exited with code 1\n  1.3 --- started n1\n  1.4 err hello\n";
        let process = process_with(log, " --- exited with code 1\n").unwrap();
        assert_eq!(find_exit_line(process), Some("no key"));
    }

    #[test]
    fn finds_the_reason_at_the_start_of_a_long_log() {
        let lines = "  1.1 err slow request\n".repeat(50_000);
        let exit = " --- exited with code 2\n";
        let text = format!(
            "  1.0 --- started n1\n  1.0 err panic: a\n  1.0 err main.go:17\n{lines}  1.3{exit}"
        );
        let logs = tempfile::tempdir().unwrap();
        std::fs::write(logs.path().join("n1.log"), text).unwrap();
        let log = read_node_log(logs.path(), "n1").unwrap();
        assert_eq!(find_exit_line(&log), Some("panic: a"));
        assert_eq!(
            process_with(&log, exit).and_then(find_exit_line),
            Some("panic: a")
        );
    }

    #[test]
    fn a_path_or_an_option_is_not_a_panic() {
        for harmless in [
            r#"{"level":"info","caller":"runtime/panic.go:860","msg":"opened"}"#,
            "I1231 panic.go:860] opened",
            "data directory: /results/issue-12-panic",
            "options: panic_on_oom=false",
        ] {
            for reason in [
                "panic: a",
                r#"{"level":"panic","caller":"runtime/panic.go:860"}"#,
                "thread 'main' panicked at src/log.rs:12:5:",
                "Exception in thread \"main\"",
                "fatal: no key",
            ] {
                let log = format!(
                    "  1.0 --- started n1\n  1.1 err {harmless}\n  1.2 err {reason}\n  1.3 err bye\n"
                );
                assert_eq!(find_exit_line(&log), Some(reason), "{harmless}");
            }
        }
    }

    #[test]
    fn the_level_of_a_line_outranks_its_words() {
        for routine in [
            "2027-01-03 15:52:39.3 N | etcdmain: failed to detect default host",
            "[7] 2027/01/03 15:52:39.3 [INF] recovered from a panic",
            r#"{"level":"info","msg":"no fatal errors"}"#,
            "I0103 15:52:39.3 7 main.go:9] cannot preallocate",
        ] {
            for ending in [
                &["2027-01-03 15:52:39.4 C | etcdmain: wal: too large"][..],
                &["2027-01-03 15:52:39.4 C | no key", "error: shutting down"],
                &["2027-01-03 15:52:39.4 E | no key", routine, "bye"],
                &["F0103 15:52:39.4 7 main.go:9] no key", "goroutine 1"],
                &["time=2027-01-03T15:52:39Z level=INFO msg=\"no key\""],
                &["no key"],
            ] {
                let lines = std::iter::once(&routine).chain(ending);
                let output = String::from_iter(lines.map(|line| format!("  1.1 err {line}\n")));
                let log = format!("  1.0 --- started n1\n{output}");
                assert_eq!(find_exit_line(&log), Some(ending[0]), "{routine}");
            }
        }
    }

    #[test]
    fn finds_most_informative_line() {
        let log = |lines: &[&str]| {
            let before = "  1.0 err panic: before\n  2.0 --- started n1 as pid 9, release a\n";
            let lines = lines.iter().map(|line| format!("  2.1 err {line}\n"));
            before.to_owned() + &lines.collect::<String>() + "  2.2 --- n1 exited with code 1\n"
        };
        for (lines, expected) in [
            (
                &["panic: a", "main.go:17", "panic: b"][..],
                Some("panic: a"),
            ),
            (
                &["an error", "[FTL] no key", "Exiting"],
                Some("[FTL] no key"),
            ),
            (&["error: 1", "error: 2", "bye"], Some("error: 2")),
            (&["starting", "bye"], Some("bye")),
            (&[], None),
        ] {
            assert_eq!(find_exit_line(&log(lines)), expected);
        }
        assert_eq!(find_exit_line("nothing was started\n"), None);
    }
}
