//! DUR for a store with its own encryption format: data that was written under any key is readable through every
//! node. The audit cannot decrypt such a store's files, so only reads can show that a node has lost a key.

use std::collections::BTreeSet;

use elle_rs::history::words;
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{InvariantVerdict, Violation, counted, grouped};

use crate::expectations::Expectations;
use crate::run::{inconclusive, seconds, valid, violated};
use crate::unreadable::{FinalRead, FinalReads, Object, PERSISTS_NS};

/// Checks the objects that have a successful final read. Each comes with the time of its last acknowledged write.
pub(crate) fn verdict(
    reads: &FinalReads,
    written: &[(Object, u64)],
    expectations: &Expectations,
) -> Option<InvariantVerdict> {
    let rotations = expectations.key_rotations_ns.as_ref()?;
    // Other nodes may forward their reads to a node whose files a fault has damaged.
    if !expectations.damaged_nodes.is_empty() {
        return None;
    }
    let served = Vec::from_iter(reads.all().filter(|read| read.error.is_none()));
    let nodes = BTreeSet::from_iter(served.iter().map(|read| read.node));
    let (mut findings, mut undecided) = (Vec::new(), None);
    let (mut everywhere, mut periods) = (0, BTreeSet::new());
    for &(object, written_ns) in written {
        let mut is_everywhere = true;
        for &node in &nodes {
            let attempts = Vec::from_iter(reads.of(object).iter().filter(|read| read.node == node));
            if attempts.iter().any(|read| read.error.is_none()) {
                continue;
            }
            is_everywhere = false;
            let errors = Vec::from_iter(
                attempts
                    .iter()
                    .copied()
                    .filter(|read| read.data_error().is_some()),
            );
            if let Some(text) = persistent_failure(&errors, &served) {
                let text = format!("{object} is readable through other nodes, but {text}");
                findings.push(Violation {
                    key: object.key(),
                    ops: vec![errors[0].index],
                    time_ns: Some(errors[0].completed_ns),
                    ..Violation::of_node(Anomaly::Unreadable, Some(node), text)
                });
            } else if let Some(text) = persistent_failure(&attempts, &served) {
                undecided.get_or_insert(format!("Not every node returned {object}: {text}"));
            }
        }
        if is_everywhere {
            everywhere += 1;
            periods.insert(rotations.iter().filter(|time| **time < written_ns).count());
        }
    }
    Some(match undecided {
        _ if !findings.is_empty() => violated(
            Invariant::Dur,
            "Some data is not readable through every node".to_owned(),
            findings,
        ),
        Some(reason) => inconclusive(Invariant::Dur, reason),
        None => valid(
            Invariant::Dur,
            format!(
                "read {} of them through each of {}, with data from {} of {}",
                grouped(everywhere),
                counted(nodes.len(), "node"),
                periods.len(),
                counted(rotations.len() + 1, "key version")
            ),
        ),
    })
}

/// Returns what the reads through every node cannot show.
pub(crate) fn unchecked(expectations: &Expectations) -> Option<String> {
    expectations.key_rotations_ns.as_ref()?;
    let item = if expectations.damaged_nodes.is_empty() {
        // A response does not show which node decrypted the value.
        "the keys of followers that forward reads (the leader decrypts for them)"
    } else {
        "reads through every node (a fault damaged files)"
    };
    (expectations.members != Some(1)).then(|| item.to_owned())
}

/// Describes one node's failed reads of an object, if they persisted while that node served other reads.
fn persistent_failure(failed: &[&FinalRead], served: &[&FinalRead]) -> Option<String> {
    let last = failed.last()?;
    let period = failed[0].started_ns..=last.started_ns;
    let mut others = served
        .iter()
        .filter(|read| read.node == last.node && period.contains(&read.completed_ns));
    // Start at the first success, because the node may still have been recovering before.
    let serving_ns = others.clone().map(|read| read.completed_ns).min()?;
    let first = failed.iter().find(|read| read.started_ns >= serving_ns)?;
    let lasted_ns = last.completed_ns.saturating_sub(first.completed_ns);
    let error = last.data_error().or(last.error.as_deref())?;
    (lasted_ns >= PERSISTS_NS
        && others.any(|read| read.started_ns >= first.completed_ns + lasted_ns / 2))
    .then(|| {
        format!(
            "{} failed with `{error}` for {}, while it served other keys",
            words::node(last.node),
            seconds(lasted_ns)
        )
    })
}
