//! Generates small random histories in which each process runs several transactions sequentially.

use elle_rs::history::Kind;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use crate::common::transactions::{Step, Transaction};

/// The order (none, process or real-time) that transactions must respect in addition to their data dependencies.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Order {
    None,
    Process,
    RealTime,
}

impl Order {
    /// Returns whether `a` must precede `b`.
    pub fn has(self, a: &Transaction, b: &Transaction) -> bool {
        let before = a.is_ok() && a.finish < b.start;
        match self {
            Order::None => false,
            Order::Process => before && a.process == b.process,
            Order::RealTime => before,
        }
    }
}

pub const KEYS: usize = 3;

/// A restriction on the keys that generated transactions may write.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Writes {
    Any,
    /// Only keys that the transaction has read.
    ReadBefore,
    /// Each key is written at most once in the history.
    Once,
}

/// The parameters for generating a small history.
#[derive(Clone, Copy, Debug)]
pub struct Small {
    pub writes: Writes,
    /// Whether a transaction rereads keys, including keys that it has written.
    pub reads_again: bool,
    pub transactions: u64,
    pub clients: usize,
    pub keys: usize,
}

impl Small {
    pub fn new(writes: Writes) -> Small {
        Small {
            writes,
            reads_again: false,
            transactions: 4,
            clients: 3,
            keys: 2,
        }
    }
}

pub fn draw(rng: &mut ChaCha8Rng, small: Small) -> Vec<Transaction> {
    let count = rng.random_range(2..=small.transactions);
    let clients = rng.random_range(1..=small.clients);
    let mut clocks = vec![(0, 0); clients];
    let mut next_process = clients;
    for (process, clock) in clocks.iter_mut().enumerate() {
        clock.0 = process;
    }
    let mut value = 0;
    let mut written = [false; KEYS];
    let mut all = Vec::new();
    for at in 0..count {
        let (process, clock) = &mut clocks[rng.random_range(0..clients)];
        // An invocation and a completion never have the same time.
        let start = *clock + rng.random_range(1..90) * 10;
        let finish = start + rng.random_range(1..150) * 10 + 5;
        *clock = finish + 5;
        let kind = match rng.random_range(0..100) {
            0..12 if at > 0 => Kind::Info,
            12..20 if at > 0 => Kind::Fail,
            _ => Kind::Ok,
        };
        all.push(Transaction {
            process: *process,
            start,
            finish,
            kind,
            steps: steps(rng, &mut value, small, &mut written),
        });
        if kind == Kind::Info {
            *process = next_process;
            next_process += 1;
        }
    }
    run(rng, &mut all, small.reads_again);
    for _ in 0..rng.random_range(0..5u32).saturating_sub(2) {
        disturb(rng, &mut all, value);
    }
    all
}

fn steps(
    rng: &mut ChaCha8Rng,
    value: &mut u64,
    small: Small,
    written: &mut [bool; KEYS],
) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let step = |key, write| Step {
        key,
        write,
        read: Vec::new(),
    };
    for _ in 0..rng.random_range(1..=if small.reads_again { 4 } else { 3 }) {
        let key = rng.random_range(0..small.keys);
        let is_new = !steps.iter().any(|step| step.key == key);
        let may_read = small.reads_again || is_new;
        let may_write = small.writes != Writes::Once || !written[key];
        if may_write && (!may_read || rng.random()) {
            if is_new && small.writes == Writes::ReadBefore {
                steps.push(step(key, None));
            }
            *value += 1;
            steps.push(step(key, Some(*value)));
            written[key] = true;
        } else if may_read {
            steps.push(step(key, None));
        }
    }
    steps
}

/// Executes the transactions on a simulated store, randomly chosen to be correct or faulty, and fills in their reads.
fn run(rng: &mut ChaCha8Rng, all: &mut [Transaction], reads_again: bool) {
    let how = rng.random_range(0..4);
    let any_time = rng.random();
    let sees_own_writes = reads_again && rng.random();
    let mut events = Vec::new();
    for (at, transaction) in all.iter().enumerate() {
        let happens = match transaction.kind {
            Kind::Ok => true,
            Kind::Fail => rng.random_range(0..8) == 0,
            _ => rng.random(),
        };
        if !happens {
            continue;
        }
        let range = if any_time {
            0..=3_000
        } else {
            transaction.start..=transaction.finish
        };
        let count = transaction.steps.len();
        let mut timestamps: Vec<u64> = (0..count + 1)
            .map(|_| rng.random_range(range.clone()))
            .collect();
        timestamps.sort_unstable();
        for (nth, step) in transaction.steps.iter().enumerate() {
            let timestamp = match how {
                0 => timestamps[0],
                1 if step.write.is_none() => timestamps[0],
                1 => timestamps[count],
                _ => timestamps[nth],
            };
            events.push((timestamp, at, nth));
        }
    }
    events.sort_unstable();
    let mut lists = vec![Vec::new(); KEYS];
    for (_, at, nth) in events {
        let step = &mut all[at].steps[nth];
        match step.write {
            Some(value) => lists[step.key].push(value),
            None => {
                let key = step.key;
                let mut read = lists[key].clone();
                let own = all[at].steps[..nth]
                    .iter()
                    .filter(|step| step.key == key)
                    .filter_map(|step| step.write);
                let unseen: Vec<u64> = own.filter(|value| !read.contains(value)).collect();
                if sees_own_writes {
                    read.extend(unseen);
                }
                all[at].steps[nth].read = read;
            }
        }
    }
}

fn disturb(rng: &mut ChaCha8Rng, all: &mut [Transaction], values: u64) {
    let at = rng.random_range(0..all.len());
    let nth = rng.random_range(0..all[at].steps.len());
    let step = &mut all[at].steps[nth];
    if step.write.is_some() {
        return;
    }
    match rng.random_range(0..4) {
        0 => drop(step.read.pop()),
        1 => step.read.push(rng.random_range(1..=values + 1)),
        2 => step.read.reverse(),
        _ => step.read.clear(),
    }
}
