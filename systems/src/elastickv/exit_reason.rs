//! Why a process ended by itself, from the last lines of its log.
//!
//! elastickv logs its errors as sentences, the reference store puts the error's name before them;
//! both are read alike.

use std::io;
use std::path::Path;

use keyquake_operator::ExitReason;

use super::process_log;

/// Sentences of the store, and the name of the error each belongs to.
const SENTENCES: [(&str, &str); 17] = [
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
    // The same probe, if even its file can't be created.
    ("for fsync support", "ErrUnsupportedFilesystem"),
    (
        "requested index is unavailable due to compaction",
        "ErrSidecarBehindRaftLog",
    ),
    // elastickv has no names for these errors.
    ("failed to load KEK from", "kek-unusable"),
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

/// Epoch refusals are worded in several ways; each has these two pieces.
const EPOCHS: [(&str, &str); 4] = [
    ("local_epoch rollback", "registry"),
    ("writer-registry has no row", ""),
    ("is not ahead of registry last_seen", ""),
    ("is behind registry last_seen", ""),
];

/// Texts of a process that can't apply an entry.
const HALTS: [&str; 5] = [
    "apply requested halt",
    "FSM apply failed; halting apply",
    "unwrap failed; halting apply",
    "no cipher configured; halting apply",
    "the node halted at entry",
];

/// The text of a process that replaces entries by a snapshot.
const INSTALLS: &str = "installing a snapshot";

/// Texts before the reason why a process ends or doesn't start.
const REFUSALS: [&str; 6] = [
    "startup guard",
    "failed to load KEK from",
    "parse sidecar",
    "unsupported sidecar",
    "sidecar key_id",
    "encryption: ",
];

/// Texts of a crash or a refused command line, where a process gives no reason. The first line with
/// such a text counts: a usage text or a trace follows it.
const CRASHES: [&str; 8] = [
    "flag provided but not defined",
    "unexpected argument",
    "invalid value ",
    "panic: ",
    " panicked at ",
    "fatal error: ",
    "failed to serve: ",
    "engine stopped: ",
];

/// The suite's note in a log before the exit code of a process that ended by itself.
const EXITED: &str = " --- exited with code ";

/// Prefix of every line that the suite writes itself, after the time.
const SUITE: &str = " --- ";

/// Separator between an error of elastickv and its trace, as its logger escapes it.
const TRACE: &str = "\\n(1) attached stack trace";

/// Log levels that never hold a reason, as the stores' loggers write them.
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

/// Reads the reason from a log, beginning at a byte; only lines of the process that was started
/// last count. If no line gives a known reason and the process has exited with a code, its last
/// words are the reason.
pub fn exit_reason(log: &Path, from: u64) -> io::Result<Option<ExitReason>> {
    Ok(of_text(&process_log::read(log, from)?))
}

/// Like [`exit_reason`], for the lines of one process.
pub fn reason_of(lines: &[String]) -> Option<ExitReason> {
    of_text(&lines.join("\n"))
}

/// A halt outweighs what the process says while it goes down because of it.
fn of_text(text: &str) -> Option<ExitReason> {
    let is_quiet = |line: &&str| QUIET.iter().any(|level| line.contains(level));
    let loud: Vec<_> = text.lines().filter(|line| !is_quiet(line)).collect();
    let halt = loud
        .iter()
        .find(|line| HALTS.iter().any(|piece| line.contains(piece)));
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
        let is_reason = |line: &&&str| REFUSALS.iter().any(|piece| line.contains(piece));
        loud.iter().rfind(is_reason)
    });
    let is_crash = |line: &&&str| CRASHES.iter().any(|piece| line.contains(piece));
    let crashed = line.is_none();
    let line = line
        .or_else(|| loud.iter().find(is_crash))
        .or_else(|| last_words(text, &loud))?;
    Some(ExitReason {
        name: name(line),
        halted: false,
        index: None,
        snapshot: false,
        crashed,
        line: message(line),
    })
}

/// The last line of a process that has exited with an error code. A process that was killed had no
/// last words.
fn last_words<'a>(text: &str, loud: &'a [&'a str]) -> Option<&'a &'a str> {
    let (_, code) = text.rsplit_once(EXITED)?;
    let is_own = |line: &&&str| !line.contains(SUITE) && !message(line).is_empty();
    (!code.starts_with("0\n")).then(|| loud.iter().rfind(is_own))?
}

/// The error's name in a line, or the name for the sentence in it.
fn name(line: &str) -> Option<String> {
    let named = line
        .split(|c: char| !c.is_ascii_alphanumeric())
        .find(|word| {
            let rest = word.strip_prefix("Err").unwrap_or_default();
            rest.len() > 2 && rest.starts_with(|c: char| c.is_ascii_uppercase())
        });
    // `ErrEncryptionApply` only wraps the actual error.
    if let Some(word) = named.filter(|word| *word != "ErrEncryptionApply") {
        return Some(word.to_owned());
    }
    let sentence = SENTENCES.iter().find(|(piece, _)| line.contains(piece));
    if let Some((_, name)) = sentence {
        return Some((*name).to_owned());
    }
    EPOCHS
        .iter()
        .any(|(one, other)| line.contains(one) && line.contains(other))
        .then(|| "ErrLocalEpochRollback".to_owned())
}

/// `entry_index=17`, or the same in JSON.
fn index(line: &str) -> Option<u64> {
    let (_, after) = line.split_once("entry_index")?;
    let digits = after.trim_start_matches(['"', '=', ':', ' ']);
    let end = digits.find(|c: char| !c.is_ascii_digit());
    digits[..end.unwrap_or(digits.len())].parse().ok()
}

fn is_snapshot(text: &str, index: u64) -> bool {
    let mut snapshots = text.lines().filter(|line| line.contains(INSTALLS));
    let wanted = format!("index={index}");
    snapshots.any(|line| line.split_whitespace().any(|word| word == wanted))
}

/// The line without the suite's prefix (the time and the stream), and without the stack trace that
/// elastickv writes behind an error, in the same line.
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

    /// Lines as the stores write them, and what they mean.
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
    fn each_way_to_say_it_is_understood() {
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
    fn a_halt_outweighs_what_is_said_on_the_way_down() {
        let text = "apply requested halt entry_index=4 err=KEK not configured on this node\n\
                    ErrSomethingElse: going down\n";
        let reason = of_text(text).unwrap();
        assert_eq!(reason.name.as_deref(), Some("ErrKEKNotConfigured"));
        assert!(reason.halted);
    }

    #[test]
    fn a_snapshot_is_no_entry() {
        let halt = "apply requested halt entry_index=40 err=KEK not configured on this node\n";
        let installing = "  1.0 err INFO consensus: installing a snapshot index=40\n";
        let reason = of_text(&format!("{installing}{halt}")).unwrap();
        assert_eq!((reason.index, reason.snapshot), (Some(40), true));
        let reason = of_text(&format!("{}{halt}", installing.replace("40", "4"))).unwrap();
        assert_eq!((reason.index, reason.snapshot), (Some(40), false));
    }

    #[test]
    fn silence_is_no_reason() {
        assert_eq!(of_text("serving\nbye\n"), None);
        let quiet = "  1.0 err 2026/11/25 10:26:50 INFO local_epoch is behind registry last_seen\n";
        assert_eq!(of_text(quiet), None);
        assert_eq!(of_text(""), None);
    }

    #[test]
    fn of_a_usage_text_or_a_trace_the_line_that_counts_is_quoted() {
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
        // A reason that the store gives outweighs how it went down.
        let both = format!("ErrKEKMismatch: the KEK is another\n{trace}");
        let reason = of_text(&both).unwrap();
        assert!(!reason.crashed && reason.name.is_some());
    }

    #[test]
    fn of_a_process_that_exited_for_an_unknown_reason_the_last_line_is_quoted() {
        let log = "  3.1 err raft2026/12/22 08:40:01 INFO: newRaft 5 [peers: [], applied: 0]\n\
                   \x20 3.2 err 2026/12/22 08:40:01 failed to start raft group 1: unsupported etcd raft peers version 3\n\
                   \x20 3.2 err \n";
        let exited = |how: &str| of_text(&format!("{log}  3.3 --- {how}\n"));
        let reason = exited("exited with code 1").unwrap();
        assert_eq!(
            reason.line,
            "2026/12/22 08:40:01 failed to start raft group 1: unsupported etcd raft peers version 3"
        );
        assert!(reason.crashed && !reason.halted && reason.name.is_none());
        assert_eq!(exited("exited with code 0"), None);
        assert_eq!(exited("ended by signal 9"), None);
        assert_eq!(of_text(log), None, "it still runs");
    }

    #[test]
    fn only_the_process_that_was_started_last_is_heard() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("n1.log");
        let lives =
            "  1.0 err ErrKEKMismatch: another\n  2.0 --- started n1 as pid 9, release 6f\n";
        std::fs::write(&log, lives).unwrap();
        assert_eq!(exit_reason(&log, 0).unwrap(), None);
    }

    #[test]
    fn only_what_came_after_counts() {
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("n1.log");
        std::fs::write(&log, "ErrKEKMismatch: before\nserving\n").unwrap();
        assert!(exit_reason(&log, 0).unwrap().is_some());
        assert_eq!(exit_reason(&log, 23).unwrap(), None);
        assert!(exit_reason(&dir.path().join("none"), 0).is_err());
    }
}
