//! Checks an isolation level by finding either an order that respects the dependency graph or cycles in the graph.

use super::explain::Explain;
use super::findings::Findings;
use super::report::{Counts, Decision, Outcome, Proof};
use super::schedule::complete::{LevelCheck, SearchOutcome};
use super::store::Store;
use crate::graph::{Graph, Kinds, View, forbidden, sort, view_of};
use crate::levels::{Level, Ruled};

pub(crate) struct CheckResult {
    pub decision: Decision,
    pub proof: Proof,
}

/// Returns the orderings (process or real-time) that a level respects in addition to data dependencies.
pub(crate) fn orders(level: Level) -> Kinds {
    let orders = level.orders().iter();
    orders.fold(Kinds::NONE, |all, &order| all.with(order))
}

/// Checks the graph of the transactions that took effect. `findings` holds the forbidden anomalies that were found
/// without the graph. `order` searches for an order of the transactions, or of their starts and commits, that explains
/// every read. If that search is incomplete (`may_miss`) and finds no order, the decision is left to [`conclude`].
pub(crate) fn check_graph(
    explanation: &impl Explain,
    graph: &Graph<'_>,
    took_effect: &[bool],
    level: Level,
    mut findings: Findings,
    may_miss: bool,
    order: impl FnOnce(View<'_>) -> Option<Vec<u32>>,
) -> CheckResult {
    let store = explanation.store();
    let most = level.orders().last().map_or(Kinds::NONE, |&order| order);
    let Some(&worst) = level.cycles().last() else {
        return CheckResult {
            decision: Decision::Valid,
            proof: Proof::None,
        };
    };
    let view = view_of(graph, worst, most);
    let is_broken = !findings.all.is_empty();
    let order = if is_broken { sort(view) } else { order(view) };
    if order.is_none() && (is_broken || !may_miss || sort(view).is_none()) {
        let cycles = forbidden(graph, level.cycles(), level.orders());
        let shortest = cycles.iter().min_by_key(|cycle| cycle.hops.len());
        let proof = shortest.map_or(Proof::None, |cycle| explanation.proof(cycle));
        findings
            .all
            .extend(cycles.iter().map(|cycle| explanation.cycle(cycle)));
        return CheckResult {
            decision: Decision::Violated {
                findings: findings.all,
            },
            proof,
        };
    }
    if !findings.all.is_empty() {
        return CheckResult {
            decision: Decision::Violated {
                findings: findings.all,
            },
            proof: Proof::None,
        };
    }
    match order {
        Some(order) => CheckResult {
            decision: Decision::Valid,
            proof: proof(store, view, &order, took_effect),
        },
        None => CheckResult {
            decision: Decision::Undecided {
                reason: "the quick search found no order that explains all reads".to_owned(),
            },
            proof: Proof::None,
        },
    }
}

/// Returns the verdict for a history in which the writers of some values are ambiguous. The edges may then be wrong,
/// so only findings that don't depend on the graph are reported.
pub(crate) fn ambiguous(findings: Findings, reason: &str) -> CheckResult {
    let mut findings = findings.all;
    findings.retain(|finding| ["internal", "thin-air"].contains(&finding.anomaly.as_str()));
    let decision = if findings.is_empty() {
        Decision::Undecided {
            reason: reason.to_owned(),
        }
    } else {
        Decision::Violated { findings }
    };
    CheckResult {
        decision,
        proof: Proof::None,
    }
}

/// Returns the outcome for the level, running an exhaustive search if the graph check was inconclusive. `doubt` is the
/// reason why it was inconclusive. For a level that requires a total order, the proof is kept only if `explains` is
/// set, meaning that the order explains every read.
pub(crate) fn conclude(
    result: CheckResult,
    check: &LevelCheck<'_>,
    doubt: Option<&str>,
    budget: u64,
    explains: bool,
    counts: Counts,
) -> Outcome {
    let level = check.level;
    let CheckResult { decision, proof } = match result.decision {
        Decision::Undecided { .. } if !level.is_weak() => decide(check, doubt, budget),
        _ => result,
    };
    let ruled = match &decision {
        Decision::Violated { findings } => {
            Ruled::by(findings.iter().map(|finding| finding.anomaly.as_str()))
        }
        _ => Ruled::by([]),
    };
    let shown = explains || decision != Decision::Valid || level.is_weak();
    Outcome {
        level,
        decision,
        counts,
        ruled,
        proof: if shown { proof } else { Proof::None },
    }
}

fn decide(check: &LevelCheck<'_>, doubt: Option<&str>, budget: u64) -> CheckResult {
    let (decision, proof) = match check.answer(budget) {
        SearchOutcome::Valid(proof) => (Decision::Valid, proof),
        SearchOutcome::Violated(finding) => {
            let findings = vec![finding];
            (Decision::Violated { findings }, Proof::None)
        }
        SearchOutcome::Undecided(reason) => {
            let reason = match doubt {
                Some(doubt) => format!("{doubt}; {reason}"),
                None => reason,
            };
            (Decision::Undecided { reason }, Proof::None)
        }
    };
    CheckResult { decision, proof }
}

/// Builds a proof that lists the transactions, or their starts and commits, as they appear in `order`. If the level
/// does not require a total order (of transactions, or of starts and commits), the listed order determines the version
/// order but does not explain the reads.
pub(crate) fn proof(store: &Store, view: View<'_>, order: &[u32], took_effect: &[bool]) -> Proof {
    let index = |node: u32| u64::from(store.invoke[node as usize]);
    let counts = |&state: &u32| {
        let node = view.node(state);
        view.is_transaction(state) && took_effect[node as usize]
    };
    let states = order.iter().copied().filter(counts);
    if view.apart {
        let event = |state: u32| (index(state / 2), state % 2 == 1);
        return Proof::StartsAndCommits(states.map(event).collect());
    }
    Proof::Order(states.map(index).collect())
}
