//! Parses structured details out of the human-readable messages that earlier versions of keyquake stored in their
//! place.
//!
//! The patterns match what those versions wrote, so do not update them when the current messages change.

use elle_rs::history::{ExitEvent, FaultEvent, OutcomeEvent, words};
use keyquake_rollout::Call;

use crate::evidence::EvidenceIndex;
use crate::facts::{EventFacts, ExitFacts, Facts, FaultFacts, OutcomeFacts};
use crate::finding_facts::{FindingFacts, ReaderRole};
use crate::node::node_position;
use crate::node_log::{last_error, node_output, read_node_log};
use crate::run::RecordedRun;
use crate::subject::{StepSubject, SubjectKind};
use crate::violation::Violation;

impl RecordedRun {
    /// Adds the reasons for exits that earlier versions left in the nodes' logs.
    pub(crate) fn recover_log_lines(&mut self) {
        let logs = self.path.with_file_name("logs");
        let recover = |node: u16, time_ns| {
            let log = read_node_log(&logs, &words::node(node).to_string()).ok()?;
            exit_line(&log, time_ns)
        };
        for (exit, facts) in &mut self.timeline.exits {
            if facts.log_line.is_none()
                && !facts.is_external_signal
                && let Some(line) = recover(exit.node, exit.time_ns)
            {
                facts.log_line = Some(line);
                self.facts
                    .0
                    .insert(exit.index, EventFacts::Exit(facts.clone()));
            }
        }
        let failed = self.observations.failed_processes.iter_mut();
        for process in failed.filter(|process| process.log_line.is_none()) {
            process.log_line = recover(process.node, process.exited_ns);
        }
    }
}

impl EvidenceIndex {
    pub(crate) fn with_exit_codes(mut self) -> EvidenceIndex {
        for process in &mut self.loads {
            process.exit_code = (process.exit_code).or_else(|| exit_code(process.ending.as_ref()?));
        }
        self
    }
}

impl Violation {
    /// Returns the violation's stored details, or else recovers them from `about`.
    pub fn circumstances(&self) -> Option<FindingFacts> {
        (self.facts.clone()).or_else(|| finding(self.about.as_deref()?))
    }
}

/// Each function returns the stored facts of an event, or else recovers them.
impl Facts {
    pub fn of_fault(&self, event: &FaultEvent) -> FaultFacts {
        match self.0.get(&event.index) {
            Some(EventFacts::Fault(facts)) => facts.clone(),
            _ => fault(event),
        }
    }

    pub(crate) fn of_exit(&self, event: &ExitEvent) -> ExitFacts {
        match self.0.get(&event.index) {
            Some(EventFacts::Exit(facts)) => facts.clone(),
            _ => exit(event),
        }
    }

    pub(crate) fn of_outcome(&self, event: &OutcomeEvent) -> OutcomeFacts {
        match self.0.get(&event.index) {
            Some(EventFacts::Outcome(facts)) => facts.clone(),
            _ => outcome(event),
        }
    }
}

fn fault(event: &FaultEvent) -> FaultFacts {
    // The title is the kind, followed by its options: `power-loss like ext4, draw 8`.
    let options = event.name.split_once(' ');
    FaultFacts {
        kind: options.map_or(&*event.name, |(kind, _)| kind).to_owned(),
        has_options: options.is_some(),
        cuts: cuts(&event.evidence).unwrap_or_default(),
        ..FaultFacts::default()
    }
}

/// Parses `cut n1→n2, n2→n1; …`.
fn cuts(evidence: &str) -> Option<Vec<(u16, u16)>> {
    let (_, links) = evidence.split_once("cut n")?;
    let links = links.split(';').next()?;
    let link = |link: &str| {
        let (from, to) = link.trim().split_once('→')?;
        Some((node_position(from)?, node_position(to)?))
    };
    format!("n{links}").split(',').map(link).collect()
}

fn exit(event: &ExitEvent) -> ExitFacts {
    let parts = event.ending.split_once(": ");
    let description = parts.map_or(&*event.ending, |(description, _)| description);
    ExitFacts {
        description: description.to_owned(),
        status_lost: description == "ended, and its exit status was lost",
        is_external_signal: false,
        log_line: parts.map(|(_, line)| line.to_owned()),
    }
}

/// Parses `exited with code 1`.
fn exit_code(ending: &str) -> Option<i32> {
    ending.strip_prefix("exited with code ")?.parse().ok()
}

/// Finds the reason for an exit or stall that was recorded at `time_ns` without one. This is the last line of a process
/// that exited with a code, and otherwise its last error.
fn exit_line(log: &str, time_ns: u64) -> Option<String> {
    /// The maximum delay between an exit appearing in the node's log and the run recording it.
    const NOTICED_WITHIN_S: f64 = 2.0;
    let age_s = |line: &str| {
        let seconds: f64 = line.split_whitespace().next()?.parse().ok()?;
        Some(time_ns as f64 / 1e9 - seconds)
    };
    let lines = Vec::from_iter(
        log.lines()
            .take_while(|line| age_s(line).is_none_or(|age| age >= -0.1)),
    );
    let is_exit = |line: &str| {
        line.contains(" --- exited with code ")
            && age_s(line).is_some_and(|age| age < NOTICED_WITHIN_S)
    };
    match lines.windows(2).rfind(|pair| is_exit(pair[1])) {
        Some(exit) => node_output(exit[0]).map(str::to_owned),
        None => last_error(&lines.join("\n")).map(str::to_owned),
    }
}

fn outcome(event: &OutcomeEvent) -> OutcomeFacts {
    OutcomeFacts {
        key_id: None,
        skipped: None,
        may_exit: false,
        subject: subject(&event.subject),
        log_line: log_line(&event.evidence).map(str::to_owned),
        log_index: log_index(&event.evidence),
    }
}

fn subject(text: &str) -> StepSubject {
    let kind = match text.split(' ').next().unwrap_or_default() {
        "start" => SubjectKind::Start,
        call if call.parse::<Call>().is_ok() => SubjectKind::Call {
            call: call.to_owned(),
        },
        _ => SubjectKind::Other,
    };
    let key = text.to_owned();
    StepSubject { kind, key }
}

/// Parses `…; n2 halts: LINE` or `… exited with code 1: LINE`.
fn log_line(evidence: &str) -> Option<&str> {
    let (_, line) = evidence.rsplit_once(" halts: ").or_else(|| {
        let (_, rest) = evidence.split_once(" exited with code ")?;
        rest.split_once(": ")
    })?;
    Some(line)
}

/// Parses `rotate-storage accepted at index 812 on n2`.
fn log_index(evidence: &str) -> Option<u64> {
    let (_, rest) = evidence.split_once(" index ")?;
    let digits = rest.split(|c: char| !c.is_ascii_digit()).next();
    digits?.parse().ok()
}

/// Parses the `about` field of a finding: `start of n2: halts` or `a follower, at a fault`.
fn finding(about: &str) -> Option<FindingFacts> {
    if let Some((text, observed)) = about.rsplit_once(": ") {
        let (subject, observed) = (subject(text), observed.parse().ok()?);
        return Some(FindingFacts::Step { subject, observed });
    }
    let (role, state) = about.split_once(", ")?;
    let role = match role {
        "the leader" => ReaderRole::Leader,
        "the leader before" => ReaderRole::FormerLeader,
        "a follower" => ReaderRole::Follower,
        _ => ReaderRole::Unknown,
    };
    let during_fault = state == "at a fault";
    Some(FindingFacts::StaleRead { role, during_fault })
}

/// Parses `duplicate-elements: element 5 is there 2 times`. Returns the element and the message.
pub fn duplicate_element(note: &str) -> Option<(&str, &str)> {
    match note.split_once(": ")? {
        ("duplicate-elements", message) => {
            Some((message.split(' ').nth(1).unwrap_or_default(), message))
        }
        ("corrupt-value", message @ "an element is there several times") => Some(("", message)),
        _ => None,
    }
}

/// Whether a finding's explanation refers to this workload. Used for findings that have no `history` field.
pub fn names_workload(explanation: &str, workload: &str) -> bool {
    explanation.contains(&format!(" of the {workload} workload"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exit_has_a_line_of_its_own_process() {
        let log = [
            "5.0 err ERROR no key",
            "5.1 --- exited with code 1",
            "5.2 --- started n1",
            r"9.0 err ERROR shutting down\nstack trace",
            "29.0 err WARN peer sent INTERNAL_ERROR",
            "40.0 err ERROR later",
        ]
        .join("\n");
        assert_eq!(exit_line(&log, 5_700_000_000).unwrap(), "ERROR no key");
        assert_eq!(exit_line(&log, 8_000_000_000), None);
        assert_eq!(
            exit_line(&log, 30_000_000_000).unwrap(),
            "ERROR shutting down"
        );
    }

    #[test]
    fn the_index_of_a_response_is_parsed() {
        let accepted = "rotate-storage accepted at index 812 on n2";
        assert_eq!(log_index(accepted), Some(812));
        assert_eq!(log_index("accepted without one"), None);
    }

    #[test]
    fn keys_are_those_of_released_versions() {
        let subjects = [
            StepSubject::call("rotate-raft", "rotate-raft twice", Some("n2")),
            StepSubject::start("n2"),
            StepSubject::start("n2 with the next key"),
            StepSubject::keys_after("bootstrap", true),
            StepSubject::keys_after("bootstrap", false),
            StepSubject::disk_after_start("n2"),
            StepSubject::affected_member("n2"),
            StepSubject::halt_index("n2"),
            StepSubject::membership("remove", "n2"),
            StepSubject::transfer("n2"),
        ];
        let released = [
            "rotate-raft twice at n2",
            "start of n2",
            "start of n2 with the next key",
            "keys, after bootstrap was accepted again",
            "keys, after bootstrap was refused",
            "disk of n2, at the refused start",
            "n2, because of it",
            "where n2 halts",
            "remove n2",
            "transfer to n2",
        ];
        assert_eq!(subjects, released.map(subject));
        for about in [
            "start of n2: refused ErrKEKMismatch",
            "the leader, while nothing was broken",
            "the leader before, at a fault",
            "a follower, at a fault",
            "before any leader was known, at a fault",
        ] {
            assert_eq!(finding(about).unwrap().key(), about);
        }
    }
}
