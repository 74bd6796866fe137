//! Finds reads that missed a write which had taken effect before they started.
//!
//! Two or three transactions prove such a lost append or stale read. The dependency graph has edges only between
//! adjacent versions, so its cycles for the same bug can have dozens of transactions.

use rustc_hash::{FxHashMap, FxHashSet};

use super::numbers::NIL;
use super::store::{Id, NONE, SpecialRead, StepKind, Store};
use crate::Finding;
use crate::history::pairs::Outcome;
use crate::history::words::{counted, elements};

/// The accesses to one key, in invocation order.
struct Accesses<'a> {
    store: &'a Store,
    key: u32,
    /// The writes that did not fail, with their values.
    writes: Vec<(Id, u32)>,
    /// The first read of each acknowledged transaction, without the transaction's own appends. A register has one
    /// element.
    reads: Vec<(Id, &'a [u32])>,
}

/// An append, and the first transaction to complete that made it or read it.
#[derive(Clone, Copy)]
struct Visible {
    value: u32,
    writer: Id,
    witness: Id,
}

/// Returns at most one finding per key, ordered by their last transactions.
pub(crate) fn missed_writes(store: &Store) -> Vec<Finding> {
    if store.completions_only || store.seen_only {
        return Vec::new();
    }
    let find = if store.are_lists {
        Accesses::missed_append
    } else {
        Accesses::overwritten_read
    };
    let mut findings: Vec<Finding> = by_key(store).iter().filter_map(find).collect();
    findings.sort_by_key(|finding| finding.ops.last().copied());
    findings
}

fn by_key(store: &Store) -> Vec<Accesses<'_>> {
    let new = |key| Accesses {
        store,
        key,
        writes: Vec::new(),
        reads: Vec::new(),
    };
    let mut keys = Vec::from_iter((0..store.keys.len() as u32).map(new));
    for id in store
        .ids()
        .filter(|&id| store.outcome[id as usize] != Outcome::Fail)
    {
        for step in store.steps_of(id) {
            let Accesses { writes, reads, .. } = &mut keys[step.key() as usize];
            let list = |branch, length| &store.branch(step.key(), branch)[..length as usize];
            match step.kind() {
                StepKind::Write => writes.push((id, step.argument)),
                StepKind::Read if store.are_lists => reads.push((id, list(0, step.argument))),
                StepKind::Read => reads.push((id, std::slice::from_ref(&step.argument))),
                StepKind::Special => {
                    if let SpecialRead::Branch {
                        branch,
                        length,
                        first: true,
                    } = store.special_reads[step.argument as usize]
                    {
                        reads.push((id, list(branch, length)));
                    }
                }
                StepKind::Repeated | StepKind::Indeterminate => {}
            }
        }
    }
    keys
}

impl Accesses<'_> {
    /// Returns whether `first` was acknowledged before `second` started.
    fn precedes(&self, first: Id, second: Id) -> bool {
        self.ended(first) < self.store.begun[second as usize]
    }

    fn ended(&self, id: Id) -> u32 {
        self.store.ended[id as usize]
    }

    /// Returns the appends in the order in which they were known to have taken effect.
    fn visible_appends(&self) -> Vec<Visible> {
        let mut witnesses: FxHashMap<u32, Id> =
            self.writes.iter().map(|&(id, value)| (value, id)).collect();
        for &(reader, list) in &self.reads {
            for value in list {
                if let Some(witness) = witnesses.get_mut(value)
                    && self.ended(reader) < self.ended(*witness)
                {
                    *witness = reader;
                }
            }
        }
        let visible = |&(writer, value): &(Id, u32)| Visible {
            value,
            writer,
            witness: witnesses[&value],
        };
        let mut appends = Vec::from_iter(self.writes.iter().map(visible));
        appends.sort_by_key(|append| self.ended(append.witness));
        appends
    }

    fn missed_append(&self) -> Option<Finding> {
        let appends = self.visible_appends();
        let missed_by = |(reader, list): (Id, &[u32])| -> Vec<Visible> {
            let list: FxHashSet<u32> = list.iter().copied().collect();
            let due = appends
                .iter()
                .take_while(|append| self.precedes(append.witness, reader));
            due.filter(|append| !list.contains(&append.value))
                .copied()
                .collect()
        };
        self.lost_append(missed_by(*self.reads.last()?))
            .or_else(|| {
                self.reads.iter().find_map(|&read| {
                    let missed = missed_by(read);
                    let acknowledged = missed
                        .iter()
                        .find(|append| self.precedes(append.writer, read.0));
                    Some(self.stale_list(read.0, *acknowledged.or(missed.first())?))
                })
            })
    }

    /// Reports the acknowledged appends among those that the last read missed, unless that read is merely stale.
    fn lost_append(&self, mut missed: Vec<Visible>) -> Option<Finding> {
        let &(last, last_list) = self.reads.last()?;
        missed.retain(|append| self.precedes(append.writer, last));
        let Visible { value, writer, .. } = *missed.first()?;
        let seen = self
            .reads
            .iter()
            .rposition(|(_, list)| list.contains(&value));
        let since = &self.reads[seen.map_or(0, |seen| seen + 1)..];
        let since = &since[since.partition_point(|&(reader, _)| !self.precedes(writer, reader))..];
        // A single read of an earlier state does not show that the store has lost anything.
        if since.len() == 1 && seen.is_some_and(|seen| self.reads[seen].1.starts_with(last_list)) {
            return None;
        }
        let (store, reader) = (self.store, since.first()?.0);
        let values = Vec::from_iter(missed.iter().map(|append| append.value));
        let later = match since.len() - 1 {
            0 => ", which is the last read of the key".to_owned(),
            later => format!(", and from the {} after it", counted(later, "read")),
        };
        let explanation = format!(
            "key {} lost {}, {}: {} is missing from {}{later}",
            store.key_text(self.key),
            counted(values.len(), "acknowledged append"),
            elements(&store.values(&values)),
            self.describe_write(writer, value),
            store.describe_first_read(reader, self.key),
        );
        Some(store.finding(
            "lost-append",
            Some(self.key),
            &[writer, reader],
            explanation,
        ))
    }

    fn stale_list(
        &self,
        reader: Id,
        Visible {
            value,
            writer,
            witness,
        }: Visible,
    ) -> Finding {
        if self.precedes(writer, reader) {
            return self.stale_read([reader, writer, NONE], value, "was already acknowledged");
        }
        let reason = format!(
            "process {} had already observed ({})",
            self.store.process_name(witness),
            self.store.describe_time(witness)
        );
        self.stale_read([reader, writer, witness], value, &reason)
    }

    /// Finds a read of a register's value that had already been overwritten.
    fn overwritten_read(&self) -> Option<Finding> {
        let writers: FxHashMap<u32, Id> =
            self.writes.iter().map(|&(id, value)| (value, id)).collect();
        if writers.len() < self.writes.len() {
            // A read does not identify its write if a value was written twice.
            return None;
        }
        // For each suffix of the writes, the one that was acknowledged first.
        let mut earliest = self.writes.clone();
        for at in (1..earliest.len()).rev() {
            if self.ended(earliest[at].0) <= self.ended(earliest[at - 1].0) {
                earliest[at - 1] = earliest[at];
            }
        }
        // For each value, the write of the first transaction that read it and replaced it.
        let last_writes: FxHashMap<Id, u32> = self.writes.iter().copied().collect();
        let updates: FxHashMap<u32, (Id, u32)> = (self.reads.iter().rev())
            .filter_map(|&(id, read)| Some((read[0], (id, *last_writes.get(&id)?))))
            .collect();
        self.reads.iter().find_map(|&(reader, read)| {
            let is_due = |write: &&(Id, u32)| self.precedes(write.0, reader);
            if read[0] == NIL {
                let &(writer, value) = earliest.first().filter(is_due)?;
                return Some(self.stale_read(
                    [reader, writer, NONE],
                    value,
                    "was already acknowledged",
                ));
            }
            let old = *writers.get(&read[0])?;
            let after = self
                .writes
                .partition_point(|&(id, _)| !self.precedes(old, id));
            let &(writer, value) = earliest
                .get(after)
                .into_iter()
                .chain(updates.get(&read[0]))
                .find(is_due)?;
            let reason = format!("had already replaced {}", self.describe_write(old, read[0]));
            Some(self.stale_read([reader, writer, old], value, &reason))
        })
    }

    fn stale_read(&self, ids @ [reader, writer, _]: [Id; 3], value: u32, reason: &str) -> Finding {
        let explanation = format!(
            "{} missed {}, which {reason}",
            self.store.describe_first_read(reader, self.key),
            self.describe_write(writer, value)
        );
        self.store
            .finding("stale-read", Some(self.key), &ids, explanation)
    }

    fn describe_write(&self, id: Id, value: u32) -> String {
        let store = self.store;
        format!(
            "the {} of {} {} ({})",
            if store.are_lists { "append" } else { "write" },
            store.value_text(value),
            store.by_client(id),
            store.describe_time(id)
        )
    }
}
