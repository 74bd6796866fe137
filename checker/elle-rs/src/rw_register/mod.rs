//! Checks the isolation of transactions that read and write registers, using Elle's cycle analysis.
//!
//! Values are unique per key, so each read identifies the write that it observed. The version order, however, is only
//! partially known (`edges`, `zones`). For levels that require an order of transactions, or of starts and commits,
//! `valid` means that such an order was found and explains every read (`txn::schedule`). A cycle is always a real
//! anomaly. If neither an order nor a cycle is found, every order is tried within a budget, because the problem is
//! NP-hard with blind writes (Biswas and Enea 2019). If each transaction reads what it overwrites, only indeterminate
//! transactions can leave the order undetermined.
//!
//! An indeterminate transaction took effect if one of its writes was read. Otherwise it is ignored.

mod edges;
mod explain;
mod reclassify;
mod versions;
mod zones;

pub use crate::levels::Level;
pub use crate::txn::{Counts, Decision, Outcome, Proof};
pub(crate) use reclassify::reclassify;

use crate::graph::{CycleKind, Graph, Kinds, View, sort, view_of};
use crate::levels::Ruled;
use crate::txn::findings::Findings;
use crate::txn::schedule::complete::{BUDGET, LevelCheck};
use crate::txn::schedule::schedule;
use crate::txn::{Store, ambiguous, check_graph, conclude, orders, proof};
use edges::{Deduce, RegisterEdges};
use explain::Explanation;
use versions::Versions;

/// Checks whether register transactions satisfy an isolation level.
pub fn check_store(store: &Store, level: Level) -> Outcome {
    check_within(store, level, BUDGET, false)
}

/// Like [`check_store`], but with a step budget for the exhaustive search. If `growing` is set, a greater value is
/// always a later version.
pub(crate) fn check_within(store: &Store, level: Level, budget: u64, growing: bool) -> Outcome {
    let store = &*store.at_level(level);
    let deduce = |level: Level| Deduce {
        growing,
        ..deduce(level)
    };
    let mut findings = Findings::default();
    versions::internal(store, &mut findings);
    let versions = Versions::new(store, &mut findings);
    let found = findings.all.len();
    findings
        .all
        .retain(|finding| level.forbids(&finding.anomaly));
    // If the history has an anomaly that the level allows, the resulting order may not explain every read.
    let explains = findings.all.len() == found;
    let mut counts = count(store, &versions);
    let result = match &versions.ambiguous {
        Some(reason) => ambiguous(findings, reason),
        None => {
            // Trying a stronger level first is a shortcut that assumes that real-time order includes process order.
            // This is false for a history without invocations.
            let is_clean = found == 0 && !store.completions_only;
            let stronger = if is_clean { stronger(level) } else { &[] };
            let mut proofs = stronger
                .iter()
                .map(|&level| explanation(store, &versions, level, deduce(level)));
            if let Some(proof) = proofs.find_map(|proof| proof) {
                return valid(level, counts, proof);
            }
            let edges = RegisterEdges::new(store, &versions, deduce(level));
            let graph = Graph::new(store, &edges, orders(level), &versions.took_effect);
            counts.edges = graph.size();
            let one_order = level.cycles().len() > 2;
            let order = |view: View<'_>| {
                if !one_order {
                    return sort(view);
                }
                // The search already failed at the stronger levels, so this level may be violated too. Check for cycles
                // first, which is cheaper than another search.
                if !stronger.is_empty() {
                    sort(view)?;
                }
                let count = versions.touches.items.len();
                schedule(store, versions.uses(store), count, view)
            };
            let took_effect = &versions.took_effect;
            let explanation = Explanation { edges: &edges };
            check_graph(
                &explanation,
                &graph,
                took_effect,
                level,
                findings,
                one_order,
                order,
            )
        }
    };
    let check = LevelCheck {
        store,
        level,
        grows: growing,
        took_effect: &versions.took_effect,
        is_ambiguous: versions.ambiguous.is_some(),
    };
    let doubt = versions.ambiguous.as_deref();
    conclude(result, &check, doubt, budget, explains, counts)
}

/// Returns the stronger levels to try before `level`. They allow fewer orders of transactions, so the search finishes
/// sooner, and an order that satisfies one of them also satisfies `level`.
fn stronger(level: Level) -> &'static [Level] {
    match level {
        Level::Serializable | Level::StrongSessionSerializable | Level::RepeatableRead => {
            &[Level::StrictSerializable]
        }
        Level::SnapshotIsolation | Level::StrongSessionSnapshotIsolation => {
            &[Level::StrictSerializable, Level::StrongSnapshotIsolation]
        }
        Level::StrongSnapshotIsolation => &[Level::StrictSerializable],
        _ => &[],
    }
}

/// Searches for an order that the level allows and that explains every read.
fn explanation(store: &Store, versions: &Versions, level: Level, deduce: Deduce) -> Option<Proof> {
    let edges = RegisterEdges::new(store, versions, deduce);
    let graph = Graph::new(store, &edges, orders(level), &versions.took_effect);
    let worst = level.cycles().last().copied()?;
    let view = view_of(&graph, worst, Kinds::REALTIME);
    let count = versions.touches.items.len();
    let order = schedule(store, versions.uses(store), count, view)?;
    Some(proof(store, view, &order, &versions.took_effect))
}

fn valid(level: Level, counts: Counts, proof: Proof) -> Outcome {
    Outcome {
        level,
        decision: Decision::Valid,
        counts,
        ruled: Ruled::by([]),
        proof,
    }
}

/// Returns the inference rules for a level. A rule may be used only if every history that breaks the rule also violates
/// the level.
fn deduce(level: Level) -> Deduce {
    let one_order = level.cycles().contains(&CycleKind::GNonadjacent);
    let order = level.orders().last().map_or(Kinds::NONE, |&order| order);
    Deduce {
        writes_follow_reads: level.cycles().contains(&CycleKind::G1c),
        atomic_visibility: one_order,
        growing: false,
        order: if one_order { order } else { Kinds::NONE },
        apart: level.is_snapshot(),
    }
}

fn count(store: &Store, versions: &Versions) -> Counts {
    let mut counts = Counts {
        appends: versions.writes,
        unread: versions.unread,
        ..Counts::of(store, &versions.took_effect)
    };
    let reads = versions
        .touches
        .items
        .iter()
        .filter(|touch| !touch.is_write);
    counts.reads = reads.count() as u64;
    counts
}
