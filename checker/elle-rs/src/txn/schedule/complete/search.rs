//! Tries every order of a set of transactions, or of their starts and commits, until one explains all reads.
//!
//! A configuration consists of the started and committed transactions and the states of the keys. Each configuration is
//! visited once. Three kinds of moves are made without branching, because making them immediately never rules out an
//! order that explains all reads:
//!
//! - Running a read-only transaction.
//! - Running a transaction whose writes are never read, if no other transaction needs the overwritten states.
//! - Committing, if no transaction that has yet to start needs the overwritten states.

use rustc_hash::FxHashSet;

use super::part::{Put, Question, Transaction};
use crate::graph::Kinds;
use crate::txn::store::NONE;

/// The constraints on an order.
#[derive(Clone, Copy)]
pub(super) struct Rules {
    /// Whether starts and commits are separate. If so, a transaction reads the state as of its start, and until it
    /// commits, no other transaction may commit a write to any key that it writes.
    pub apart: bool,
    /// The orders to respect: process order, real-time order, or both.
    pub order: Kinds,
}

pub(super) enum Found {
    /// The order that was found, as (transaction, is commit). The flag is also set for a combined start and commit.
    Order(Vec<(u32, bool)>),
    Nothing,
    /// The budget was exhausted.
    TooLong,
}

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Open,
    Running,
    Committed,
}

struct Frame {
    /// The length of the order before this frame added a transaction to it.
    taken: usize,
    /// The index of this frame's first candidate transaction, and the index of the next candidate to try.
    from: usize,
    next: usize,
}

struct Search<'a> {
    question: &'a Question,
    rules: Rules,
    phases: Vec<Phase>,
    now: Vec<u32>,
    /// For each key, whether a running transaction will write it.
    held: Vec<bool>,
    /// For each state of a key, the number of unstarted transactions that must read it, and the number of uncommitted
    /// transactions that write it.
    needed: Vec<u32>,
    coming: Vec<u32>,
    /// For each key, the number of unstarted transactions that read it.
    readers: Vec<u32>,
    /// The uncommitted transactions in order, as a circular doubly linked list. The last index is the sentinel.
    next: Vec<u32>,
    before: Vec<u32>,
    processes: Vec<Vec<u32>>,
    /// The number of uncommitted transactions that definitely took effect.
    left: usize,
    taken: Vec<(u32, bool)>,
    overwritten: Vec<u32>,
    situation: u128,
    steps: u64,
}

/// Searches for an order. Each transaction visited costs one step.
pub(super) fn search(question: &Question, rules: Rules, steps: &mut u64) -> Found {
    let mut search = Search::new(question, rules, *steps);
    let found = search.run();
    *steps = search.steps;
    found
}

/// Hashes one component of a configuration, such as the state of a key, using the SplitMix64 finalizer twice.
fn mark(item: u64) -> u128 {
    let half = |seed: u64| {
        let mut z = (item ^ seed).wrapping_add(0x9e37_79b9_7f4a_7c15);
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        u128::from(z ^ (z >> 31))
    };
    half(0x6a09_e667_f3bc_c908) << 64 | half(0xbb67_ae85_84ca_a73b)
}

impl<'a> Search<'a> {
    fn new(question: &'a Question, rules: Rules, steps: u64) -> Self {
        let count = question.all.len() as u32;
        let mut search = Search {
            question,
            rules,
            phases: vec![Phase::Open; question.all.len()],
            now: vec![0; question.keys.len()],
            held: vec![false; question.keys.len()],
            needed: vec![0; question.states],
            coming: vec![0; question.states],
            readers: vec![0; question.keys.len()],
            next: (1..=count).chain([0]).collect(),
            before: [count].into_iter().chain(0..count).collect(),
            processes: Vec::new(),
            left: question.all.iter().filter(|txn| txn.is_sure).count(),
            taken: Vec::new(),
            overwritten: Vec::new(),
            situation: 0,
            steps,
        };
        for txn in &question.all {
            for &(key, state) in &txn.needs {
                search.needed[question.keys[key].first + state as usize] += 1;
                search.readers[key] += 1;
            }
            for (key, put) in &txn.puts {
                if let Put::State(state) = put {
                    search.coming[question.keys[*key].first + *state as usize] += 1;
                }
            }
        }
        if rules.order.has(Kinds::PROCESS) {
            for (at, txn) in (0..).zip(&question.all) {
                let process = txn.process as usize;
                if search.processes.len() <= process {
                    search.processes.resize(process + 1, Vec::new());
                }
                search.processes[process].push(at);
            }
        }
        search
    }

    fn run(&mut self) -> Found {
        let mut known: FxHashSet<u128> = FxHashSet::default();
        let mut frames: Vec<Frame> = Vec::new();
        let mut choices: Vec<(u32, u32)> = Vec::new();
        loop {
            if !self.settle() {
                return Found::TooLong;
            }
            if self.left == 0 {
                return Found::Order(std::mem::take(&mut self.taken));
            }
            if known.insert(self.situation) {
                let from = choices.len();
                self.choices(&mut choices);
                choices[from..].sort_unstable();
                frames.push(Frame {
                    taken: self.taken.len(),
                    from,
                    next: from,
                });
            }
            loop {
                let Some(frame) = frames.last_mut() else {
                    return Found::Nothing;
                };
                while self.taken.len() > frame.taken {
                    self.undo();
                }
                if let Some(&(_, choice)) = choices.get(frame.next) {
                    frame.next += 1;
                    self.take(choice);
                    break;
                }
                choices.truncate(frame.from);
                frames.pop();
            }
        }
    }

    /// Applies all starts and commits that cannot rule out a valid order, and therefore need no backtracking. Returns
    /// `false` if the budget is exhausted.
    fn settle(&mut self) -> bool {
        loop {
            let length = self.taken.len();
            let mut at = self.next[self.question.all.len()];
            let mut first_end = NONE;
            while let Some(txn) = self.question.all.get(at as usize) {
                if txn.begun > first_end {
                    break;
                }
                if self.steps == 0 {
                    return false;
                }
                self.steps -= 1;
                let next = self.next[at as usize];
                let may = match self.phases[at as usize] {
                    Phase::Running => self.may_commit(txn, true),
                    _ => self.is_harmless(txn) && self.may_start(at),
                };
                if may {
                    self.take(at);
                    if self.phases[at as usize] == Phase::Running {
                        self.take(at);
                    }
                } else {
                    first_end = first_end.min(self.end(txn));
                }
                at = next;
            }
            if self.taken.len() == length {
                return true;
            }
        }
    }

    /// Returns the completion time of a transaction if real-time order is enforced, and `NONE` otherwise. Transactions
    /// that start after this time must be ordered after it.
    fn end(&self, txn: &Transaction) -> u32 {
        if self.rules.order.has(Kinds::REALTIME) {
            txn.ended
        } else {
            NONE
        }
    }

    /// Collects the transactions that can come next, each with its completion time for sorting.
    fn choices(&mut self, choices: &mut Vec<(u32, u32)>) {
        let mut at = self.next[self.question.all.len()];
        let mut first_end = NONE;
        while let Some(txn) = self.question.all.get(at as usize) {
            if txn.begun > first_end {
                break;
            }
            self.steps = self.steps.saturating_sub(1);
            let may = match self.phases[at as usize] {
                Phase::Running => self.may_commit(txn, false),
                _ => self.may_start(at) && (self.rules.apart || self.may_commit(txn, false)),
            };
            if may {
                choices.push((txn.ended, at));
            }
            first_end = first_end.min(self.end(txn));
            at = self.next[at as usize];
        }
    }

    /// Returns whether a transaction is harmless: either it is read-only, or its writes are never read and overwrite
    /// only states that no other transaction needs.
    fn is_harmless(&self, txn: &Transaction) -> bool {
        let mut puts = txn.puts.iter();
        puts.all(|(key, put)| {
            let unread = self.question.keys[*key].unread;
            !self.question.grows && self.after(*key, put) == Some(unread)
        }) && self.may_commit(txn, true)
    }

    fn may_start(&self, at: u32) -> bool {
        let txn = &self.question.all[at as usize];
        let mut needs = txn.needs.iter();
        needs.all(|&(key, state)| self.now[key] == state)
            && !txn.puts.iter().any(|&(key, _)| self.held[key])
            && (!self.rules.order.has(Kinds::PROCESS) || self.is_in_turn(at, txn))
    }

    /// Returns whether the earlier transactions of the same process are done, and no later one has started.
    fn is_in_turn(&self, at: u32, txn: &Transaction) -> bool {
        let all = &self.processes[txn.process as usize];
        let index = all.partition_point(|&other| other < at);
        // In each direction, it is enough to check up to the nearest acknowledged transaction, because the same check
        // on that transaction covers all those beyond it.
        for &earlier in all[..index].iter().rev() {
            let phase = self.phases[earlier as usize];
            if self.question.all[earlier as usize].is_sure {
                if phase != Phase::Committed {
                    return false;
                }
                break;
            }
            if phase == Phase::Running {
                return false;
            }
        }
        for &later in &all[index + 1..] {
            if self.phases[later as usize] != Phase::Open {
                return false;
            }
            if self.question.all[later as usize].is_sure {
                break;
            }
        }
        true
    }

    /// Returns whether a transaction may commit its writes. If `now` is set, this requires that no other transaction
    /// needs the overwritten states, even if a later write could restore them.
    fn may_commit(&self, txn: &Transaction, now: bool) -> bool {
        txn.puts.iter().all(|(key, put)| {
            let Some(after) = self.after(*key, put) else {
                return false;
            };
            let first = self.question.keys[*key].first;
            let state = self.now[*key];
            let is_open = self.held[*key];
            // A transaction that has not started yet may itself be counted among those that need the current state, so
            // exclude it.
            let own = !is_open && txn.needs.contains(&(*key, state));
            let own = u32::from(own);
            match put {
                Put::State(_) => {
                    let slot = first + state as usize;
                    let is_free = self.needed[slot] == own || after == state;
                    is_free || (!now && self.coming[slot] > 0)
                }
                Put::Elements(_) if after == self.question.keys[*key].unread => {
                    self.readers[*key] == own
                }
                Put::Elements(_) => {
                    let passed = first + state as usize..first + after as usize;
                    self.needed[passed].iter().sum::<u32>() == own
                }
            }
        })
    }

    /// Returns the state of a key after a write, or `None` if a monotonic value would not increase.
    fn after(&self, key: usize, put: &Put) -> Option<u32> {
        let (now, known) = (self.now[key], &self.question.keys[key]);
        match put {
            Put::State(state) => (!self.question.grows || *state > now).then_some(*state),
            Put::Elements(elements) => {
                let next = |state: u32, element: &u32| match known.list.get(state as usize) {
                    Some(read) if read == element => state + 1,
                    _ => known.unread,
                };
                Some(elements.iter().fold(now, next))
            }
        }
    }

    /// Starts or commits a transaction, or does both if starts and commits are not separate.
    fn take(&mut self, at: u32) {
        let question = self.question;
        let txn = &question.all[at as usize];
        let starts = self.phases[at as usize] == Phase::Open;
        let commits = !starts || !self.rules.apart;
        if starts {
            self.start(txn, true);
            self.phases[at as usize] = Phase::Running;
            self.situation ^= mark(u64::from(at) << 2);
        }
        if commits {
            for (key, put) in &txn.puts {
                let state = self.now[*key];
                let after = self.after(*key, put).unwrap_or(state);
                self.overwritten.push(state);
                self.change(*key, after);
                self.held[*key] = false;
                self.count(*key, put, false);
            }
            self.phases[at as usize] = Phase::Committed;
            self.situation ^= mark(u64::from(at) << 2 | 1);
            self.left -= usize::from(txn.is_sure);
            let (before, next) = (self.before[at as usize], self.next[at as usize]);
            self.next[before as usize] = next;
            self.before[next as usize] = before;
        }
        self.taken.push((at, commits));
    }

    fn undo(&mut self) {
        let Some((at, commits)) = self.taken.pop() else {
            return;
        };
        let question = self.question;
        let txn = &question.all[at as usize];
        if commits {
            let (before, next) = (self.before[at as usize], self.next[at as usize]);
            self.next[before as usize] = at;
            self.before[next as usize] = at;
            self.left += usize::from(txn.is_sure);
            self.situation ^= mark(u64::from(at) << 2 | 1);
            self.phases[at as usize] = Phase::Running;
            for (key, put) in txn.puts.iter().rev() {
                let state = self.overwritten.pop().unwrap_or_default();
                self.change(*key, state);
                self.held[*key] = self.rules.apart;
                self.count(*key, put, true);
            }
        }
        if !commits || !self.rules.apart {
            self.situation ^= mark(u64::from(at) << 2);
            self.phases[at as usize] = Phase::Open;
            self.start(txn, false);
        }
    }

    /// Records that a transaction has started, which means that it has performed its reads and has locked the keys that
    /// it will write. If `starts` is false, reverses this change.
    fn start(&mut self, txn: &Transaction, starts: bool) {
        for &(key, state) in &txn.needs {
            let slot = self.question.keys[key].first + state as usize;
            for count in [&mut self.needed[slot], &mut self.readers[key]] {
                *count = if starts { *count - 1 } else { *count + 1 };
            }
        }
        if self.rules.apart {
            for &(key, _) in &txn.puts {
                self.held[key] = starts;
            }
        }
    }

    fn change(&mut self, key: usize, state: u32) {
        let first = self.question.keys[key].first as u64;
        let here = |state: u32| mark((first + u64::from(state)) << 2 | 2);
        self.situation ^= here(self.now[key]) ^ here(state);
        self.now[key] = state;
    }

    /// Increments or decrements the number of uncommitted transactions that write this state to a register.
    fn count(&mut self, key: usize, put: &Put, increment: bool) {
        if let Put::State(state) = put {
            let count = &mut self.coming[self.question.keys[key].first + *state as usize];
            *count = if increment { *count + 1 } else { *count - 1 };
        }
    }
}
