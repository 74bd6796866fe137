//! Decides levels by their definition (Adya 1999). A history is valid if its graph has no forbidden cycle for some
//! choice of which pending transactions took effect and some version order for each key.

use elle_rs::history::Kind;

use super::draw::{KEYS, Order};
use crate::common::transactions::{Model, Step, Transaction};

/// The kinds of data edges that must not form a cycle, either alone or together with process or real-time edges.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub enum Edges {
    /// Write-write edges (G0).
    Ww,
    /// Write-write and write-read edges (G1).
    WwWr,
    /// All data edges (G2-item).
    All,
}

pub struct Definition<'a> {
    pub all: &'a [Transaction],
    pub model: Model,
    pub edges: Edges,
    pub order: Order,
}

impl Definition<'_> {
    pub fn holds(&self) -> bool {
        let pending: Vec<usize> = (0..self.all.len())
            .filter(|&at| self.all[at].kind == Kind::Info)
            .collect();
        (0..1u32 << pending.len()).any(|chosen| {
            let took_effect = |at: &usize| {
                let index = pending.iter().position(|p| p == at);
                self.all[*at].is_ok() || index.is_some_and(|p| chosen & 1 << p != 0)
            };
            let committed: Vec<usize> = (0..self.all.len()).filter(took_effect).collect();
            self.some_order(&committed, &mut Vec::new())
        })
    }

    /// Tries all version orders of the remaining keys. `versions` holds the ordered writers of the keys chosen so
    /// far.
    fn some_order(&self, committed: &[usize], versions: &mut Vec<Vec<usize>>) -> bool {
        let key = versions.len();
        if key == KEYS {
            return self.is_allowed(committed, versions);
        }
        let mut writers: Vec<usize> = committed.to_vec();
        writers.retain(|&at| self.all[at].writes(key).next().is_some());
        permutations(&writers).into_iter().any(|order| {
            versions.push(order);
            let found = self.some_order(committed, versions);
            versions.pop();
            found
        })
    }

    fn is_allowed(&self, committed: &[usize], versions: &[Vec<usize>]) -> bool {
        let count = self.all.len();
        let mut leads = vec![vec![false; count]; count];
        for order in versions {
            for pair in order.windows(2) {
                leads[pair[0]][pair[1]] = true;
            }
        }
        for &a in committed {
            for &b in committed {
                leads[a][b] |= self.order.has(&self.all[a], &self.all[b]);
            }
        }
        for &reader in committed.iter().filter(|&&at| self.all[at].is_ok()) {
            let steps = &self.all[reader].steps;
            for (nth, step) in steps.iter().enumerate() {
                let Some(read) = self.of_others(&steps[..nth], step) else {
                    continue;
                };
                // Each element is appended only once.
                let twice = |(at, value)| step.read[..at].contains(value);
                if self.model == Model::List && step.read.iter().enumerate().any(twice) {
                    return false;
                }
                let order = &versions[step.key];
                let list: Vec<(u64, usize)> = order
                    .iter()
                    .flat_map(|&at| self.all[at].writes(step.key).map(move |value| (value, at)))
                    .collect();
                let Some(seen) = self.seen(read, &list) else {
                    return false;
                };
                let next = list.get(seen).map(|&(_, at)| at);
                // A transaction's write must follow the version that it read. Elle reports a violation as
                // `cyclic-versions` at every level, although Adya's read uncommitted would allow it.
                let own = list
                    .iter()
                    .position(|&(_, at)| at == reader)
                    .filter(|_| list[..seen].last().is_none_or(|&(_, at)| at != reader));
                let mut later = steps[nth..].iter().filter(|later| later.key == step.key);
                let puts = later.any(|later| later.write.is_some());
                if self.model == Model::Register && puts && own.is_some_and(|own| own < seen) {
                    return false;
                }
                if self.edges >= Edges::WwWr && seen > 0 {
                    let writer = list[seen - 1].1;
                    // The transaction read its own later write, or an intermediate write of another transaction.
                    if writer == reader || next == Some(writer) {
                        return false;
                    }
                    leads[writer][reader] = true;
                }
                if let Some(next) = next.filter(|&next| next != reader)
                    && self.edges == Edges::All
                {
                    leads[reader][next] = true;
                }
            }
        }
        // A register read returns a single value and so reveals no order of writes. G0 is therefore undetectable.
        (self.model == Model::Register && self.edges == Edges::Ww) || is_acyclic(leads)
    }

    /// Returns the part of a read that comes from other transactions. The transaction's own writes are omitted,
    /// because none of these levels constrains them.
    fn of_others<'s>(&self, before: &[Step], step: &'s Step) -> Option<&'s [u64]> {
        if step.write.is_some() {
            return None;
        }
        let own: Vec<u64> = before
            .iter()
            .filter(|own| own.key == step.key)
            .filter_map(|own| own.write)
            .collect();
        let read = &step.read[..];
        if self.model == Model::Register {
            let is_own = read.last().is_some_and(|last| own.contains(last));
            return (!is_own).then_some(read);
        }
        let mut lengths = (0..=own.len()).rev();
        let shown = lengths.find(|&length| read.ends_with(&own[..length]))?;
        Some(&read[..read.len() - shown])
    }

    /// Returns the number of list elements that a read saw.
    fn seen(&self, read: &[u64], list: &[(u64, usize)]) -> Option<usize> {
        let Some(last) = read.last() else {
            return Some(0);
        };
        let seen = list.iter().position(|(value, _)| value == last)? + 1;
        let same = || read.iter().eq(list[..seen].iter().map(|(value, _)| value));
        (self.model == Model::Register || same()).then_some(seen)
    }
}

fn permutations(of: &[usize]) -> Vec<Vec<usize>> {
    if of.is_empty() {
        return vec![Vec::new()];
    }
    let mut all = Vec::new();
    for at in 0..of.len() {
        let mut rest = of.to_vec();
        let first = rest.remove(at);
        for mut order in permutations(&rest) {
            order.insert(0, first);
            all.push(order);
        }
    }
    all
}

fn is_acyclic(mut leads: Vec<Vec<bool>>) -> bool {
    let count = leads.len();
    for via in 0..count {
        for from in 0..count {
            for to in 0..count {
                leads[from][to] |= leads[from][via] && leads[via][to];
            }
        }
    }
    (0..count).all(|at| !leads[at][at])
}
