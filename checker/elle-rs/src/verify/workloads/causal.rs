//! Checks registers against the definition of `causal`.

use std::collections::{BTreeMap, HashMap};

use super::Definition;
use super::operations::{ObjectOperations, Operation};
use crate::history::stream::{Token, Value};

type RegisterValue<'s> = (&'s Option<String>, Value<'s>);

pub struct Causes<'s> {
    /// The acknowledged operations and indeterminate writes, by invocation index.
    operations: BTreeMap<u64, (&'s Operation, RegisterValue<'s>)>,
    /// The direct causal successors of each operation.
    effects: HashMap<u64, Vec<u64>>,
    writes: HashMap<RegisterValue<'s>, u64>,
    initial: i64,
}

impl<'s> Causes<'s> {
    pub fn new(subjects: &'s [ObjectOperations<'s>], initial: i64) -> Result<Causes<'s>, String> {
        let mut causes = Causes {
            operations: BTreeMap::new(),
            effects: HashMap::new(),
            writes: HashMap::new(),
            initial,
        };
        for subject in subjects {
            for operation in &subject.operations {
                let is_write = operation.function == "write";
                if !is_write && !["read", "read-init"].contains(&&*operation.function) {
                    return Err(format!(
                        "event {} is not a register operation",
                        operation.start
                    ));
                }
                let value = if is_write {
                    operation.asked()
                } else {
                    operation.answer()
                };
                let held = (&subject.key, value);
                if is_write
                    && !operation.is_failed()
                    && causes.writes.insert(held, operation.start).is_some()
                {
                    return Err("a value was written twice".to_owned());
                }
                if operation.is_ok() || (is_write && !operation.is_failed()) {
                    causes.operations.insert(operation.start, (operation, held));
                }
            }
        }
        let mut last: HashMap<i64, u64> = HashMap::new();
        for (&start, (operation, held)) in &causes.operations {
            let before = last.get(&operation.process).copied();
            let source = causes
                .writes
                .get(held)
                .filter(|_| operation.function != "write");
            for cause in before.into_iter().chain(source.copied()) {
                causes.effects.entry(cause).or_default().push(start);
            }
            if operation.is_ok() {
                last.insert(operation.process, start);
            }
        }
        Ok(causes)
    }

    /// Returns all direct and transitive causal successors of an operation.
    fn caused_by(&self, start: u64) -> Vec<u64> {
        let mut open = self.effects.get(&start).cloned().unwrap_or_default();
        let mut found = std::collections::BTreeSet::new();
        while let Some(effect) = open.pop() {
            if found.insert(effect) {
                open.extend(self.effects.get(&effect).into_iter().flatten());
            }
        }
        found.into_iter().collect()
    }

    fn is_initial(&self, held: &RegisterValue<'_>) -> bool {
        let is_first = held.1.is_nil() || held.1.token() == Token::Int(self.initial);
        is_first && !self.writes.contains_key(held)
    }

    /// Visits the operations in causal order, and checks each read against the writes that precede it.
    ///
    /// A chain is either the acknowledged operations of one process or a single indeterminate write. The frontier of an
    /// operation is a vector clock. For each chain, it holds the start time of the latest operation in that chain that
    /// is either the operation itself or one of its causal predecessors.
    fn check_reads(&self) -> Result<(), String> {
        let mut chains: HashMap<(i64, Option<u64>), usize> = HashMap::new();
        let mut chain_of: HashMap<u64, usize> = HashMap::new();
        let mut writes: HashMap<&Option<String>, BTreeMap<usize, Vec<u64>>> = HashMap::new();
        for (&start, (operation, held)) in &self.operations {
            let next = chains.len();
            let name = (operation.process, (!operation.is_ok()).then_some(start));
            let chain = *chains.entry(name).or_insert(next);
            chain_of.insert(start, chain);
            if operation.function == "write" {
                writes
                    .entry(held.0)
                    .or_default()
                    .entry(chain)
                    .or_default()
                    .push(start);
            }
        }
        let mut waiting: HashMap<u64, usize> = HashMap::new();
        for effect in self.effects.values().flatten() {
            *waiting.entry(*effect).or_default() += 1;
        }
        let mut ready = Vec::from_iter(
            self.operations
                .keys()
                .copied()
                .filter(|start| !waiting.contains_key(start)),
        );
        let mut frontiers: HashMap<u64, Vec<Option<u64>>> = HashMap::new();
        while let Some(start) = ready.pop() {
            let mut frontier = frontiers
                .remove(&start)
                .unwrap_or_else(|| vec![None; chains.len()]);
            frontier[chain_of[&start]] = Some(start);
            for effect in self.effects.get(&start).into_iter().flatten() {
                let next = frontiers.entry(*effect).or_insert_with(|| frontier.clone());
                next.iter_mut()
                    .zip(&frontier)
                    .for_each(|(own, other)| *own = (*own).max(*other));
                if waiting.insert(*effect, waiting[effect] - 1) == Some(1) {
                    ready.push(*effect);
                }
            }
            let (operation, held) = &self.operations[&start];
            if operation.function == "write" {
                frontiers.insert(start, frontier);
                continue;
            }
            let source = self.writes.get(held);
            for (&chain, writes) in writes.get(held.0).into_iter().flatten() {
                let before = writes.partition_point(|&write| Some(write) <= frontier[chain]);
                let replaces = |write: &&u64| {
                    source.is_none_or(|source| {
                        source != *write && frontiers[*write][chain_of[source]] >= Some(*source)
                    })
                };
                if let Some(write) = writes[..before].last().filter(replaces) {
                    return Err(format!(
                        "a read returned a stale value that the causally earlier write at event {write} had overwritten"
                    ));
                }
            }
        }
        match waiting.iter().find(|(_, causes)| **causes > 0) {
            Some(_) => Err("the causal order has a cycle".to_owned()),
            None => Ok(()),
        }
    }
}

impl Definition for Causes<'_> {
    fn holds(&self) -> Result<bool, String> {
        let mut is_informative = false;
        for (operation, held) in self.operations.values() {
            let is_read = operation.function != "write";
            let is_written = self.writes.contains_key(held);
            is_informative |= is_read && is_written;
            if is_read && !is_written && !self.is_initial(held) {
                return Err(format!(
                    "event {} read a value that was never written",
                    operation.start
                ));
            }
        }
        self.check_reads()?;
        Ok(is_informative)
    }

    fn shows(
        &self,
        key: Option<&str>,
        pattern: &str,
        operations: &[Option<&Operation>],
    ) -> Option<bool> {
        let operations: Vec<&Operation> = operations.iter().copied().collect::<Option<_>>()?;
        let found = operations
            .iter()
            .map(|operation| self.operations.get(&operation.start));
        let Some(found) = found.collect::<Option<Vec<_>>>() else {
            return Some(false);
        };
        let causes =
            |one: &Operation, other: &Operation| self.caused_by(one.start).contains(&other.start);
        let is_read = |operation: &Operation| operation.function != "write";
        let are_of_key = found.iter().all(|(_, held)| held.0.as_deref() == key);
        Some(match (pattern, &found[..]) {
            ("CyclicCO", _) => {
                let next = found.iter().cycle().skip(1);
                found
                    .iter()
                    .zip(next)
                    .all(|((one, _), (other, _))| causes(one, other))
            }
            _ if !are_of_key => false,
            ("ThinAirRead", [(read, held)]) => {
                is_read(read) && !self.writes.contains_key(held) && !self.is_initial(held)
            }
            ("WriteCOInitRead", [(write, _), (read, held)]) => {
                !is_read(write) && is_read(read) && self.is_initial(held) && causes(write, read)
            }
            ("WriteCORead", [(first, held), (then, _), (read, seen)]) => {
                let are_writes = !is_read(first) && !is_read(then) && is_read(read);
                are_writes && held == seen && causes(first, then) && causes(then, read)
            }
            _ => return None,
        })
    }
}
