//! Uses the last lines of a process's log to determine why the process exited on its own.
//!
//! elastickv logs only the message of an error, while the reference store prefixes it with the error's name. Both
//! forms are supported.

use std::io;
use std::path::Path;

use keyquake_cluster::Ending;
use keyquake_operator::ExitReason;
use keyquake_record::reports_panic;

use super::process_log;

/// Error messages of the store, each with the name of its error.
const SENTENCES: [(&str, &str); 21] = [
    (
        "sidecar present on disk but --encryption-enabled is not set",
        "ErrSidecarPresentWithoutFlag",
    ),
    (
        "--encryption-enabled is set but no KEK source",
        "ErrKEKRequiredWithFlag",
    ),
    ("configured KEK cannot unwrap", "ErrKEKMismatch"),
    ("reached local_epoch=0xFFFF", "ErrLocalEpochExhausted"),
    (
        "does not support durable directory sync",
        "ErrUnsupportedFilesystem",
    ),
    // The store logs this message if its check for fsync support cannot create its test file.
    ("for fsync support", "ErrUnsupportedFilesystem"),
    (
        "requested index is unavailable due to compaction",
        "ErrSidecarBehindRaftLog",
    ),
    ("provider preflight failed", "ErrKEKPreflightFailed"),
    (
        "configure exactly one of --kekFile",
        "ErrMultipleKEKSources",
    ),
    ("invalid KEK URI", "ErrInvalidKEKURI"),
    // elastickv has no names for these errors.
    ("failed to load KEK", "kek-unusable"),
    ("HydrateKeystoreFromSidecar: kek-unwrap", "unwrap-failed"),
    ("encryption: parse sidecar", "sidecar-unreadable"),
    (
        "raft_applied_index is behind the raftengine",
        "ErrSidecarBehindRaftLog",
    ),
    ("hash to the same 16-bit node_id", "ErrNodeIDCollision"),
    ("writer-registry uint16 collision", "ErrNodeIDCollision"),
    (
        "raft envelope cutover index differs between",
        "ErrEnvelopeCutoverDivergence",
    ),
    ("KEK not configured on this node", "ErrKEKNotConfigured"),
    ("raft envelope unwrap failed", "ErrRaftUnwrapFailed"),
    ("active but no cipher configured", "ErrRaftUnwrapFailed"),
    (
        "writer-registry's last_seen_local_epoch",
        "ErrLocalEpochRollback",
    ),
];

/// The various error messages for an epoch rollback. A line matches if it contains both strings of a pair.
const EPOCHS: [(&str, &str); 4] = [
    ("local_epoch rollback", "registry"),
    ("writer-registry has no row", ""),
    ("is not ahead of registry last_seen", ""),
    ("is behind registry last_seen", ""),
];

/// Messages that a process logs when it cannot apply an entry.
const HALTS: [&str; 5] = [
    "apply requested halt",
    "FSM apply failed; halting apply",
    "unwrap failed; halting apply",
    "no cipher configured; halting apply",
    "the node halted at entry",
];

/// The message that a process logs when it installs a snapshot.
const INSTALLS: &str = "installing a snapshot";

/// Phrases that introduce the reason why a process exits or refuses to start.
const REFUSALS: [&str; 6] = [
    "startup guard",
    "failed to load KEK",
    "parse sidecar",
    "unsupported sidecar",
    "sidecar key_id",
    "encryption: ",
];

/// Messages of a fatal error or an invalid command line, used if the process gives no other reason. The first such
/// message or panic is used, because a usage text or stack trace follows it.
const CRASHES: [&str; 6] = [
    "flag provided but not defined",
    "unexpected argument",
    "invalid value ",
    "fatal error: ",
    "failed to serve: ",
    "engine stopped: ",
];

/// The marker after the timestamp in every line that keyquake itself writes.
const SUITE: &str = " --- ";

/// The separator between an elastickv error and its stack trace, as escaped by its logger.
const TRACE: &str = "\\n(1) attached stack trace";

/// The log levels whose lines never contain an exit reason, as the stores' loggers format them.
const QUIET: [&str; 8] = [
    " INFO ",
    " WARN ",
    " DEBUG ",
    " INFO: ",
    " WARN: ",
    " DEBUG: ",
    "\"level\":\"INFO\"",
    "\"level\":\"WARN\"",
];

/// Reads the exit reason from a log, starting at byte offset `from`. Only the lines of the most recently started
/// process are considered. If no line has a known reason and the process exited with an error code, its last line is
/// the reason.
pub fn exit_reason(
    log: &Path,
    from: u64,
    exit_status: Option<Ending>,
) -> io::Result<Option<ExitReason>> {
    let has_failed = matches!(exit_status, Some(Ending::Code(code)) if code != 0);
    Ok(parse(&process_log::read(log, from)?, has_failed))
}

/// Like [`exit_reason`], but for the lines of a process that should not have exited, so code 0 is a failure too.
pub fn reason_of(lines: &[String], exit_status: Option<Ending>) -> Option<ExitReason> {
    parse(
        &lines.join("\n"),
        matches!(exit_status, Some(Ending::Code(_))),
    )
}

/// Extracts the exit reason. A halt takes precedence over whatever the process logs while it shuts down.
fn parse(text: &str, has_failed: bool) -> Option<ExitReason> {
    let is_quiet = |line: &&str| QUIET.iter().any(|level| line.contains(level));
    let loud: Vec<_> = text.lines().filter(|line| !is_quiet(line)).collect();
    let halt = loud
        .iter()
        .find(|line| HALTS.iter().any(|pattern| line.contains(pattern)));
    if let Some(line) = halt {
        let index = index(line);
        return Some(ExitReason {
            name: name(line),
            halted: true,
            index,
            snapshot: index.is_some_and(|index| is_snapshot(text, index)),
            crashed: false,
            line: message(line),
        });
    }
    let named = loud.iter().rfind(|line| name(line).is_some());
    let line = named.or_else(|| {
        let is_reason = |line: &&&str| REFUSALS.iter().any(|pattern| line.contains(pattern));
        loud.iter().rfind(is_reason)
    });
    let is_crash =
        |line: &&&str| reports_panic(line) || CRASHES.iter().any(|pattern| line.contains(pattern));
    let is_output = |line: &&&str| !line.contains(SUITE) && !message(line).is_empty();
    let crashed = line.is_none();
    let line = line
        .or_else(|| loud.iter().find(is_crash))
        .or_else(|| loud.iter().rfind(is_output).filter(|_| has_failed))?;
    Some(ExitReason {
        name: name(line),
        halted: false,
        index: None,
        snapshot: false,
        crashed,
        line: message(line),
    })
}

/// Returns the error name in a line, or the name that corresponds to its message.
fn name(line: &str) -> Option<String> {
    let named = line
        .split(|c: char| !c.is_ascii_alphanumeric())
        .find(|token| {
            let rest = token.strip_prefix("Err").unwrap_or_default();
            rest.len() > 2 && rest.starts_with(|c: char| c.is_ascii_uppercase())
        });
    // `ErrEncryptionApply` only wraps the actual error.
    if let Some(token) = named.filter(|token| *token != "ErrEncryptionApply") {
        return Some(token.to_owned());
    }
    let sentence = SENTENCES.iter().find(|(pattern, _)| line.contains(pattern));
    if let Some((_, name)) = sentence {
        return Some((*name).to_owned());
    }
    EPOCHS
        .iter()
        .any(|(one, other)| line.contains(one) && line.contains(other))
        .then(|| "ErrLocalEpochRollback".to_owned())
}

/// Parses `entry_index=17` or its JSON equivalent.
fn index(line: &str) -> Option<u64> {
    let (_, after) = line.split_once("entry_index")?;
    let digits = after.trim_start_matches(['"', '=', ':', ' ']);
    let end = digits.find(|c: char| !c.is_ascii_digit());
    digits[..end.unwrap_or(digits.len())].parse().ok()
}

fn is_snapshot(text: &str, index: u64) -> bool {
    let mut snapshots = text.lines().filter(|line| line.contains(INSTALLS));
    let wanted = format!("index={index}");
    snapshots.any(|line| line.split_whitespace().any(|token| token == wanted))
}

/// Strips keyquake's prefix (the time and the stream) from a line, and the stack trace that elastickv appends to errors
/// on the same line.
fn message(line: &str) -> String {
    let (line, _) = line.split_once(TRACE).unwrap_or((line, ""));
    let mut fields = line.trim_start().splitn(3, ' ');
    match (fields.next(), fields.next(), fields.next()) {
        (Some(time), Some("out" | "err"), Some(rest)) if time.parse::<f64>().is_ok() => {
            rest.trim().to_owned()
        }
        _ => line.trim().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_text(text: &str) -> Option<ExitReason> {
        parse(text, false)
    }

    /// Log lines as the stores write them, with the expected error name and entry index.
    const LINES: [(&str, Option<&str>, Option<u64>); 13] = [
        (
            "    1.2 err 2026/11/25 10:26:53 encryption startup guards refused process start: encryption: probe sidecar dir \"/proc/tty/ldisc\" for fsync support: open /proc/tty/ldisc/.encryption-probe-1628351269.tmp: no such file or directory",
            Some("ErrUnsupportedFilesystem"),
            None,
        ),
        (
            "    1.2 err 2026/11/25 10:26:51 encryption startup guards refused process start: sidecar=\"t/keys/s.json\" purpose=\"storage\" active_key_id=2568818436 local_epoch=0xFFFF (max=0xFFFF): encryption: active DEK has reached local_epoch=0xFFFF saturation; refusing to start (rotate the affected DEK)",
            Some("ErrLocalEpochExhausted"),
            None,
        ),
        (
            "    2.1 err 2026/11/25 10:35:35 ERROR encryption FSM apply requested halt; not advancing setApplied entry_index=7 err=\"kv/fsm: apply bootstrap: applier: bootstrap requires KEK unwrapper (Stage 6B): encryption: KEK not configured on this node; cannot unwrap wrapped DEK material\\n(1) attached stack trace\"",
            Some("ErrKEKNotConfigured"),
            Some(7),
        ),
        (
            "    0.5 err 2026-11-25T10:40:00.0Z ERROR keyquake_node: encryption startup guards refused process start: ErrReleaseTooOld: the raft envelope is active, which this release can't read (--release)",
            Some("ErrReleaseTooOld"),
            None,
        ),
        (
            "    1.2345 err 2026/11/25 10:00:00 encryption startup guards refused process start: sidecar present on disk but --encryption-enabled is not set: path=\"/x\"",
            Some("ErrSidecarPresentWithoutFlag"),
            None,
        ),
        (
            "    1.2345 err encryption startup guards refused process start: ErrKEKMismatch: configured KEK cannot unwrap one or more wrapped DEKs (--kekFile)",
            Some("ErrKEKMismatch"),
            None,
        ),
        (
            "encryption startup guard: local_epoch rollback after raft replay: sidecar local_epoch=0 <= registry last_seen_local_epoch=0",
            Some("ErrLocalEpochRollback"),
            None,
        ),
        (
            "sidecar local_epoch for the active storage DEK is at or below the local writer-registry's last_seen_local_epoch: before startup bump",
            Some("ErrLocalEpochRollback"),
            None,
        ),
        (
            "failed to load KEK from /run/kek: file is 31 bytes long",
            Some("kek-unusable"),
            None,
        ),
        (
            "encryption: parse sidecar \"/x\": invalid character",
            Some("sidecar-unreadable"),
            None,
        ),
        (
            "{\"level\":\"ERROR\",\"msg\":\"encryption FSM apply requested halt; not advancing setApplied\",\"entry_index\":17,\"err\":\"encryption: KEK not configured on this node; cannot unwrap\"}",
            Some("ErrKEKNotConfigured"),
            Some(17),
        ),
        (
            "ERROR encryption FSM apply requested halt; not advancing setApplied entry_index=9 err=ErrKEKNotConfigured: KEK not configured",
            Some("ErrKEKNotConfigured"),
            Some(9),
        ),
        (
            "raft envelope unwrap failed; halting apply entry_index=12",
            Some("ErrRaftUnwrapFailed"),
            Some(12),
        ),
    ];

    #[test]
    fn recognizes_every_log_format() {
        for (line, name, index) in LINES {
            let reason = of_text(&format!("a line before\n{line}\n")).unwrap();
            assert_eq!(reason.name.as_deref(), name, "{line}");
            assert_eq!(reason.index, index, "{line}");
            assert_eq!(reason.halted, index.is_some(), "{line}");
            assert!(
                line.contains(&reason.line) && !reason.line.contains("1.2345"),
                "{reason:?}"
            );
        }
    }

    #[test]
    fn recognizes_errors_of_kek_providers() {
        for (text, name) in [
            ("failed to load KEK source: kek: load file", "kek-unusable"),
            (
                "failed to load KEK source: kek: invalid KEK URI",
                "ErrInvalidKEKURI",
            ),
            (
                "failed to load KEK source: kek: configure exactly one of --kekFile, --kekUri",
                "ErrMultipleKEKSources",
            ),
            (
                "Code: 403. Errors:\n* permission denied: kek: provider preflight failed",
                "ErrKEKPreflightFailed",
            ),
        ] {
            let reason = of_text(text).unwrap();
            assert_eq!(
                (reason.name.as_deref(), reason.crashed),
                (Some(name), false)
            );
        }
    }

    #[test]
    fn halt_takes_precedence_over_later_errors() {
        let text = "apply requested halt entry_index=4 err=KEK not configured on this node\n\
                    ErrSomethingElse: going down\n";
        let reason = of_text(text).unwrap();
        assert_eq!(reason.name.as_deref(), Some("ErrKEKNotConfigured"));
        assert!(reason.halted);
    }

    #[test]
    fn distinguishes_snapshot_halt_from_entry_halt() {
        let halt = "apply requested halt entry_index=40 err=KEK not configured on this node\n";
        let installing = "  1.0 err INFO consensus: installing a snapshot index=40\n";
        let reason = of_text(&format!("{installing}{halt}")).unwrap();
        assert_eq!((reason.index, reason.snapshot), (Some(40), true));
        let reason = of_text(&format!("{}{halt}", installing.replace("40", "4"))).unwrap();
        assert_eq!((reason.index, reason.snapshot), (Some(40), false));
    }

    #[test]
    fn no_reason_without_error_lines() {
        assert_eq!(of_text("serving\nbye\n"), None);
        let quiet = "  1.0 err 2026/11/25 10:26:50 INFO local_epoch is behind registry last_seen\n";
        assert_eq!(of_text(quiet), None);
        assert_eq!(of_text(""), None);
    }

    #[test]
    fn quotes_first_line_of_usage_or_trace() {
        let usage = "  0.1 err flag provided but not defined: -sqsAddress\n\
                     \x20 0.1 err Usage of /app:\n  0.1 err   -address string\n";
        let trace = "  9.0 err panic: tocommit(88) is out of range [lastIndex(80)]\n\
                     \x20 9.0 err goroutine 1 [running]:\n  9.0 err main.main()\n";
        for (text, line) in [
            (usage, "flag provided but not defined: -sqsAddress"),
            (trace, "panic: tocommit(88) is out of range [lastIndex(80)]"),
        ] {
            let reason = of_text(text).unwrap();
            assert_eq!((reason.line.as_str(), reason.crashed), (line, true));
            assert!(!reason.halted && reason.name.is_none());
        }
        let traced = "unwrap failed; halting apply err=\"unknown key_id\\n(1) attached stack trace\\n  -- x\"";
        let reason = of_text(traced).unwrap();
        assert_eq!(
            reason.line,
            "unwrap failed; halting apply err=\"unknown key_id"
        );
        // A reason logged by the store takes precedence over the crash that follows it.
        let both = format!("ErrKEKMismatch: the KEK is another\n{trace}");
        let reason = of_text(&both).unwrap();
        assert!(!reason.crashed && reason.name.is_some());
    }

    #[test]
    fn quotes_last_line_for_unknown_reason() {
        let log = "  3.1 err raft2026/12/22 08:40:01 INFO: newRaft 5 [peers: [], applied: 0]\n\
                   \x20 3.2 err 2026/12/22 08:40:01 failed to start raft group 1: unsupported etcd raft peers version 3\n\
                   \x20 3.2 err \n";
        let file = tempfile::NamedTempFile::new().unwrap();
        let exited = |status: Ending| {
            std::fs::write(&file, format!("{log}  3.3 --- {status}\n")).unwrap();
            exit_reason(file.path(), 0, Some(status)).unwrap()
        };
        let reason = exited(Ending::Code(1)).unwrap();
        assert_eq!(
            reason.line,
            "2026/12/22 08:40:01 failed to start raft group 1: unsupported etcd raft peers version 3"
        );
        assert!(reason.crashed && !reason.halted && reason.name.is_none());
        assert_eq!(exited(Ending::Code(0)), None);
        assert_eq!(exited(Ending::Signal(9)), None);
        assert_eq!(of_text(log), None, "the process is still running");
    }

    #[test]
    fn ignores_earlier_processes() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("n1.log");
        let lives =
            "  1.0 err ErrKEKMismatch: another\n  2.0 --- started n1 as pid 9, release 6f\n";
        std::fs::write(&log, lives).unwrap();
        assert_eq!(exit_reason(&log, 0, None).unwrap(), None);
    }

    #[test]
    fn ignores_lines_before_offset() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("n1.log");
        std::fs::write(&log, "ErrKEKMismatch: before\nserving\n").unwrap();
        assert!(exit_reason(&log, 0, None).unwrap().is_some());
        assert_eq!(exit_reason(&log, 23, None).unwrap(), None);
        assert!(exit_reason(&dir.path().join("none"), 0, None).is_err());
    }
}
