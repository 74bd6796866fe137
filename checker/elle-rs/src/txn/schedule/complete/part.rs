//! A group of transactions for the exhaustive search. Each is described by the states in which it must find the keys
//! that it reads, and the changes that it makes to the keys that it writes.
//!
//! Any subset can be tested on its own, because a valid order of all transactions induces a valid order of the subset.
//! Reads of values written outside the subset are dropped, so if a subset has no valid order, neither does the full
//! set.

use rustc_hash::{FxHashMap, FxHashSet};

use crate::txn::numbers::NIL;
use crate::txn::store::{Id, NONE, SpecialRead, StepKind, Store};

/// The reads and writes of a transaction on one key.
struct Use {
    key: usize,
    /// The results of reads, which are values for a register and lengths for a list.
    reads: Vec<u32>,
    writes: Vec<u32>,
}

struct Member {
    id: Id,
    uses: Vec<Use>,
}

/// A group of transactions that shares no keys with other groups.
pub(super) struct Part<'a> {
    store: &'a Store,
    /// Whether a greater value of a key is always a later version.
    grows: bool,
    members: Vec<Member>,
    /// The longest read of each list.
    lists: Vec<&'a [u32]>,
    /// For each key and value, the transactions that may have written it, as indexes into `members`.
    writers: FxHashMap<(usize, u32), Vec<usize>>,
}

pub(super) struct Transaction {
    /// Whether the transaction definitely took effect.
    pub is_sure: bool,
    pub process: u32,
    pub begun: u32,
    pub ended: u32,
    /// The state that each key must have when the transaction starts, in order to explain the transaction's reads.
    pub needs: Vec<(usize, u32)>,
    /// The changes that the transaction makes to keys.
    pub puts: Vec<(usize, Put)>,
}

/// The effect of a write on a key.
pub(super) enum Put {
    /// The next state of a register.
    State(u32),
    /// The elements appended to a list.
    Elements(Vec<u32>),
}

/// A key with numbered states. There is one state per register value or list length, plus one that represents all
/// values that are never read.
pub(super) struct Key {
    /// The index of the key's first state.
    pub first: usize,
    /// The longest read of a list.
    pub list: Vec<u32>,
    /// The state for values that are never read. Monotonic registers don't use it.
    pub unread: u32,
}

/// The input of a search, built from a subset of a part's transactions.
pub(super) struct Question {
    pub grows: bool,
    pub states: usize,
    pub keys: Vec<Key>,
    pub all: Vec<Transaction>,
}

impl<'a> Part<'a> {
    /// Creates a part. Returns `None` if its lists contradict each other. Other checks report that anomaly.
    pub fn new(store: &'a Store, ids: &[Id], grows: bool) -> Option<Part<'a>> {
        let mut part = Part {
            store,
            grows,
            members: Vec::with_capacity(ids.len()),
            lists: Vec::new(),
            writers: FxHashMap::default(),
        };
        let mut keys: FxHashMap<u32, usize> = FxHashMap::default();
        for (member, &id) in ids.iter().enumerate() {
            let mut uses: Vec<Use> = Vec::new();
            for &step in store.steps_of(id) {
                let next = keys.len();
                let key = *keys.entry(step.key()).or_insert(next);
                if key == next {
                    part.lists.push(&store.lists[step.key() as usize]);
                }
                let at = uses
                    .iter()
                    .position(|used| used.key == key)
                    .unwrap_or_else(|| {
                        uses.push(Use {
                            key,
                            reads: Vec::new(),
                            writes: Vec::new(),
                        });
                        uses.len() - 1
                    });
                let read = match step.kind() {
                    StepKind::Repeated | StepKind::Indeterminate => continue,
                    StepKind::Write => {
                        uses[at].writes.push(step.argument);
                        let writers = part.writers.entry((key, step.argument)).or_default();
                        if writers.last() != Some(&member) {
                            writers.push(member);
                        }
                        continue;
                    }
                    StepKind::Read => step.argument,
                    StepKind::Special => match (
                        store.special_read(step),
                        &store.special_reads[step.argument as usize],
                    ) {
                        (Some((0, length)), _) if store.are_lists => length,
                        (Some((value, _)), _) if !store.are_lists => value,
                        // The read returned the transaction's own write.
                        (None, SpecialRead::Internal { .. }) if !store.are_lists => continue,
                        _ => return None,
                    },
                };
                if !uses[at].reads.contains(&read) {
                    uses[at].reads.push(read);
                }
            }
            part.members.push(Member { id, uses });
        }
        Some(part)
    }

    pub fn len(&self) -> usize {
        self.members.len()
    }

    pub fn ids(&self, chosen: &[usize]) -> Vec<Id> {
        chosen.iter().map(|&at| self.members[at].id).collect()
    }

    /// Returns the key that the given transactions access, if they access only one.
    pub fn only_key(&self, chosen: &[usize]) -> Option<u32> {
        let steps = chosen
            .iter()
            .flat_map(|&at| self.store.steps_of(self.members[at].id));
        let mut keys = steps.map(|step| step.key());
        let first = keys.next()?;
        keys.all(|key| key == first).then_some(first)
    }

    /// Builds the search input for the transactions in `chosen`, which are indexes into `members`.
    pub fn question(&self, chosen: &[usize]) -> Question {
        let within: FxHashSet<usize> = chosen.iter().copied().collect();
        let writers = |key: usize, value: u32| self.writers.get(&(key, value));
        // Keep a read only if all possible writers of its value are in `chosen`, or the value has no writer.
        let is_unambiguous = |key: usize, value: u32| {
            value == NIL
                || writers(key, value).is_none_or(|all| all.iter().all(|at| within.contains(at)))
        };
        let uses = || {
            let members = chosen.iter().enumerate();
            members.flat_map(|(at, &member)| {
                let uses = self.members[member].uses.iter();
                uses.map(move |used| (at, used))
            })
        };
        let mut question = Question {
            grows: self.grows,
            states: 0,
            keys: Vec::with_capacity(self.lists.len()),
            all: chosen.iter().map(|&at| self.asked(at)).collect(),
        };
        let mut processes: FxHashMap<u32, u32> = FxHashMap::default();
        for txn in &mut question.all {
            let next = processes.len() as u32;
            txn.process = *processes.entry(txn.process).or_insert(next);
        }
        if self.store.are_lists {
            let mut lengths: Vec<Vec<u32>> = Vec::with_capacity(self.lists.len());
            for (key, list) in self.lists.iter().enumerate() {
                let unambiguous: Vec<bool> = list
                    .iter()
                    .map(|&value| is_unambiguous(key, value))
                    .collect();
                let mut length = 0;
                let mut shorter = vec![0];
                for &unambiguous in &unambiguous {
                    length += u32::from(unambiguous);
                    shorter.push(length);
                }
                let kept = list
                    .iter()
                    .zip(&unambiguous)
                    .filter(|(_, unambiguous)| **unambiguous);
                question.keys.push(Key {
                    first: 0,
                    list: kept.map(|(&value, _)| value).collect(),
                    unread: 0,
                });
                lengths.push(shorter);
            }
            let mut longest = vec![0; self.lists.len()];
            for (at, used) in uses() {
                for &read in &used.reads {
                    let length = lengths[used.key][read as usize];
                    longest[used.key] = length.max(longest[used.key]);
                    let needs = &mut question.all[at].needs;
                    if !needs.contains(&(used.key, length)) {
                        needs.push((used.key, length));
                    }
                }
                let mut elements = used.writes.clone();
                elements.retain(|&value| is_unambiguous(used.key, value));
                if !elements.is_empty() {
                    let put = (used.key, Put::Elements(elements));
                    question.all[at].puts.push(put);
                }
            }
            for (key, longest) in question.keys.iter_mut().zip(longest) {
                key.list.truncate(longest as usize);
                key.unread = longest + 1;
                key.first = question.states;
                question.states += longest as usize + 2;
            }
            return question;
        }
        let mut values: Vec<Vec<u32>> = vec![Vec::new(); self.lists.len()];
        for (_, used) in uses() {
            let reads = used
                .reads
                .iter()
                .copied()
                .filter(|&value| value != NIL && is_unambiguous(used.key, value));
            let written = used.writes.last().filter(|_| self.grows).copied();
            values[used.key].extend(reads.chain(written));
        }
        for values in &mut values {
            values.sort_unstable_by_key(|&value| self.store.numbers.value(value));
            values.dedup();
            question.keys.push(Key {
                first: question.states,
                list: Vec::new(),
                unread: values.len() as u32 + 1,
            });
            question.states += values.len() + 2;
        }
        let state = |key: usize, value: u32| {
            let number = |value: u32| self.store.numbers.value(value);
            let found = values[key].binary_search_by_key(&number(value), |&value| number(value));
            found.map_or(values[key].len() as u32 + 1, |at| at as u32 + 1)
        };
        for (at, used) in uses() {
            let txn = &mut question.all[at];
            for &value in used
                .reads
                .iter()
                .filter(|&&value| is_unambiguous(used.key, value))
            {
                let needed = if value == NIL {
                    0
                } else {
                    state(used.key, value)
                };
                txn.needs.push((used.key, needed));
            }
            if let Some(&last) = used.writes.last() {
                let put = Put::State(state(used.key, last));
                txn.puts.push((used.key, put));
            }
        }
        question
    }

    fn asked(&self, member: usize) -> Transaction {
        let id = self.members[member].id;
        let at = id as usize;
        let is_sure = self.store.is_ok(id);
        Transaction {
            is_sure,
            process: self.store.process[at],
            begun: self.store.begun[at],
            ended: if is_sure { self.store.ended[at] } else { NONE },
            needs: Vec::new(),
            puts: Vec::new(),
        }
    }
}
