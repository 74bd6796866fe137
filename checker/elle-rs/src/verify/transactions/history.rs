//! Reads transactions for the verifier and keeps every step as recorded. This code is independent of `txn::read` and
//! `txn::builder` so that it can catch their bugs.

use std::collections::{BTreeSet, HashMap};

use super::super::keys::object_and_steps;
use crate::history::Kind;
use crate::history::stream::{
    Entry, ReadError, Reader, Shape, SkippedKeys, SkippedOperations, Symbols, Token, Value, known,
};

pub(super) enum Access {
    Write(i64),
    /// A read of a list.
    List(Box<[i64]>),
    /// A read of a register.
    Value(Option<i64>),
    Unknown,
}

pub(super) struct Step {
    pub key: i64,
    pub did: Access,
}

pub(super) struct Transaction {
    /// The indexes of the invocation and completion events. `completed` is `None` unless the transaction was
    /// acknowledged.
    pub invoked: u64,
    pub completed: Option<u64>,
    pub process: i64,
    pub failed: bool,
    pub steps: Vec<Step>,
}

pub(super) struct History {
    pub entries: u64,
    pub torn: bool,
    /// The transactions, sorted by invocation index.
    pub transactions: Vec<Transaction>,
    pub lists: bool,
    /// Whether the model's values only increase.
    pub growing: bool,
    /// Whether the history has no invocations, so that each completion is a transaction.
    pub completions_only: bool,
    skipped: SkippedKeys,
    /// The text of each key and value that was assigned a number.
    names: HashMap<i64, String>,
}

impl History {
    /// Returns the reason why skipped operations leave a verdict unproven. `cited` holds the transactions that prove a
    /// violation.
    pub fn doubt(&self, cited: &[u64], is_valid: bool) -> Option<String> {
        let transactions = self
            .transactions
            .iter()
            .filter(|one| is_valid || cited.contains(&one.invoked));
        let steps = transactions.flat_map(|one| &one.steps);
        let name = |step: &Step| {
            self.names
                .get(&step.key)
                .cloned()
                .unwrap_or_else(|| step.key.to_string())
        };
        self.skipped.doubt(steps.map(name), is_valid)
    }

    pub fn at(&self, position: u64) -> Result<&Transaction, String> {
        let found = self
            .transactions
            .binary_search_by_key(&position, |transaction| transaction.invoked);
        match found {
            Ok(at) => Ok(&self.transactions[at]),
            Err(_) => Err(format!(
                "event {position} is not the invocation of a transaction"
            )),
        }
    }
}

impl Transaction {
    pub fn is_ok(&self) -> bool {
        self.completed.is_some()
    }

    pub fn wrote(&self, key: i64, value: i64) -> bool {
        let is =
            |step: &Step| step.key == key && matches!(step.did, Access::Write(v) if v == value);
        self.steps.iter().any(is)
    }
}

/// Reads a history. The inner error means that the entries don't form transactions.
pub(super) fn read(mut reader: Reader, lists: bool) -> Result<Result<History, String>, ReadError> {
    let mut history = History {
        entries: 0,
        torn: false,
        transactions: Vec::new(),
        lists,
        growing: false,
        completions_only: true,
        skipped: SkippedKeys::default(),
        names: HashMap::new(),
    };
    let mut names = Names::default();
    let mut open: HashMap<i64, usize> = HashMap::new();
    let mut skipped = SkippedOperations::new(&reader);
    while let Some(entry) = reader.next_entry()? {
        history.entries += 1;
        if let Err(reason) = history.take(&entry, &mut names, &mut open, &mut skipped) {
            return Ok(Err(format!("line {}: {reason}", entry.line)));
        }
    }
    history.skipped = skipped.finish(reader.symbols());
    history.names = names
        .0
        .into_iter()
        .map(|(name, number)| (number, name))
        .collect();
    history.torn = reader.torn().is_some();
    history.completions_only &= !history.transactions.is_empty();
    Ok(Ok(history))
}

impl History {
    fn take(
        &mut self,
        entry: &Entry<'_>,
        names: &mut Names,
        open: &mut HashMap<i64, usize>,
        skipped: &mut SkippedOperations,
    ) -> Result<(), String> {
        let Some(process) = entry.client() else {
            return Ok(());
        };
        let first = entry.value.parts().and_then(|mut parts| parts.next());
        let is_list = |token| matches!(token, Token::Open(Shape::Sequence, _));
        let has_steps =
            is_list(entry.value.token()) && first.is_some_and(|first| is_list(first.token()));
        let is_unsaid = entry.value.is_nil() && entry.function == Some(known::TXN);
        if !entry.key.is_nil() && !has_steps && !is_unsaid {
            // Single-key operations belong to another workload.
            skipped.add_entry(process, entry);
            return Ok(());
        }
        let field = (!entry.key.is_nil()).then_some(entry.key);
        let (object, payload) = object_and_steps(field, entry.value);
        let parts = || payload.parts().into_iter().flatten();
        let steps = match payload.token() {
            Token::Open(Shape::Sequence, _) => parts()
                .map(|step| step_of(object, step, entry, self.lists, names))
                .collect::<Option<Vec<Step>>>()
                .ok_or("a transaction has a step that is neither a read nor a write")?,
            Token::Nil if entry.kind != Kind::Ok => Vec::new(),
            _ => return Err("a client event is not a transaction".to_owned()),
        };
        if entry.kind == Kind::Invoke {
            if self.completions_only && !self.transactions.is_empty() {
                return Err("some completions have no invocation".to_owned());
            }
            self.completions_only = false;
            if open.insert(process, self.transactions.len()).is_some() {
                return Err("a process has two concurrent transactions".to_owned());
            }
            self.transactions.push(Transaction {
                invoked: entry.place,
                completed: None,
                process,
                failed: false,
                steps,
            });
            return Ok(());
        }
        if self.completions_only {
            self.transactions.push(Transaction {
                invoked: entry.place,
                completed: (entry.kind == Kind::Ok).then_some(entry.place),
                process,
                failed: entry.kind == Kind::Fail,
                steps,
            });
            return Ok(());
        }
        let at = open
            .remove(&process)
            .ok_or("a completion has no invocation")?;
        let transaction = &mut self.transactions[at];
        if entry.kind == Kind::Ok {
            transaction.completed = Some(entry.place);
        }
        // Some clients record the steps only on completion.
        if entry.kind == Kind::Ok || transaction.steps.is_empty() {
            transaction.steps = steps;
        }
        transaction.failed = entry.kind == Kind::Fail;
        Ok(())
    }
}

/// Assigns numbers to non-integer values, counting up from `i64::MIN`.
#[derive(Default)]
struct Names(HashMap<String, i64>);

impl Names {
    fn number(&mut self, value: Value<'_>, symbols: &Symbols) -> i64 {
        match value.int() {
            // The lowest 2^32 values of `i64` are reserved for the numbers assigned here. An integer in that range is
            // therefore assigned a number too, to avoid collisions.
            Some(number)
                if number
                    .checked_sub(i64::MIN)
                    .is_none_or(|nth| nth >> 32 != 0) =>
            {
                number
            }
            _ => {
                let next = i64::MIN + self.0.len() as i64;
                *self.0.entry(spelled(value, symbols)).or_insert(next)
            }
        }
    }
}

/// Returns a canonical string for a value, which ignores the order within sets and maps.
fn spelled(value: Value<'_>, symbols: &Symbols) -> String {
    let parts = || value.parts().into_iter().flatten();
    let spell = |part| spelled(part, symbols);
    match value.token() {
        Token::Open(Shape::Sequence, _) => format!("{:?}", parts().map(spell).collect::<Vec<_>>()),
        Token::Open(Shape::Set, _) => format!("{:?}", parts().map(spell).collect::<BTreeSet<_>>()),
        Token::Open(Shape::Map, _) => {
            let keys = parts().step_by(2).map(spell);
            let pairs: BTreeSet<_> = keys.zip(parts().skip(1).step_by(2).map(spell)).collect();
            format!("{pairs:?}")
        }
        _ => value.display(symbols).to_string(),
    }
}

fn step_of(
    object: Option<Value<'_>>,
    step: Value<'_>,
    entry: &Entry<'_>,
    lists: bool,
    names: &mut Names,
) -> Option<Step> {
    let mut number = |value: Value<'_>| names.number(value, entry.symbols);
    let mut parts = step.parts()?;
    let function = parts.next()?.name()?;
    let key = parts.next()?;
    let key = match object {
        None => number(key),
        // Include the object in the key, so that equal keys of different objects stay distinct.
        Some(object) => {
            let mut both = [object.tokens(), key.tokens()].concat();
            both.insert(0, Token::Open(Shape::Sequence, both.len() as u32));
            number(Value::over(&both))
        }
    };
    let value = parts.next().unwrap_or(Value::NIL);
    let did = if function == known::APPEND || function == known::W {
        Access::Write(number(value))
    } else if function != known::R {
        return None;
    } else if entry.kind != Kind::Ok {
        Access::Unknown
    } else if lists {
        Access::List(value.parts().into_iter().flatten().map(number).collect())
    } else if value.is_nil() {
        Access::Value(None)
    } else {
        Access::Value(Some(number(value)))
    };
    Some(Step { key, did })
}

pub(super) struct Reads<'a> {
    /// What the transaction read from other transactions. For a list, this excludes the transaction's own trailing
    /// appends. For a register, it is the value (if any) returned by the first read before any write.
    pub others: Option<&'a [i64]>,
    /// The index of the step that read `others`.
    pub at: usize,
    /// Whether a read contradicts the transaction's earlier reads or its own writes.
    pub contradicts: bool,
}

impl Transaction {
    pub fn reads(&self, key: i64) -> Reads<'_> {
        let mut reads = Reads {
            others: None,
            at: 0,
            contradicts: false,
        };
        let mut own: Vec<i64> = Vec::new();
        for (at, step) in self.steps.iter().enumerate() {
            if step.key != key {
                continue;
            }
            let (others, fits) = match &step.did {
                Access::Write(value) => {
                    own.push(*value);
                    continue;
                }
                Access::Unknown => continue,
                Access::List(list) => {
                    let others = &list[..list.len().saturating_sub(own.len())];
                    (Some(others), list.ends_with(&own))
                }
                Access::Value(value) => match own.last() {
                    Some(last) => (None, Some(last) == value.as_ref()),
                    None => (Some(value.as_slice()), true),
                },
            };
            if !fits {
                reads.contradicts = true;
                continue;
            }
            match (reads.others, others) {
                (None, Some(_)) => (reads.others, reads.at) = (others, at),
                (Some(before), Some(now)) => reads.contradicts |= before != now,
                (_, None) => {}
            }
        }
        reads
    }

    /// Returns the value that an acknowledged transaction read from other transactions and then overwrote.
    pub fn overwrites(&self, key: i64) -> Option<&[i64]> {
        let reads = self.reads(key);
        let mut later = self.steps[reads.at..].iter();
        let wrote = later.any(|step| step.key == key && matches!(step.did, Access::Write(_)));
        reads.others.filter(|_| wrote && self.is_ok())
    }

    /// Returns the transaction's writes to a key, in order.
    pub fn writes(&self, key: i64) -> impl DoubleEndedIterator<Item = i64> + '_ {
        let steps = self.steps.iter().filter(move |step| step.key == key);
        steps.filter_map(|step| match step.did {
            Access::Write(value) => Some(value),
            _ => None,
        })
    }

    /// Returns the distinct keys that the transaction uses.
    pub fn keys(&self) -> Vec<i64> {
        let mut keys: Vec<i64> = self.steps.iter().map(|step| step.key).collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// Returns whether any read of a key returned this value.
    pub fn read(&self, key: i64, value: i64) -> bool {
        let mut steps = self.steps.iter().filter(|step| step.key == key);
        steps.any(|step| match &step.did {
            Access::List(list) => list.contains(&value),
            Access::Value(read) => *read == Some(value),
            Access::Write(_) | Access::Unknown => false,
        })
    }
}
