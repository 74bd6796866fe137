//! SSER: finds the anomalies that other anomalies hide.
//!
//! The checker reports one cycle of each kind for the whole history. After a violation, each workload and each list is
//! therefore checked by itself. Omitting steps adds no dependency, so each violation in such a part is real.

use std::collections::{BTreeMap, BTreeSet};

use elle_rs::history::{Action, Event, Key, Op, Step};
use elle_rs::list_append::{Decision, Level, check_store};
use elle_rs::txn::FromEvents;
use keyquake_record::{Violation, changes};

use crate::expectations::KeyGroups;
use crate::invalid_values;
use crate::last_attempts::reopened;
use crate::recorded::Recorded;
use crate::run::workload_of;
use crate::survey::keys;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    /// The lists of a workload in one Raft group.
    Workload(u64, u16),
    List(Key),
}

/// Adds the first violation of each anomaly per workload and node, unless `findings` already has one.
pub(crate) fn add<H: Recorded + ?Sized>(
    history: &H,
    groups: &KeyGroups,
    findings: &mut Vec<Violation>,
) -> Result<(), H::Error> {
    let more = of_parts(history, groups)?;
    let named: BTreeSet<u64> = findings
        .iter()
        .chain(&more)
        .flat_map(|one| &one.ops)
        .copied()
        .collect();
    // For each of these transactions, its workload and, if it is read-only, the node that served it.
    let mut sources = BTreeMap::new();
    history.each(|event| {
        if let Event::Op(op) = event
            && named.contains(&op.index)
        {
            let workload = keys(&op.action).next().map(workload_of);
            sources.insert(
                op.index,
                (workload, op.node.filter(|_| !changes(&op.action))),
            );
        }
    })?;
    let identity = |violation: &Violation| {
        let source = violation.ops.last().and_then(|op| sources.get(op));
        (violation.anomaly.clone(), source)
    };
    let mut known: BTreeSet<_> = findings.iter().map(identity).collect();
    findings.extend(more.into_iter().filter(|one| known.insert(identity(one))));
    Ok(())
}

fn of_parts<H: Recorded + ?Sized>(
    history: &H,
    groups: &KeyGroups,
) -> Result<Vec<Violation>, H::Error> {
    // A part is `None` if it is malformed.
    let mut parts: BTreeMap<Part, Option<FromEvents>> = BTreeMap::new();
    history.each(|event| {
        let Event::Op(op) = &*reopened(event) else {
            return;
        };
        let Action::Txn { steps } = &op.action else {
            return;
        };
        let mut by_part: BTreeMap<Part, Vec<Step>> = BTreeMap::new();
        for (key, step) in keys(&op.action).zip(steps) {
            for part in [
                Part::Workload(workload_of(key), groups.of(key)),
                Part::List(key),
            ] {
                by_part.entry(part).or_default().push(step.clone());
            }
        }
        for (part, steps) in by_part {
            let event = Event::Op(Op {
                action: Action::Txn { steps },
                error: None,
                ..*op
            });
            let part = parts
                .entry(part)
                .or_insert_with(|| Some(FromEvents::default()));
            part.take_if(|store| store.event(&event).is_err());
        }
    })?;
    let mut all = Vec::new();
    for store in parts.into_values().filter_map(|part| part?.finish().ok()) {
        if let Decision::Violated { findings } =
            check_store(&store, Level::StrictSerializable).decision
        {
            all.extend(
                findings
                    .into_iter()
                    .map(invalid_values::without_sentinel)
                    .map(Violation::from),
            );
        }
    }
    Ok(all)
}
