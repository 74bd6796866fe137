//! Checks locks in O(n log n). Acquires are interchangeable, and so are releases, so the algorithm never needs to
//! backtrack. It applies operations only when a completion requires it, choosing those that complete first.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{Broken, Decision, describe_all};
use crate::history::words::counted;
use crate::linear::describe::Describe;
use crate::linear::model::Time;
use crate::linear::ops::OpKind;
use crate::linear::part::{Entry, Part};
use crate::sort::sort_by_number;

/// Checks a lock that is initially free.
pub(super) fn decide(part: &Part, describe: &Describe<'_>) -> Decision {
    let mut open: [BinaryHeap<Reverse<(Time, u32)>>; 2] = Default::default();
    let mut taken = vec![false; part.entries.len()];
    let mut order = Vec::with_capacity(part.entries.len());
    let mut held = false;
    for (id, returns) in part.events() {
        let entry = &part.entries[id as usize];
        let releases = entry.op.verb == OpKind::Release;
        if !returns {
            open[usize::from(releases)].push(Reverse((entry.finish, id)));
            continue;
        }
        if taken[id as usize] {
            continue;
        }
        if releases != held {
            let helper = loop {
                match open[usize::from(!releases)].pop() {
                    Some(Reverse((_, id))) if taken[id as usize] => {}
                    other => break other,
                }
            };
            let Some(Reverse((_, helper))) = helper else {
                return crowded(part, id, describe);
            };
            taken[helper as usize] = true;
            order.push(helper);
        }
        taken[id as usize] = true;
        order.push(id);
        held = !releases;
    }
    Decision::Order(order)
}

/// Explains why `culprit` cannot be linearized, by finding a time window that ends at its completion and contains too
/// few operations of the opposite kind (releases for an acquire, and vice versa). Any two acquires need a release
/// between them, and any two releases need an acquire.
fn crowded(part: &Part, culprit: u32, describe: &Describe<'_>) -> Decision {
    let entry = |id: u32| -> &Entry { &part.entries[id as usize] };
    let end = entry(culprit).finish;
    let verb = entry(culprit).op.verb;
    let mut within: Vec<u32> = Vec::new();
    let mut others: Vec<Time> = Vec::new();
    for (id, entry) in (0..).zip(&part.entries) {
        if entry.op.verb == verb && entry.finish <= end {
            within.push(id);
        } else if entry.op.verb != verb && entry.start < end {
            others.push(entry.finish);
        }
    }
    // Sort the latest first.
    sort_by_number(&mut within, |&id| (!entry(id).start).into());
    sort_by_number(&mut others, |&finish| (!finish).into());
    let mut touching = 0;
    for (at, &id) in within.iter().enumerate() {
        let start = entry(id).start;
        while others.get(touching).is_some_and(|&finish| finish > start) {
            touching += 1;
        }
        if touching < at {
            let within = &within[..=at];
            return shown(
                within.iter().copied().map(Some).collect(),
                within,
                touching,
                describe,
            );
        }
    }
    // If the window starts at the beginning of the history, every release needs a preceding acquire.
    if verb == OpKind::Release && others.len() < within.len() {
        let ids = std::iter::once(None).chain(within.iter().copied().map(Some));
        return shown(ids.collect(), &within, others.len(), describe);
    }
    Decision::Nothing("the exact algorithm could not linearize an acquire or release".to_owned())
}

fn shown(
    ids: Vec<Option<u32>>,
    within: &[u32],
    others: usize,
    describe: &Describe<'_>,
) -> Decision {
    let since = if ids[0].is_none() {
        " at the start of the history"
    } else {
        ""
    };
    Decision::Broken(Broken {
        pattern: "crowded",
        anomaly: "nonlinearizable",
        explanation: format!(
            "acquires and releases must alternate, but an interval{since} contains {} of the same kind (all acquires \
             or all releases), and at most {others} of the opposite kind could have taken effect in that interval: {}",
            counted(within.len(), "operation"),
            describe_all(describe, within)
        ),
        ids,
    })
}
