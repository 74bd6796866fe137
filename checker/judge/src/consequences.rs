//! What operators' steps do to clients: anomalies that a rule of the rollout forbids by its own name.
//!
//! Nothing is looked for here: what LIN, SSER, DUR, ERR and AVAIL found is set beside what was
//! being done to the cluster at that moment. ROL-BARRIER is about operations under way while phase
//! 2 is turned on, and about writes never succeeding again after it. A store that does the same to
//! clients before there is a barrier does it without one, and then the barrier is not named.
//! ROL-HALT is about the answers of a member that has halted.

use elle_rs::history::words;
use keyquake_invariants::Invariant;
use keyquake_record::{FaultInterval, StepOutcome, SubjectKind, changes};
use keyquake_rollout::{Call, Outcome};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::finding::Finding;
use crate::judgement::{InvariantVerdict, Verdict};
use crate::run::{Operation, Run, count, violated};

/// Adds what the others' findings say of the rollout to its invariants.
pub(crate) fn add(run: &Run<'_>, invariants: &mut Vec<InvariantVerdict>) {
    let named = operations(invariants);
    if named.is_empty() {
        return;
    }
    let of_findings = run
        .operations()
        .filter(|operation| named.contains(&operation.asked.index));
    let operations: FxHashMap<u64, Operation<'_>> = of_findings
        .map(|operation| (operation.asked.index, operation))
        .collect();
    let barriers = barriers(run);
    let halts = halts(run);
    let (mut at_barriers, mut of_halted) = (Vec::new(), Vec::new());
    for finding in broken(invariants, &Invariant::OF_CLIENTS) {
        let of_finding = || finding.ops.iter().filter_map(|op| operations.get(op));
        let met = |barrier: &&Barrier| {
            of_finding().any(|op| barrier.met(run, op))
                && !before(run, barrier, &finding.anomaly, invariants, &operations)
        };
        if let Some(barrier) = barriers.iter().find(met) {
            at_barriers.push(explained_by(finding, &barrier.describe()));
        }
        let answered = |halt: &&Halt| of_finding().any(|op| halt.answered(op));
        if let Some(halt) = halts.iter().find(answered) {
            of_halted.push(explained_by(finding, &halt.describe()));
        }
    }
    for finding in broken(invariants, &[Invariant::Avail]) {
        let first = finding.ops.first().and_then(|op| operations.get(op));
        let since = first.map(|operation| operation.asked.time_ns);
        let never_ended = |barrier: &&Barrier| since.is_some_and(|at| barrier.never_ended(run, at));
        if let Some(barrier) = barriers.iter().find(never_ended) {
            at_barriers.push(explained_by(finding, &barrier.describe()));
        }
    }
    add_findings(invariants, Invariant::RolBarrier, at_barriers);
    add_findings(invariants, Invariant::RolHalt, of_halted);
}

/// The operations that [`add`] asks about, by the index of their invocations.
pub(crate) fn operations(invariants: &[InvariantVerdict]) -> FxHashSet<u64> {
    let findings =
        broken(invariants, &Invariant::OF_CLIENTS).chain(broken(invariants, &[Invariant::Avail]));
    findings
        .flat_map(|finding| finding.ops.iter().copied())
        .collect()
}

/// Whether clients met with the same before phase 2 was turned on.
fn before(
    run: &Run<'_>,
    barrier: &Barrier,
    anomaly: &str,
    invariants: &[InvariantVerdict],
    operations: &FxHashMap<u64, Operation<'_>>,
) -> bool {
    let was_over = |op: &u64| {
        let ended = operations.get(op).and_then(|op| op.pair.complete);
        ended.is_some_and(|at| run.time_at(at) < barrier.from_ns)
    };
    let mut same =
        broken(invariants, &Invariant::OF_CLIENTS).filter(|finding| finding.anomaly == anomaly);
    same.any(|finding| !finding.ops.is_empty() && finding.ops.iter().all(was_over))
}

/// The findings under these invariants.
fn broken<'a>(
    invariants: &'a [InvariantVerdict],
    ids: &'a [Invariant],
) -> impl Iterator<Item = &'a Finding> {
    let named = invariants
        .iter()
        .filter(|one| Invariant::is_among(&one.id, ids));
    named.flat_map(|one| &one.findings)
}

fn explained_by(finding: &Finding, when: &str) -> Finding {
    Finding {
        explanation: format!("{when}: {}", finding.explanation),
        ..finding.clone()
    }
}

/// Adds findings to an invariant, which may not have been judged so far.
fn add_findings(invariants: &mut Vec<InvariantVerdict>, id: Invariant, mut findings: Vec<Finding>) {
    if findings.is_empty() {
        return;
    }
    let reason = format!("clients met with {}", count(findings.len(), "finding"));
    match invariants.iter_mut().find(|one| one.id == id) {
        None => invariants.push(violated(id, reason, findings)),
        Some(judged) => {
            judged.reason = match judged.verdict {
                Verdict::Violated => format!("{}; {reason}", judged.reason),
                _ => reason,
            };
            judged.verdict = Verdict::Violated;
            judged.findings.append(&mut findings);
        }
    }
}

/// Phase 2 being turned on.
struct Barrier {
    /// From the moment when the call was about to be made …
    from_ns: u64,
    /// … until its answer was there.
    until_ns: u64,
}

fn barriers(run: &Run<'_>) -> Vec<Barrier> {
    let call = Call::EnableRaftEnvelope.to_string();
    let cutover = SubjectKind::Call { call };
    let calls = run.timeline.outcomes.iter().filter(|outcome| {
        // Where phase 2 is on already, the call changes nothing.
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
    /// Whether an operation was under way while it stood.
    fn met(&self, run: &Run<'_>, operation: &Operation<'_>) -> bool {
        let ended = operation.pair.complete.map(|at| run.time_at(at));
        operation.asked.time_ns <= self.until_ns
            && ended.is_none_or(|ended| ended >= self.from_ns)
            && changes(&operation.asked.action)
    }

    /// Whether it never ended, for all that clients know: what failed from a moment on came after it,
    /// and no write has succeeded since. (One that was sent before may be answered a little later.)
    fn never_ended(&self, run: &Run<'_>, since_ns: u64) -> bool {
        let succeeded = |operation: &Operation<'_>| {
            let is_later = operation.asked.time_ns > self.until_ns;
            is_later && operation.answer.is_some() && changes(&operation.asked.action)
        };
        since_ns >= self.from_ns && !run.operations().any(|operation| succeeded(&operation))
    }

    fn describe(&self) -> String {
        format!(
            "phase 2 was turned on between {} and {}",
            words::time(self.from_ns),
            words::time(self.until_ns)
        )
    }
}

/// The time in which a member has halted, and was not started anew.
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
        // What was found of its files or keys says nothing of its process.
        if matches!(observed, Outcome::Changed | Outcome::Unchanged) {
            continue;
        }
        // Any other outcome of a node ends what was before: it was started, or has halted again.
        for halt in halts.iter_mut().filter(|halt| halt.node == node) {
            halt.until_ns.get_or_insert(event.time_ns);
        }
        if matches!(observed, Outcome::Halts(_)) {
            let from_ns = event.time_ns;
            let until_ns = None;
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
    /// Whether it is this member that answered a read, after it had halted. A write it may send on.
    fn answered(&self, operation: &Operation<'_>) -> bool {
        let Some(answer) = operation.answer else {
            return false;
        };
        operation.asked.node == Some(self.node)
            && !changes(&operation.asked.action)
            && operation.asked.time_ns >= self.from_ns
            && self.until_ns.is_none_or(|until| answer.time_ns <= until)
    }

    fn describe(&self) -> String {
        format!(
            "{} had halted at {}, and answered",
            words::node(self.node),
            words::time(self.from_ns)
        )
    }
}
