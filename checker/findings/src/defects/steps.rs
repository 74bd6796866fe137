//! Builds the signatures of unexpected step outcomes and process exits.

use keyquake_invariants::Anomaly;
use keyquake_judge::Finding;
use keyquake_record::{FindingFacts, SubjectKind};
use keyquake_rollout::Outcome;

use super::{Defect, Kind};
use crate::context::FindingContext;
use crate::log_template::{log_template, log_template_with_limit};

/// The anomalies reported for processes that exited or failed to restart.
const EXITS: [Anomaly; 3] = [Anomaly::Exit, Anomaly::FailedRestart, Anomaly::MemberDown];
/// The number of leading words used to identify an error. The first ten are often a prefix shared by all halt messages.
const ERROR_WORDS_MAX: usize = 40;
/// The maximum time between the record of a process's exit and the record of its failed restart.
const SAME_FAILURE_NS: u64 = 2_000_000_000;
/// The log levels that are stripped from a log line.
const LEVELS: [&str; 4] = ["ERROR", "WARN", "INFO", "FATAL"];

/// Returns the name that released versions of keyquake give to a finding. [`rename`] derives the current name from it.
pub fn name(
    invariant: &str,
    finding: &Finding,
    context: Option<&FindingContext>,
) -> Option<(Kind, String)> {
    let log_line = || {
        released_log_line(finding)
            .map(reason)
            .filter(|log_line| !log_line.is_empty())
    };
    if finding.is_any(&EXITS) {
        let why = log_line().unwrap_or_else(|| "without a reason in its log".to_owned());
        return Some((Kind::Process, format!("nodes: a process ends: {why}")));
    }
    if finding.anomaly != Anomaly::UnexpectedOutcome {
        return None;
    }
    let FindingFacts::Step { subject, observed } = finding.circumstances()? else {
        return None;
    };
    let expected = context.and_then(|context| context.expected_at(finding.time_ns?));
    let step = without_nodes(&subject.key);
    let missed = |outcome: &str, error: &Option<String>| {
        let error = error.as_ref().map(|error| format!(" {error}"));
        (
            Kind::Step,
            format!(
                "{invariant}: {step}: not {outcome}{}",
                error.unwrap_or_default()
            ),
        )
    };
    Some(match expected {
        // Name the defect after the expected outcome rather than the observed one, because a step that should have been
        // rejected can go on to fail in many different ways.
        Some(Outcome::Refused(error)) => missed("refused", error),
        Some(Outcome::Halts(error)) => missed("halted", error),
        _ if subject.kind == SubjectKind::Start && observed != Outcome::Serves => {
            let error = match &observed {
                Outcome::Refused(error) | Outcome::Halts(error) => error.clone(),
                _ => None,
            };
            let why = log_line().or(error).unwrap_or_else(|| observed.to_string());
            (Kind::Process, format!("nodes: a process ends: {why}"))
        }
        _ => (Kind::Step, format!("{invariant}: {step}: {observed}")),
    })
}

/// Returns the log line from which released versions derive a finding's name. They record none for a failed restart.
pub fn released_log_line(finding: &Finding) -> Option<&str> {
    let line = finding.said.as_deref();
    line.filter(|_| finding.anomaly != Anomaly::FailedRestart)
}

/// Updates a defect to its current name. The name of a crash or halt is based on the store's error message, regardless
/// of the step during which it happened. An admin call is named after the call, regardless of whether it was sent once,
/// twice or concurrently.
pub fn rename(defect: &mut Defect<'_>, context: Option<&FindingContext>) {
    let finding = defect.finding;
    let step = match finding.circumstances() {
        Some(FindingFacts::Step { subject, observed }) => Some((subject, observed)),
        _ => None,
    };
    // If a start should have been rejected, the bug is the missing guard, no matter how the node fails afterwards.
    let is_halt = matches!(&step, Some((subject, Outcome::Halts(_))) if subject.kind != SubjectKind::Start)
        && !matches!(
            context.and_then(|context| context.expected_at(finding.time_ns?)),
            Some(Outcome::Halts(_))
        );
    let error = finding
        .said
        .as_deref()
        .map(error_key)
        .filter(|error| !error.is_empty());
    if let Some(error) = error.filter(|_| is_halt || defect.kind == Kind::Process) {
        let frame = finding
            .mechanism
            .as_ref()
            .map(|frame| format!(" in {frame}"));
        defect.name = format!(
            "nodes: a process ends: {error}{}",
            frame.unwrap_or_default()
        );
        defect.kind = Kind::Process;
    } else if let Some((subject, _)) = step
        && let SubjectKind::Call { call } = &subject.kind
    {
        defect.name = defect.name.replacen(
            &format!(": {}:", without_nodes(&subject.key)),
            &format!(": {call}:"),
            1,
        );
    } else if defect.kind == Kind::Step {
        // Voters and learners pass through the same admission check, so both get the same name.
        defect.name =
            defect
                .name
                .replacen(": add-voter: not refused", ": add-learner: not refused", 1);
    }
}

/// Gives a failed restart whose finding has no log line the same name as the process exit that caused it.
pub fn unify(defects: &mut [Defect<'_>]) {
    let is_unexplained = |one: &Defect<'_>| one.kind == Kind::Process && one.finding.said.is_none();
    for position in 0..defects.len() {
        let own = &defects[position];
        let is_cause = |one: &&Defect<'_>| {
            one.kind == Kind::Process
                && !is_unexplained(one)
                && one.node() == own.node()
                && one.time_ns().abs_diff(own.time_ns()) <= SAME_FAILURE_NS
        };
        if is_unexplained(own)
            && let Some(name) = defects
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

/// Returns the subject of a step without node names and numbers. For example, `start of n3` becomes `start`.
pub fn without_nodes(subject: &str) -> String {
    let mut words: Vec<&str> = Vec::new();
    for word in subject.split_whitespace() {
        if !word.contains(|ch: char| ch.is_ascii_digit()) {
            words.push(word);
        } else if words.is_empty() {
            words.push("node");
        } else if matches!(words.last(), Some(&("at" | "of"))) {
            words.pop();
        }
    }
    words.join(" ")
}

/// Returns the reason given in a log line: the error name if there is one, or else the first few words with numbers,
/// times, addresses and paths removed.
fn reason(log_line: &str) -> String {
    error_name(log_line).map_or_else(|| log_template(&without_logger(log_line)), str::to_owned)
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

fn without_logger(line: &str) -> String {
    let words = line.split_whitespace().filter(|word| !is_of_logger(word));
    words.collect::<Vec<_>>().join(" ")
}

/// Returns whether a word is part of a logger's prefix: a time, a level or a module.
pub fn is_of_logger(word: &str) -> bool {
    let is_level = LEVELS.iter().any(|level| word.eq_ignore_ascii_case(level));
    let is_field = ["time=", "level="]
        .iter()
        .any(|field| word.starts_with(field));
    is_level || is_field || word.ends_with(':') && word.contains('_')
}
