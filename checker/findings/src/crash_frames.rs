//! Finds the first frame of the store's own code in the stack trace of a crash.
//!
//! A panic message alone rarely identifies the bug. For example, every nil pointer dereference has the same message.

use std::path::Path;

use keyquake_judge::Judgement;
use keyquake_record::{node_output, read_node_log, reports_panic};

/// The number of lines to search after the crash message.
const TRACE_LINES: usize = 200;
/// Lowercase substrings that identify the first line of a crash other than a panic.
const CRASHES: [&str; 2] = ["fatal error", "exception"];
/// Packages that merely report failures on behalf of their callers.
const LOGGERS: [&str; 4] = [
    "go.uber.org/zap",
    "sirupsen/logrus",
    "rs/zerolog",
    "Logger).",
];
const JAVA_RUNTIME: [&str; 5] = ["java.", "javax.", "jdk.", "sun.", "scala."];

/// For each finding that quotes a crash, sets `mechanism` to the crash's stack frame. `logs` is the directory of the
/// nodes' logs.
pub fn add_crash_frames(judgement: &mut Judgement, logs: &Path) {
    let findings = judgement
        .invariants
        .iter_mut()
        .flat_map(|one| &mut one.findings);
    for violation in findings {
        let Some(node) = &violation.location.node else {
            continue;
        };
        if let Some(line) = violation.said.as_deref().filter(|line| is_crash(line)) {
            let log = read_node_log(logs, node).ok();
            violation.mechanism = log.and_then(|log| frame(&log, line));
        }
    }
}

/// Whether a log line starts a panic or an exception, so that a stack trace may follow.
pub fn is_crash(line: &str) -> bool {
    let line = line.to_lowercase();
    reports_panic(&line) || CRASHES.iter().any(|part| line.contains(part))
}

fn frame(log: &str, message: &str) -> Option<String> {
    let lines = log.lines().skip_while(|line| !line.contains(message));
    let trace = Vec::from_iter(lines.take(TRACE_LINES).map_while(node_output));
    rust_frame(trace.first()?)
        .or_else(|| go_frame(&trace))
        .or_else(|| java_frame(&trace))
}

/// Parses a line such as `thread 'main' panicked at src/log.rs:12:5:`.
fn rust_frame(line: &str) -> Option<String> {
    let (_, location) = line.split_once(" panicked at ")?;
    let (file, _line) = location.split_once(".rs:")?;
    let start = file.rfind("src/").unwrap_or(0);
    Some(format!("{}.rs", &file[start..]))
}

/// Returns the store's first frame in a Go stack trace. Each frame takes two lines: the function with its arguments,
/// and then the source file.
fn go_frame(trace: &[&str]) -> Option<String> {
    let mut frames = trace
        .windows(2)
        .filter(|pair| pair[1].contains(".go:"))
        .filter_map(|pair| Some((pair[0].rsplit_once('(')?.0, pair[1])))
        // Structured log lines may quote a whole stack trace.
        .filter(|(function, _)| !function.contains(['"', ' ']))
        .filter(|(function, _)| {
            // Only the standard library has import paths without a domain.
            let has_domain = function
                .split_once('/')
                .is_some_and(|(root, _)| root.contains('.'));
            (has_domain || function.starts_with("main."))
                && !LOGGERS.iter().any(|name| function.contains(name))
        });
    let is_dependency = |file: &str| file.contains("@v") || file.contains("/vendor/");
    let own = frames.clone().find(|(_, file)| !is_dependency(file));
    let (function, _) = own.or_else(|| frames.next())?;
    function.rsplit('/').next().map(str::to_owned)
}

/// Parses frames such as `at org.apache.zookeeper.Learner.sync(Learner.java:12)`. The last "Caused by" is the root
/// cause.
fn java_frame(trace: &[&str]) -> Option<String> {
    let is_of_trace = |line: &&&str| {
        ["at ", "Caused by: ", "... "]
            .iter()
            .any(|start| line.starts_with(start))
    };
    let trace = Vec::from_iter(trace.iter().skip(1).take_while(is_of_trace));
    let cause = trace
        .iter()
        .rposition(|line| line.starts_with("Caused by: "))
        .unwrap_or(0);
    let mut methods = trace[cause..]
        .iter()
        .filter_map(|line| Some(line.strip_prefix("at ")?.split_once('(')?.0));
    methods
        .find(|method| {
            !JAVA_RUNTIME
                .iter()
                .any(|package| method.starts_with(package))
        })
        .map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame_of(trace: &str) -> Option<String> {
        let lines = trace.lines().map(|line| format!("   9.0 err {line}\n"));
        let log = format!(
            "   1.0 err serving\n{}   9.1 --- exited with code 2\n   9.2 err main.next()\n   9.2 err \tmain.go:1\n",
            String::from_iter(lines)
        );
        frame(&log, trace.lines().next().unwrap())
    }

    #[test]
    fn a_go_panic_skips_the_runtime_loggers_and_dependencies() {
        let library = "panic: out of range\n\ngoroutine 7 [running]:\n\
            panic({0x1, 0x2})\n\t/usr/local/go/src/runtime/panic.go:785 +0x132\n\
            net/http.(*conn).serve(0xc0)\n\t/usr/local/go/src/net/http/server.go:1\n\
            example.org/raft.(*DefaultLogger).Panicf(0xc0)\n\t/go/pkg/mod/example.org/raft@v3.6.0/logger.go:1\n\
            example.org/raft.(*log).commitTo(0xc0, 0x58)\n\t/go/pkg/mod/example.org/raft@v3.6.0/log.go:324 +0xf3\n";
        let own =
            "example.org/store/engine.(*Engine).step(...)\n\t/src/store/engine/engine.go:12\n";
        assert_eq!(
            frame_of(&format!("{library}{own}")).unwrap(),
            "engine.(*Engine).step"
        );
        assert_eq!(frame_of(library).unwrap(), "raft.(*log).commitTo");
        let json = r#"{"caller":"apply.go:6","stacktrace":"example.org/grpc.(*Server).serve"}"#;
        let quoted = format!("{json}\n{json}\n{library}");
        assert_eq!(frame_of(&quoted).unwrap(), "raft.(*log).commitTo");
    }

    #[test]
    fn a_java_exception_has_the_frame_of_its_root_cause() {
        let trace = "Exception in thread \"main\" java.lang.RuntimeException: failed\n\
            \tat org.store.Main.main(Main.java:3)\nCaused by: java.io.EOFException\n\
            \tat java.base/java.io.DataInputStream.readInt(DataInputStream.java:397)\n\
            \tat org.store.Snapshot.load(Snapshot.java:8)\n\t... 1 more\nlater\n\tat org.store.Other.run(Other.java:1)";
        assert_eq!(frame_of(trace).unwrap(), "org.store.Snapshot.load");
    }

    #[test]
    fn a_rust_panic_has_its_file_and_a_bare_message_has_no_frame() {
        let panic = "thread 'main' panicked at /build/store/src/wal/mod.rs:12:5:\nshort read";
        assert_eq!(frame_of(panic).unwrap(), "src/wal/mod.rs");
        assert_eq!(frame_of("panic: no trace"), None);
    }
}
