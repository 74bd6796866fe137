//! Checks the isolation of list-append transactions in linear time, using Elle's cycle analysis.
//!
//! Each key holds a list. Transactions append unique values and read entire lists. A read reveals the order of the
//! appends (`lists`), which yields the dependencies between transactions (`edges`). A cycle of dependencies is a
//! named anomaly. Other anomalies are visible in the lists themselves (`inspect`).
//!
//! For the serializable levels, the check is complete. If it finds no anomaly, any order that respects the graph
//! explains every read, and one such order is returned. The check is also complete for the snapshot isolation levels,
//! except for keys with several appends that were never read. For these keys, it first tries a fast heuristic, and then
//! tries every order within a budget. There are no false positives.
//!
//! An indeterminate transaction took effect if one of its appends was read. Otherwise it is ignored.

mod edges;
mod explain;
mod inspect;
mod lists;

pub use crate::levels::{Level, UnknownLevel};
pub use crate::txn::{Counts, Decision, Malformed, Outcome, Proof};

use crate::certificate::Certificate;
use crate::graph::{Graph, View, sort};
use crate::history::Event;
use crate::proof::Subject;
use crate::txn::findings::Findings;
use crate::txn::schedule::complete::{BUDGET, LevelCheck};
use crate::txn::schedule::schedule;
use crate::txn::{Store, ambiguous, check_graph, conclude, from_events, orders};
use edges::ListEdges;
use explain::Explanation;
use lists::Lists;

/// Checks whether the transactions of a history satisfy an isolation level. Other events are skipped.
pub fn check(events: &[Event], level: Level) -> Result<Outcome, Malformed> {
    Ok(check_store(&from_events(events)?, level))
}

/// Checks whether list-append transactions satisfy an isolation level.
pub fn check_store(store: &Store, level: Level) -> Outcome {
    check_within(store, level, BUDGET)
}

/// Like [`check_store`], but with a step budget for the exhaustive search that runs if no other method is conclusive.
pub(crate) fn check_within(store: &Store, level: Level, budget: u64) -> Outcome {
    let store = &*store.at_level(level);
    let mut findings = Findings::default();
    inspect::internal(store, &mut findings);
    let lists = lists::order(store, level.is_snapshot_or_more(), &mut findings);
    inspect::inspect(store, &lists, &mut findings);
    let found = findings.all.len();
    findings
        .all
        .retain(|finding| level.forbids(&finding.anomaly));
    // If the history has an anomaly that the level allows, the resulting order may not explain every read.
    let explains = findings.all.len() == found;
    let mut counts = count(store, &lists);
    let result = match &lists.ambiguous {
        Some(reason) => ambiguous(findings, reason),
        None => {
            let edges = ListEdges::new(store, &lists);
            let rivals = edges.rivals;
            let uses = (level.is_snapshot() && rivals > 0).then(|| edges.rival_appends());
            let graph = Graph::new(store, &edges, orders(level), &lists.took_effect);
            drop(edges);
            counts.edges = graph.size();
            let explanation = Explanation {
                store,
                lists: &lists,
            };
            let may_miss = uses.is_some();
            let order = |view: View<'_>| match uses {
                Some(uses) => schedule(store, uses, 0, view),
                None => sort(view),
            };
            let took_effect = &lists.took_effect;
            check_graph(
                &explanation,
                &graph,
                took_effect,
                level,
                findings,
                may_miss,
                order,
            )
        }
    };
    let check = LevelCheck {
        store,
        level,
        grows: false,
        took_effect: &lists.took_effect,
        is_ambiguous: lists.ambiguous.is_some(),
    };
    let doubt = lists.ambiguous.as_deref();
    conclude(result, &check, doubt, budget, explains, counts)
}

/// Returns the certificate for an outcome, given the number of entries in the history. The error explains why no
/// certificate exists.
pub fn certificate(store: &Store, outcome: &Outcome, entries: u64) -> Result<Certificate, String> {
    let subject = Subject {
        model: "list-append",
        entries,
        outcome,
    };
    subject.of_store(store)
}

fn count(store: &Store, lists: &Lists) -> Counts {
    let mut counts = Counts::of(store, &lists.took_effect);
    for id in store.ids() {
        let steps = store.steps_of(id).iter();
        let reads = steps.filter(|&&step| lists.first_read(store, step).is_some());
        counts.reads += reads.count() as u64;
    }
    for key in lists.keys() {
        for append in lists.appends(key) {
            let took_effect = lists.took_effect[append.transaction as usize];
            counts.appends += u64::from(took_effect);
            counts.unread += u64::from(took_effect && append.position == crate::txn::store::NONE);
        }
    }
    counts
}
