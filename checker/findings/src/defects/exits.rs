//! Names process exits, halts and failed starts after the store's error, regardless of how they were detected.

use keyquake_invariants::Anomaly;
use keyquake_judge::{Severity, Violation};
use keyquake_record::node_position;

use super::{Defect, Kind, Name};
use crate::context::FindingContext;
use crate::log_template::{json_message, log_template_with_limit};
use crate::text::shortened;

/// The maximum number of characters that a title quotes from the store's log.
const QUOTED: usize = 100;
pub const NO_REASON: &str = "without a reason in its log";
/// The anomalies reported for processes that exited or failed to restart.
pub const EXITS: [Anomaly; 3] = [Anomaly::Exit, Anomaly::FailedRestart, Anomaly::MemberDown];
/// The number of leading words used to identify an error. The first ten are often a prefix shared by all halt messages.
const ERROR_WORDS_MAX: usize = 40;
/// The maximum time between the record of a process's exit and the record of its failed restart.
const SAME_FAILURE_NS: u64 = 2_000_000_000;
/// The log levels that are stripped from a log line.
const LEVELS: [&str; 4] = ["ERROR", "WARN", "INFO", "FATAL"];

/// Returns the name of an exit or a failed restart.
pub fn name(violation: &Violation) -> Option<Name> {
    if !violation.is_any(&EXITS) {
        return None;
    }
    let name = by_error(violation).unwrap_or_else(|| {
        if violation.anomaly == Anomaly::FailedRestart {
            // The node may still be running.
            failure(
                "nodes: no recovery after a fault".to_owned(),
                "Node does not recover after a fault".to_owned(),
            )
        } else {
            failure(
                signature(NO_REASON),
                "Node exits without logging a reason".to_owned(),
            )
        }
    });
    Some(name)
}

/// Returns the name of a failure for which the store logged an error.
pub fn by_error(violation: &Violation) -> Option<Name> {
    let line = violation.said.as_deref()?;
    let key = Some(error_key(line)).filter(|key| !key.is_empty())?;
    let frame = violation
        .mechanism
        .as_ref()
        .map_or(String::new(), |frame| format!(" in {frame}"));
    Some(failure(
        signature(&format!("{key}{frame}")),
        format!("Node fails{frame}: {}", quote(line, &message(line))),
    ))
}

/// Returns the signature and the title of a start that failed with this error message.
pub fn of_start_error(error: &str) -> (String, String) {
    (
        format!("nodes: a start fails: {}", error_key(error)),
        format!("Node fails to start: {}", quote(error, error)),
    )
}

/// Returns the name of the error in a log line, or else an excerpt of `message`, which is the text of that line.
fn quote(line: &str, message: &str) -> String {
    error_name(line).map_or_else(
        || excerpt(&without_numbers(&without_paths(message))),
        str::to_owned,
    )
}

/// Returns the name of a failure of which only the outcome or the name of the error is known.
pub fn by_outcome(outcome: &str) -> Name {
    failure(signature(outcome), format!("Node fails: {outcome}"))
}

fn failure(signature: String, title: String) -> Name {
    Name {
        kind: Kind::Process,
        signature,
        title,
        severity: Severity::Availability,
    }
}

pub fn signature(reason: &str) -> String {
    format!("nodes: a process ends: {reason}")
}

/// Gives a failed restart whose finding has no log line the same name as the exit of the same process.
pub fn unify(defects: &mut [Defect<'_>], context: &FindingContext) {
    for position in 0..defects.len() {
        let own = &defects[position];
        let is_unexplained = own.name.kind == Kind::Process
            && own.violation.said.is_none()
            && own.violation.anomaly != Anomaly::Exit;
        let Some(node) = own
            .node()
            .and_then(node_position)
            .filter(|_| is_unexplained)
        else {
            continue;
        };
        let is_cause = |one: &&Defect<'_>| {
            let between = one.time_ns().min(own.time_ns())..one.time_ns().max(own.time_ns());
            one.name.kind == Kind::Process
                && (one.violation.said.is_some() || one.violation.anomaly == Anomaly::Exit)
                && one.node() == own.node()
                && between.end - between.start <= SAME_FAILURE_NS
                && !context.has_restarted(node, &between)
        };
        if let Some(name) = defects
            .iter()
            .find(is_cause)
            .map(|cause| cause.name.clone())
        {
            (defects[position].name, defects[position].is_symptom) = (name, true);
        }
    }
}

/// Returns the name of the error in a log line, or else the line without its variable parts.
fn error_key(line: &str) -> String {
    error_name(line).map_or_else(
        || log_template_with_limit(&without_logger(line), ERROR_WORDS_MAX),
        str::to_owned,
    )
}

/// Returns the first Go-style error name in a log line, such as `ErrKEKMismatch`.
pub fn error_name(line: &str) -> Option<&str> {
    let is_error = |word: &&str| {
        let rest = word.strip_prefix("Err");
        rest.is_some_and(|rest| rest.starts_with(|ch: char| ch.is_ascii_uppercase()))
    };
    line.split(|ch: char| !ch.is_ascii_alphanumeric())
        .find(is_error)
}

pub fn without_logger(line: &str) -> String {
    let words = line.split_whitespace().filter(|word| !is_of_logger(word));
    words.collect::<Vec<_>>().join(" ")
}

/// Returns whether a word is part of a logger's prefix: a time, a level or a module.
fn is_of_logger(word: &str) -> bool {
    let is_level = LEVELS.iter().any(|level| word.eq_ignore_ascii_case(level));
    let is_field = ["time=", "level="]
        .iter()
        .any(|field| word.starts_with(field));
    is_level || is_field || word.ends_with(':') && word.contains('_')
}

/// Shortens an error message to its most specific part.
///
/// A wrapped Go error lists its layers from outermost to innermost, separated by colons. Many errors share the same
/// outer layers.
fn excerpt(message: &str) -> String {
    if message.chars().count() <= QUOTED {
        return message.to_owned();
    }
    let wrapped = ["err=\"", "error=\""]
        .iter()
        .find_map(|field| message.split_once(field));
    let error = wrapped.map_or(message, |(_, error)| error);
    let error = error.split(';').next().unwrap_or(error).replace("\\\"", "");
    let is_plain = |word: &str| !word.contains(|character: char| "=()<…".contains(character));
    // A single word between colons is a package name rather than a message.
    let layers = error
        .split(": ")
        .filter(|layer| layer.split(' ').filter(|word| is_plain(word)).count() > 1);
    let mut layers = Vec::from_iter(layers.map(|layer| {
        let words = layer
            .split(' ')
            .filter_map(|word| match word.split_once('=') {
                _ if matches!(word, "…" | "…," | "<" | "<=" | ">=" | "==" | "!=") => {
                    Some(word.to_owned())
                }
                Some((name, _)) if is_plain(name) && !word.contains(')') => {
                    Some(format!("{name}=…"))
                }
                _ => is_plain(word).then(|| word.to_owned()),
            });
        Vec::from_iter(words).join(" ")
    }));
    while layers.len() > 2 && layers.join(": ").chars().count() > QUOTED {
        layers.remove(0);
    }
    shortened(
        &if layers.is_empty() {
            error
        } else {
            layers.join(": ")
        },
        QUOTED,
    )
}

/// Returns a log line without its time and level.
fn message(line: &str) -> String {
    let line = json_message(line).unwrap_or_else(|| line.to_owned());
    let words = line.split_whitespace().skip_while(|word| {
        let is_tag = word.starts_with('[') && word.ends_with(']');
        let is_letter_level = ["C", "E", "W", "N", "I", "|"].contains(word) && line.contains(" | ");
        is_tag
            || is_letter_level
            || is_of_logger(word)
            || word.starts_with(|first: char| first.is_ascii_digit())
    });
    Vec::from_iter(words).join(" ")
}

fn without_paths(message: &str) -> String {
    let words = message.split_whitespace().map(|word| match word.find('/') {
        Some(start) if word[start + 1..].contains('/') => {
            let end = word.trim_end_matches([':', ',', ';', ')', '"']).len();
            format!("{}<path>{}", &word[..start], &word[end..])
        }
        _ => word.to_owned(),
    });
    Vec::from_iter(words).join(" ")
}

/// Replaces the numbers, IDs and addresses in a message, which differ between the occurrences of an error.
fn without_numbers(message: &str) -> String {
    let is_separator = |ch: char| ch.is_whitespace() || "=,;()[]{}\"'".contains(ch);
    let masked = message.split_inclusive(is_separator).map(|part| {
        let word = part.trim_end_matches(|ch| is_separator(ch) || ch == ':');
        if word.contains(|ch: char| ch.is_ascii_digit()) {
            format!("…{}", &part[word.len()..])
        } else {
            part.to_owned()
        }
    });
    masked.collect()
}
