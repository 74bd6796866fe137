//! Generates random list or register transactions and runs them on a simulated store.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::path::Path;

use elle_rs::history::Kind;
use elle_rs::history::stream::{Format, Reader};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

/// The kind of object. A register is modeled as a list of which only the last element is visible.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Model {
    List,
    Register,
}

#[derive(Clone, Debug)]
pub struct Step {
    pub key: usize,
    /// The value appended or written; `None` for a read.
    pub write: Option<u64>,
    pub read: Vec<u64>,
}

#[derive(Clone, Debug)]
pub struct Transaction {
    pub process: usize,
    pub start: u64,
    /// The completion time, or `u64::MAX` if there was no response.
    pub finish: u64,
    pub kind: Kind,
    pub steps: Vec<Step>,
}

impl Transaction {
    pub fn is_ok(&self) -> bool {
        self.kind == Kind::Ok
    }

    pub fn writes(&self, key: usize) -> impl Iterator<Item = u64> {
        let steps = self.steps.iter().filter(move |step| step.key == key);
        steps.filter_map(|step| step.write)
    }
}

/// The guarantee of a simulated store.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Store {
    /// Each transaction takes effect atomically between its invocation and its completion.
    Strict,
    /// Each transaction takes effect atomically at an arbitrary time.
    Serial,
    /// Each transaction reads from a snapshot and commits later, unless another transaction has changed a key that it
    /// writes.
    Snapshot,
    /// Like `Snapshot`, but conflicting transactions also commit.
    Careless,
}

/// The parameters for generating transactions.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    pub transactions: usize,
    pub clients: u64,
    pub keys: usize,
    /// The percentage of indeterminate transactions.
    pub pending: u32,
    pub fails: u32,
}

/// Runs random transactions, each in its own process.
pub fn simulate(rng: &mut ChaCha8Rng, store: Store, shape: &Shape) -> Vec<Transaction> {
    let mut value = 0;
    // Each event is (time, transaction, whether it is the commit rather than the start).
    let mut events: Vec<(u64, usize, bool)> = Vec::new();
    let transactions = (0..shape.transactions).map(|process| {
        let start = process as u64 * 1_000 + rng.random_range(0..900);
        let finish = start + rng.random_range(2..=shape.clients * 1_000);
        let (from, to) = match store {
            Store::Serial => (0, shape.transactions as u64 * 1_000),
            _ => (start, finish),
        };
        let commit = rng.random_range(from..=to);
        events.push((commit, process, true));
        if matches!(store, Store::Snapshot | Store::Careless) {
            events.push((rng.random_range(start..=commit), process, false));
        }
        let kind = match rng.random_range(0..100) {
            roll if roll < shape.pending => Kind::Info,
            roll if roll < shape.pending + shape.fails => Kind::Fail,
            _ => Kind::Ok,
        };
        let steps = (0..rng.random_range(1..=4)).map(|_| Step {
            key: rng.random_range(0..shape.keys),
            write: rng.random::<bool>().then(|| {
                value += 1;
                value
            }),
            read: Vec::new(),
        });
        let steps = steps.collect();
        let has_response = kind != Kind::Info || rng.random();
        Transaction {
            process,
            start,
            finish: if has_response { finish } else { u64::MAX },
            kind,
            steps,
        }
    });
    let mut transactions: Vec<Transaction> = transactions.collect();
    events.sort_unstable();
    run(rng, store, &mut transactions, &events, shape.keys);
    transactions
}

fn run(
    rng: &mut ChaCha8Rng,
    store: Store,
    transactions: &mut [Transaction],
    events: &[(u64, usize, bool)],
    keys: usize,
) {
    let mut lists = vec![Vec::new(); keys];
    let mut snapshots = BTreeMap::new();
    for &(_, at, commits) in events {
        if !commits {
            snapshots.insert(at, lists.clone());
            continue;
        }
        let transaction = &mut transactions[at];
        let is_lost = transaction.kind == Kind::Info && rng.random();
        if transaction.kind == Kind::Fail || is_lost {
            continue;
        }
        let mut view = snapshots.remove(&at).unwrap_or_else(|| lists.clone());
        let mut changed = (0..keys).filter(|&key| view[key] != lists[key]);
        let conflicts = changed.any(|key| transaction.writes(key).next().is_some());
        if store == Store::Snapshot && conflicts {
            if transaction.finish != u64::MAX {
                transaction.kind = Kind::Fail;
            }
            continue;
        }
        for step in &mut transaction.steps {
            match step.write {
                Some(value) => {
                    view[step.key].push(value);
                    lists[step.key].push(value);
                }
                None => step.read.clone_from(&view[step.key]),
            }
        }
    }
}

/// Formats the transactions as Jepsen EDN. At equal times, invocations come first.
pub fn edn(all: &[Transaction], model: Model) -> String {
    let mut events = Vec::new();
    for (at, transaction) in all.iter().enumerate() {
        events.push((transaction.start, false, at));
        if transaction.finish != u64::MAX {
            events.push((transaction.finish, true, at));
        }
    }
    events.sort_unstable();
    let mut text = String::new();
    for (_, completes, at) in events {
        let transaction = &all[at];
        let is_ok = completes && transaction.is_ok();
        let steps = transaction.steps.iter().map(|step| {
            let key = step.key;
            match (step.write, model, step.read.last()) {
                (Some(value), Model::List, _) => format!("[:append {key} {value}]"),
                (Some(value), Model::Register, _) => format!("[:w {key} {value}]"),
                (None, Model::List, _) if is_ok => format!("[:r {key} {:?}]", step.read),
                (None, Model::Register, Some(last)) if is_ok => format!("[:r {key} {last}]"),
                _ => format!("[:r {key} nil]"),
            }
        });
        let steps: String = steps.collect();
        let kind = if completes {
            transaction.kind
        } else {
            Kind::Invoke
        };
        let kind = format!("{kind:?}").to_lowercase();
        let process = transaction.process;
        text += &format!("{{:type :{kind}, :process {process}, :f :txn, :value [{steps}]}}\n");
    }
    text
}

pub fn reader(text: &str) -> Reader {
    let bytes = Cursor::new(text.as_bytes().to_vec());
    Reader::from_read(bytes, Path::new("test.edn"), Some(Format::Edn)).unwrap()
}
