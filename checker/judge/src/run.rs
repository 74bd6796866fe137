//! The view of a history that the checkers use, and helpers for building their verdicts.

use elle_rs::Finding;
use elle_rs::history::pairs::{Malformed, Outcome, Pair, pair};
use elle_rs::history::{Action, Event, Key, Op, Phase, words};
use keyquake_invariants::Invariant;
use keyquake_record::{InvariantVerdict, KEYS_PER_WORKLOAD, Observations, Timeline, Verdict};
use rustc_hash::FxHashSet;

use crate::certified::Certified;
use crate::expectations::Expectations;
use crate::judgement::Stats;

/// The workloads whose operations are recorded in `history.kqh`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Workload {
    Register,
    Append,
}

impl Workload {
    pub const ALL: [Workload; 2] = [Workload::Register, Workload::Append];

    pub fn of(action: &Action) -> Workload {
        match action {
            Action::Txn { .. } => Workload::Append,
            Action::Read { .. }
            | Action::Write { .. }
            | Action::Swap { .. }
            | Action::Cas { .. } => Workload::Register,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Workload::Register => "register",
            Workload::Append => "append",
        }
    }
}

/// Identifies the plan's workload, and thereby the protocol, that a key belongs to.
pub(crate) fn workload_of(key: Key) -> u64 {
    key / KEYS_PER_WORKLOAD
}

/// The part of a history that is being checked.
pub(crate) struct Run<'a> {
    pub events: &'a [Event],
    pub stats: &'a Stats,
    pub timeline: &'a Timeline,
    pub observed: &'a Observations,
    /// The invocations paired with their completions, or an error if the history is malformed.
    pub pairs: Result<Vec<Pair>, Malformed>,
    /// The position of the event that started the final phase.
    pub final_phase: Option<u32>,
    /// The keys for which `events` contains every operation. `None` means all keys.
    pub keys: Option<&'a FxHashSet<Key>>,
}

/// Checks an invariant on operations. The history may be too large to fit into memory.
pub(crate) trait Checker {
    /// Processes the next event of the complete history.
    fn event(&mut self, _: &Event) {}

    /// Checks all operations on a subset of the keys.
    fn check_keys(&mut self, _: &Run<'_>) {}

    /// Returns the verdict, or `None` if the invariant does not apply to the run. The `run` argument contains no
    /// operations. The verdict's certificate is added to `certified`.
    fn verdict(
        self: Box<Self>,
        run: &Run<'_>,
        expectations: &Expectations,
        certified: &mut Vec<Certified>,
    ) -> Option<InvariantVerdict>;
}

/// An operation with its events.
#[derive(Clone, Copy)]
pub(crate) struct Operation<'a> {
    pub pair: Pair,
    pub invocation: &'a Op,
    /// The operation's completion, if it was acknowledged.
    pub response: Option<&'a Op>,
}

impl<'a> Operation<'a> {
    /// Returns the request, including its result if it was acknowledged.
    pub fn action(&self) -> &'a Action {
        &self.response.unwrap_or(self.invocation).action
    }
}

impl<'a> Run<'a> {
    pub fn new(
        events: &'a [Event],
        stats: &'a Stats,
        timeline: &'a Timeline,
        observed: &'a Observations,
    ) -> Self {
        let final_phase = events
            .iter()
            .position(|event| matches!(event, Event::Phase(phase) if phase.phase == Phase::Final));
        Run {
            events,
            stats,
            timeline,
            observed,
            pairs: pair(events),
            final_phase: final_phase.map(|position| position as u32),
            keys: None,
        }
    }

    /// Returns whether this view has all operations on a key.
    pub fn covers(&self, key: Key) -> bool {
        self.keys.is_none_or(|keys| keys.contains(&key))
    }

    pub fn has(&self, workload: Workload) -> bool {
        self.stats.workloads.contains_key(workload.name())
    }

    /// Returns the operations in the order of invocation. There are none if the history is malformed.
    pub fn operations(&self) -> impl Iterator<Item = Operation<'a>> + '_ {
        let op = |position: u32| match self.events.get(position as usize) {
            Some(Event::Op(op)) => Some(op),
            _ => None,
        };
        self.pairs.iter().flatten().filter_map(move |&pair| {
            let response = match pair.outcome {
                Outcome::Ok => pair.complete.and_then(op),
                Outcome::Fail | Outcome::Pending => None,
            };
            Some(Operation {
                pair,
                invocation: op(pair.invoke)?,
                response,
            })
        })
    }

    /// Describes an operation, as in "write of 17 by process 3 on n2".
    pub fn describe(&self, pair: &Pair) -> String {
        words::operation(self.events, pair.invoke, pair.complete)
    }

    /// Returns the time of an event, in nanoseconds since the start of the run.
    pub fn time_at(&self, position: u32) -> u64 {
        self.events.get(position as usize).map_or(0, Event::time_ns)
    }

    /// Returns an inconclusive verdict if invocations and completions can't be paired.
    pub fn malformed(&self, id: Invariant) -> Option<InvariantVerdict> {
        let error = self.pairs.as_ref().err()?;
        Some(inconclusive(
            id,
            format!("The history is malformed (see SELF-HISTORY): {error}"),
        ))
    }
}

pub(crate) fn valid(id: impl Into<String>, reason: String) -> InvariantVerdict {
    verdict(id, Verdict::Valid, reason, Vec::new())
}

/// Returns the verdict on an invariant that nothing in the run could have violated.
pub(crate) fn unexercised(id: impl Into<String>, reason: &str) -> InvariantVerdict {
    valid(id, reason.to_owned()).exercised_by(0)
}

pub(crate) fn inconclusive(id: impl Into<String>, reason: String) -> InvariantVerdict {
    verdict(id, Verdict::Inconclusive, reason, Vec::new())
}

pub(crate) fn violated(
    id: impl Into<String>,
    reason: String,
    findings: Vec<impl Into<crate::Violation>>,
) -> InvariantVerdict {
    let findings = findings.into_iter().map(Into::into).collect();
    verdict(id, Verdict::Violated, reason, findings)
}

fn verdict(
    id: impl Into<String>,
    verdict: Verdict,
    reason: String,
    findings: Vec<crate::Violation>,
) -> InvariantVerdict {
    InvariantVerdict {
        id: id.into(),
        verdict,
        reason,
        // Only the checker knows how many events support a valid verdict.
        exercised: (verdict != Verdict::Valid).then_some(findings.len() as u64),
        unchecked: Vec::new(),
        findings,
    }
}

/// Lists the distinct anomalies of some violations, in order of first appearance.
pub(crate) fn anomalies<'a>(findings: impl IntoIterator<Item = &'a Finding>) -> String {
    let mut names: Vec<&str> = Vec::new();
    for violation in findings {
        if !names.contains(&violation.anomaly.as_str()) {
            names.push(&violation.anomaly);
        }
    }
    names.join(", ")
}

/// Formats a time or duration for display, for example "1.4 s".
pub(crate) fn seconds(ns: u64) -> String {
    let tenths = ns.saturating_add(50_000_000) / 100_000_000;
    match tenths % 10 {
        _ if tenths == 0 && ns > 0 => format!("{} ms", ns.div_ceil(1_000_000)),
        0 => format!("{} s", tenths / 10),
        tenth => format!("{}.{tenth} s", tenths / 10),
    }
}

/// Formats a share for display. It is rounded up, so that only nothing is "0%".
pub(crate) fn percent(part: u64, total: u64) -> String {
    format!(
        "{}%",
        (100 * u128::from(part)).div_ceil(total.max(1).into())
    )
}

/// Lists the first few items, followed by a count of the rest.
pub(crate) fn first_few<T: ToString>(items: &[T]) -> String {
    const SHOWN: usize = 6;
    let mut parts: Vec<String> = items.iter().take(SHOWN).map(T::to_string).collect();
    if items.len() > SHOWN {
        parts.push(format!("and {} more", items.len() - SHOWN));
    }
    parts.join(", ")
}
