//! Attributes client-visible anomalies to the operator steps that may have caused them.
//!
//! This module finds no new anomalies. It correlates the violations of LIN, SSER, DUR, ERR and AVAIL with the steps
//! that were in progress, and repeats them under a rollout invariant:
//!
//! - ROL-BARRIER covers operations in flight while Raft log encryption was being enabled, and writes that never succeed
//!   afterwards. An anomaly that also occurred before the barrier is not attributed to it.
//! - ROL-HALT covers responses from a member that has halted. A halt loses nothing, so this excludes lost writes.

use elle_rs::history::words;
use keyquake_invariants::Invariant;
use keyquake_record::{
    FaultInterval, InvariantVerdict, StepOutcome, SubjectKind, Verdict, Violation, changes, counted,
};
use keyquake_rollout::{Call, Outcome};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::run::{Operation, Run, violated};
use crate::survey::keys;

/// Copies each violation that a step may have caused into the verdict of the corresponding rollout invariant.
pub(crate) fn add(run: &Run<'_>, invariants: &mut Vec<InvariantVerdict>) {
    let named = operations(invariants);
    if named.is_empty() {
        return;
    }
    let of_findings = run
        .operations()
        .filter(|operation| named.contains(&operation.invocation.index));
    let operations: FxHashMap<u64, Operation<'_>> = of_findings
        .map(|operation| (operation.invocation.index, operation))
        .collect();
    let barriers = barriers(run);
    let halts = halts(run);
    let (mut at_barriers, mut of_halted) = (Vec::new(), Vec::new());
    for violation in findings_of(invariants, &Invariant::OF_CLIENTS) {
        let of_finding = || violation.ops.iter().filter_map(|op| operations.get(op));
        let overlaps = |barrier: &&Barrier| {
            of_finding().any(|op| barrier.overlaps(run, op))
                && !occurred_before(run, barrier, &violation.anomaly, invariants, &operations)
        };
        if let Some(barrier) = barriers.iter().find(overlaps) {
            at_barriers.push(explained_by(violation, &barrier.describe()));
        }
        let served = |halt: &&Halt| of_finding().any(|op| halt.served(op));
        if let Some(halt) = halts.iter().find(served)
            && !involves_lost_write(violation, invariants, &operations)
        {
            of_halted.push(explained_by(violation, &halt.describe()));
        }
    }
    for violation in findings_of(invariants, &[Invariant::Avail]) {
        let first = violation.ops.first().and_then(|op| operations.get(op));
        let since = first.map(|operation| operation.invocation.time_ns);
        let was_never_lifted =
            |barrier: &&Barrier| since.is_some_and(|at| barrier.was_never_lifted(run, at));
        if let Some(barrier) = barriers.iter().find(was_never_lifted) {
            at_barriers.push(explained_by(violation, &barrier.describe()));
        }
    }
    add_findings(invariants, Invariant::RolBarrier, at_barriers);
    add_findings(invariants, Invariant::RolHalt, of_halted);
}

/// Returns the invocation indices of the operations that [`add`] needs.
pub(crate) fn operations(invariants: &[InvariantVerdict]) -> FxHashSet<u64> {
    let findings = findings_of(invariants, &Invariant::OF_CLIENTS)
        .chain(findings_of(invariants, &[Invariant::Avail]));
    findings
        .flat_map(|violation| violation.ops.iter().copied())
        .collect()
}

/// Returns whether a violation concerns a key that has lost writes, which the healthy nodes then show too.
fn involves_lost_write(
    violation: &Violation,
    invariants: &[InvariantVerdict],
    operations: &FxHashMap<u64, Operation<'_>>,
) -> bool {
    let named = violation.ops.iter().filter_map(|op| operations.get(op));
    let accessed = Vec::from_iter(named.flat_map(|one| keys(&one.invocation.action)));
    findings_of(invariants, &[Invariant::Dur])
        .any(|lost| lost.key.is_some_and(|key| accessed.contains(&key)))
}

/// Returns whether clients saw the same anomaly before Raft log encryption was enabled.
fn occurred_before(
    run: &Run<'_>,
    barrier: &Barrier,
    anomaly: &str,
    invariants: &[InvariantVerdict],
    operations: &FxHashMap<u64, Operation<'_>>,
) -> bool {
    let was_over = |op: &u64| {
        let completion = operations.get(op).and_then(|op| op.pair.complete);
        completion.is_some_and(|at| run.time_at(at) < barrier.from_ns)
    };
    let mut same = findings_of(invariants, &Invariant::OF_CLIENTS)
        .filter(|violation| violation.anomaly == anomaly);
    same.any(|violation| !violation.ops.is_empty() && violation.ops.iter().all(was_over))
}

/// Returns the violations of these invariants, except those whose operations are in an object history.
fn findings_of<'a>(
    invariants: &'a [InvariantVerdict],
    ids: &'a [Invariant],
) -> impl Iterator<Item = &'a Violation> {
    let named = invariants
        .iter()
        .filter(|one| Invariant::is_among(&one.id, ids));
    named
        .flat_map(|one| &one.findings)
        .filter(|violation| violation.history.is_none())
}

fn explained_by(violation: &Violation, when: &str) -> Violation {
    Violation {
        explanation: format!("{when}: {}", violation.explanation),
        ..violation.clone()
    }
}

/// Adds violations to an invariant, and creates its verdict if it has none yet.
fn add_findings(
    invariants: &mut Vec<InvariantVerdict>,
    id: Invariant,
    mut findings: Vec<Violation>,
) {
    if findings.is_empty() {
        return;
    }
    let reason = counted(findings.len(), "client-visible violation");
    match invariants.iter_mut().find(|one| one.id == id) {
        None => invariants.push(violated(id, reason, findings)),
        Some(verdict) => {
            verdict.reason = match verdict.verdict {
                Verdict::Violated => format!("{}; {reason}", verdict.reason),
                _ => reason,
            };
            verdict.verdict = Verdict::Violated;
            verdict.findings.append(&mut findings);
        }
    }
}

/// The period in which Raft log encryption is being enabled (the cutover). A barrier blocks writes during this period.
struct Barrier {
    /// The time just before the cutover request was sent.
    from_ns: u64,
    /// The time at which the response to the cutover request arrived.
    until_ns: u64,
}

fn barriers(run: &Run<'_>) -> Vec<Barrier> {
    let call = Call::EnableRaftEnvelope.to_string();
    let cutover = SubjectKind::Call { call };
    let calls = run.timeline.outcomes.iter().filter(|outcome| {
        // If Raft log encryption is already enabled, the call has no effect.
        outcome.facts.subject.kind == cutover
            && outcome.event.invariant != Invariant::RolIdempotent
            && matches!(
                outcome.observed,
                Some(Outcome::Accepted | Outcome::Indeterminate)
            )
    });
    let barrier = |StepOutcome { event, .. }: &StepOutcome| {
        let step = run.timeline.faults.get(&event.fault);
        Barrier {
            from_ns: step.map_or(event.time_ns, FaultInterval::start_ns),
            until_ns: event.time_ns,
        }
    };
    calls.map(barrier).collect()
}

impl Barrier {
    /// Returns whether the operation is a write that was in flight during the barrier.
    fn overlaps(&self, run: &Run<'_>, operation: &Operation<'_>) -> bool {
        let end_ns = operation.pair.complete.map(|at| run.time_at(at));
        operation.invocation.time_ns <= self.until_ns
            && end_ns.is_none_or(|end_ns| end_ns >= self.from_ns)
            && changes(&operation.invocation.action)
    }

    /// Returns whether, from the clients' point of view, the barrier was never lifted. This holds if the outage at
    /// `since_ns` started no earlier than the barrier, and no write sent after the barrier succeeded. Writes sent
    /// earlier are ignored, because their responses may arrive late.
    fn was_never_lifted(&self, run: &Run<'_>, since_ns: u64) -> bool {
        let succeeded = |operation: &Operation<'_>| {
            let is_later = operation.invocation.time_ns > self.until_ns;
            is_later && operation.response.is_some() && changes(&operation.invocation.action)
        };
        since_ns >= self.from_ns && !run.operations().any(|operation| succeeded(&operation))
    }

    fn describe(&self) -> String {
        format!(
            "Raft log encryption was enabled between {} and {}",
            words::time(self.from_ns),
            words::time(self.until_ns)
        )
    }
}

/// A period in which a member was halted and had not been restarted.
struct Halt {
    node: u16,
    from_ns: u64,
    until_ns: Option<u64>,
}

fn halts(run: &Run<'_>) -> Vec<Halt> {
    let mut halts: Vec<Halt> = Vec::new();
    for StepOutcome {
        event, observed, ..
    } in &run.timeline.outcomes
    {
        let (Some(node), Some(observed)) = (event.node, observed) else {
            continue;
        };
        // `Changed` and `Unchanged` describe the node's files or keys, so they don't show whether the node is running.
        if matches!(observed, Outcome::Changed | Outcome::Unchanged) {
            continue;
        }
        // Any other outcome ends the period in which the node was halted, because the node has either restarted or
        // halted again.
        for halt in halts.iter_mut().filter(|halt| halt.node == node) {
            halt.until_ns.get_or_insert(event.time_ns);
        }
        if matches!(observed, Outcome::Halts(_)) {
            let from_ns = event.time_ns;
            // A restart after a fault has no outcome if it succeeds.
            let mut starts = run.observed.starts.iter();
            let restart = starts.find(|start| start.node == node && start.from_ns > from_ns);
            let until_ns = restart.map(|start| start.from_ns);
            halts.push(Halt {
                node,
                from_ns,
                until_ns,
            });
        }
    }
    halts
}

impl Halt {
    /// Returns whether the operation is a read that this member served while halted. Writes are ignored, because a
    /// halted member may forward them.
    fn served(&self, operation: &Operation<'_>) -> bool {
        let Some(response) = operation.response else {
            return false;
        };
        operation.invocation.node == Some(self.node)
            && !changes(&operation.invocation.action)
            && operation.invocation.time_ns >= self.from_ns
            && self.until_ns.is_none_or(|until| response.time_ns <= until)
    }

    fn describe(&self) -> String {
        format!(
            "{} served a read after it had halted at {}",
            words::node(self.node),
            words::time(self.from_ns)
        )
    }
}
