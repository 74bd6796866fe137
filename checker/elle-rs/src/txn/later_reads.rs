//! Handles reads that contradict their own transaction. If the level allows such reads, they are treated as reads of
//! other transactions' writes.

use std::borrow::Cow;

use super::store::{Id, NONE, SpecialRead, Step, StepKind, Store};
use crate::history::words;
use crate::levels::Level;

/// The maximum number of a key's stored lists (branches) that a new list is compared with, as in `builder`.
const COMPARED: usize = 4;

impl Store {
    /// Returns what a [`SpecialRead`] observed from other transactions, or `None` if it observed nothing. The result is
    /// (branch, length) for a list, and (value, 0) for a register.
    pub(crate) fn special_read(&self, step: Step) -> Option<(u32, u32)> {
        match &self.special_reads[step.argument as usize] {
            SpecialRead::Branch {
                branch,
                length,
                first: true,
            } => Some((*branch, *length)),
            SpecialRead::Branch { .. } => None,
            SpecialRead::Internal { .. } => self.later_reads.get(&step.argument).copied(),
        }
    }

    /// Returns the store to check at the given level. If the level allows reads that contradict their own transaction,
    /// the result includes them as reads of other transactions' writes.
    pub(crate) fn at_level(&self, level: Level) -> Cow<'_, Store> {
        if self.contradicts() && !level.forbids("internal") {
            Cow::Owned(self.with_every_read())
        } else {
            Cow::Borrowed(self)
        }
    }

    fn with_every_read(&self) -> Store {
        let mut store = self.clone();
        for step in &self.steps {
            if step.kind() != StepKind::Special {
                continue;
            }
            let SpecialRead::Internal {
                read, seen, own, ..
            } = &self.special_reads[step.argument as usize]
            else {
                continue;
            };
            let index = if self.are_lists {
                let lengths = (0..=own.len().min(read.len())).rev();
                let mut shown = lengths.filter(|&length| read.ends_with(&own[..length]));
                let others = read.len() - shown.next().unwrap_or(0);
                store.place(step.key(), &read[..others])
            } else {
                let Some(&value) = read.first() else { continue };
                if own.contains(&value) || seen.is_some_and(|(seen, _)| seen == value) {
                    continue;
                }
                (value, 0)
            };
            store.later_reads.insert(step.argument, index);
        }
        store
    }

    /// Returns a list as (branch, length), where the branch is one of the lists stored for the key. Extends or adds a
    /// branch if necessary.
    fn place(&mut self, key: u32, list: &[u32]) -> (u32, u32) {
        let length = list.len() as u32;
        let others = self.branches.get(&key).map_or(0, Vec::len);
        for branch in 0..=others.min(COMPARED) as u32 {
            let known = self.branch(key, branch);
            if known.starts_with(list) {
                return (branch, length);
            }
            if list.starts_with(known) {
                let longer = list.to_vec();
                match branch.checked_sub(1) {
                    None => self.lists[key as usize] = longer,
                    Some(other) => {
                        self.branches.entry(key).or_default()[other as usize] = longer;
                    }
                }
                return (branch, length);
            }
        }
        let branches = self.branches.entry(key).or_default();
        branches.push(list.to_vec());
        (branches.len() as u32, length)
    }

    /// Describes the read of a key that returned `value`.
    pub(crate) fn describe_read_of(&self, id: Id, key: u32, value: u32) -> String {
        if id == NONE || self.later_reads.is_empty() {
            return self.describe_first_read(id, key);
        }
        let steps = self.steps_of(id);
        let saw = |&nth: &usize| {
            let step = steps[nth];
            step.key() == key
                && if self.are_lists {
                    let value = self.numbers.value(value);
                    let read = self.list_read(id, nth);
                    read.is_some_and(|list| list.contains(&value))
                } else {
                    step.kind() == StepKind::Read && step.argument == value
                        || self
                            .later_read(step)
                            .is_some_and(|read| read.contains(&value))
                }
        };
        match (0..steps.len()).find(saw) {
            Some(nth) => self.describe_read_at(id, nth),
            None => self.describe_first_read(id, key),
        }
    }

    pub(crate) fn describe_read_at(&self, id: Id, nth: usize) -> String {
        let step = self.steps_of(id)[nth];
        if self.later_reads.is_empty() {
            return self.describe_first_read(id, step.key());
        }
        let read = if self.are_lists {
            words::elements(&self.list_read(id, nth).unwrap_or_default())
        } else {
            let later = self.later_read(step).and_then(|read| read.first());
            self.value_text(later.copied().unwrap_or(step.argument))
        };
        format!(
            "the read of key {} as {read} in {}",
            self.key_text(step.key()),
            self.describe(id)
        )
    }

    /// Returns the result of a read that contradicts an earlier step of its transaction.
    fn later_read(&self, step: Step) -> Option<&[u32]> {
        match (step.kind(), self.special_reads.get(step.argument as usize)) {
            (StepKind::Special, Some(SpecialRead::Internal { read, .. })) => Some(read),
            _ => None,
        }
    }
}
