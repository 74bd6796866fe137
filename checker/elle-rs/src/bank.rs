//! Checks bank histories. Transfers move money between accounts, so every read of all accounts must return the same
//! total.
//!
//! As in Jepsen's bank workload, a read returns `{account balance, …}` or a plain list of balances, and a transfer is
//! `{:from …, :to …, :amount …}`. If no total is given, it is taken from the first read, because no transfer changes
//! it, whether the transfer succeeds or fails. A history can contain several banks under different keys, each with
//! its own total.

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;

use crate::Finding;
use crate::certificate::Shows;
use crate::history::Kind;
use crate::history::stream::{Entry, ReadError, Reader, Shape, Token, Value, known, order};
use crate::levels::{Level, Ruled};
use crate::txn::{Counts, Decision, Outcome, Proof, TransactionsError, with_fields};

/// The number of findings of one kind after which only the first violation in each bank is reported.
const REPORTED_MAX: usize = 16;

/// Checks whether the reads of a bank history satisfy an isolation level. Levels weaker than repeatable read and
/// snapshot isolation permit any total.
pub fn check(reader: Reader, total: Option<i64>, level: Level) -> Result<Outcome, ReadError> {
    let result = order::check_in_order(reader, |reader| {
        check_with_evidence(reader, total, false, level).map(|result| result.outcome)
    });
    result.map_err(|error| {
        let (line, reason) = match error {
            TransactionsError::Read(error) => return error,
            TransactionsError::Step { line, reason } => (line, reason),
            TransactionsError::Malformed(error) => (0, error.to_string()),
        };
        ReadError::Form {
            path: PathBuf::from("history"),
            line,
            reason,
        }
    })
}

pub(crate) struct CheckResult {
    pub outcome: Outcome,
    pub entries: u64,
    /// The expected sum of all balances, if it was given or is needed to certify a valid verdict.
    pub total: Option<i64>,
    /// The total of each bank by key, if the history has several banks.
    pub totals: BTreeMap<String, i64>,
    /// The reads that demonstrate the first finding.
    pub shows: Option<Shows>,
    /// Whether transfers were attempted, but none was acknowledged and no balance changed.
    pub is_unchanged: bool,
    /// Notes on an inferred total and on omitted findings.
    pub notes: Vec<String>,
}

/// Like [`check`], but also returns the evidence for the verdict. If `allow_negative` is set, accounts may be
/// overdrawn.
pub(crate) fn check_with_evidence(
    mut reader: Reader,
    total: Option<i64>,
    allow_negative: bool,
    level: Level,
) -> Result<CheckResult, TransactionsError> {
    let mut entries = 0;
    let mut bank = Bank {
        total,
        branches: BTreeMap::new(),
        allow_negative,
        findings: Vec::new(),
        tallies: BTreeMap::new(),
        counts: Counts::default(),
        open: HashMap::new(),
        has_transfers: false,
        has_changed: false,
    };
    while let Some(entry) = reader.next_entry()? {
        entries += 1;
        let line = entry.line;
        if let Err(reason) = bank.take(&entry) {
            return Err(with_fields(
                TransactionsError::Step { line, reason },
                &reader,
            ));
        }
    }
    bank.findings
        .retain(|finding| level.forbids(&finding.anomaly));
    let shows = bank.findings.first().map(|finding| Shows {
        key: None,
        ops: finding.ops.clone(),
        values: Vec::new(),
    });
    let decision = if !bank.findings.is_empty() {
        Decision::Violated {
            findings: bank.findings,
        }
    } else if let Some(torn) = reader.torn() {
        Decision::Undecided {
            reason: torn.to_string(),
        }
    } else if bank.counts.reads == 0 {
        Decision::Undecided {
            reason: "no read of the accounts succeeded".to_owned(),
        }
    } else if bank.counts.keys == 0 && total.is_none() {
        Decision::Undecided {
            reason: "no read returned any accounts".to_owned(),
        }
    } else {
        Decision::Valid
    };
    let ruled = match &decision {
        Decision::Violated { findings } => {
            let anomalies = findings.iter().map(|finding| finding.anomaly.as_str());
            // Correct totals don't prove that any isolation level holds, so no level is listed in `may_hold`.
            Ruled::among(anomalies, |_| false)
        }
        _ => Ruled::default(),
    };
    let is_valid = decision == Decision::Valid;
    let is_inferred = total.is_none() && !bank.branches.is_empty();
    let note = is_inferred.then(|| {
        let of_each = bank
            .branches
            .values()
            .map(|branch| branch.total.to_string());
        let of_each: Vec<String> = of_each.take(REPORTED_MAX).collect();
        format!(
            "the total ({}) was taken from the first read; specify the total to detect money lost before that read",
            of_each.join(" and ")
        )
    });
    let omissions = bank
        .tallies
        .iter()
        .filter(|(violation, tally)| tally.is_capped && level.forbids(violation.anomaly()))
        .map(|(violation, tally)| {
            format!(
                "{} reads have {}, of which {} are listed",
                tally.reads,
                violation.description(),
                tally.findings
            )
        });
    let notes = note.into_iter().chain(omissions).collect();
    let mut totals: BTreeMap<String, i64> = BTreeMap::new();
    if is_valid && total.is_none() {
        let branches = bank.branches.iter();
        totals.extend(branches.map(|(key, branch)| (key.clone(), branch.total)));
    }
    let only = match totals.len() {
        1 => totals.remove("nil"),
        _ => None,
    };
    let outcome = Outcome {
        level,
        decision,
        counts: bank.counts,
        ruled,
        proof: Proof::None,
    };
    Ok(CheckResult {
        outcome,
        entries,
        total: total.or(only),
        totals,
        shows,
        is_unchanged: bank.has_transfers && !bank.has_changed,
        notes,
    })
}

/// The ways in which a read can be wrong.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Violation {
    MissingBalance,
    WrongTotal,
    NegativeBalance,
}

impl Violation {
    fn anomaly(self) -> &'static str {
        match self {
            Violation::MissingBalance | Violation::WrongTotal => "wrong-total",
            Violation::NegativeBalance => "negative-balance",
        }
    }

    fn description(self) -> &'static str {
        match self {
            Violation::MissingBalance => "a missing balance",
            Violation::WrongTotal => "a wrong total",
            Violation::NegativeBalance => "a negative balance",
        }
    }
}

/// The occurrences of one kind of violation.
#[derive(Default)]
struct Tally {
    reads: u64,
    findings: usize,
    /// Whether a finding was omitted because of [`REPORTED_MAX`].
    is_capped: bool,
    /// The descriptions of each bank's findings, so that each is reported once.
    reported: HashMap<String, Vec<String>>,
}

/// One of the banks in a history.
struct Branch {
    total: i64,
    /// The read that the total was taken from, if any.
    first: Option<u64>,
    /// The balances in the first read.
    balances: Vec<Option<i64>>,
}

struct Bank {
    /// The expected total of every bank, if it was given.
    total: Option<i64>,
    /// The banks, indexed by the EDN form of their keys. The key is `nil` if the history has no keys.
    branches: BTreeMap<String, Branch>,
    allow_negative: bool,
    findings: Vec<Finding>,
    tallies: BTreeMap<Violation, Tally>,
    counts: Counts,
    /// The index of the invocation of each process's open operation.
    open: HashMap<i64, u64>,
    has_transfers: bool,
    /// Whether a transfer was acknowledged, or two reads of a bank differ.
    has_changed: bool,
}

impl Bank {
    fn take(&mut self, entry: &Entry<'_>) -> Result<(), String> {
        let Some(process) = entry.client() else {
            return Ok(());
        };
        let [key, value] = branch(entry);
        let entry = &Entry {
            key,
            value,
            ..*entry
        };
        self.has_transfers = self.has_transfers || is_transfer(entry);
        match entry.kind {
            Kind::Invoke => {
                self.open.insert(process, entry.place);
                return Ok(());
            }
            Kind::Ok => self.counts.committed += 1,
            Kind::Fail => self.counts.aborted += 1,
            Kind::Info => self.counts.indeterminate += 1,
        }
        let invoked = self.open.remove(&process).unwrap_or(entry.place);
        if entry.kind != Kind::Ok {
            return Ok(());
        }
        if is_transfer(entry) {
            self.counts.appends += 1;
            self.has_changed = true;
            return Ok(());
        }
        let balances = balances(entry)?;
        self.read(entry, invoked, &balances);
        Ok(())
    }

    fn read(&mut self, entry: &Entry<'_>, invoked: u64, balances: &[Option<i64>]) {
        self.counts.reads += 1;
        self.counts.keys = self.counts.keys.max(balances.len() as u64);
        self.check_total(entry, invoked, balances);
        let overdrawn = balances.iter().flatten().find(|&&balance| balance < 0);
        if let Some(balance) = overdrawn.filter(|_| !self.allow_negative) {
            let why = format!("has a balance of {balance}, but accounts may not be overdrawn");
            self.add(Violation::NegativeBalance, &[invoked], entry, &why);
        }
    }

    fn check_total(&mut self, entry: &Entry<'_>, invoked: u64, balances: &[Option<i64>]) {
        let sum: Option<i128> = balances.iter().map(|b| b.map(i128::from)).sum();
        let Some(sum) = sum else {
            self.add(
                Violation::MissingBalance,
                &[invoked],
                entry,
                "is missing a balance",
            );
            return;
        };
        let sum = i64::try_from(sum).unwrap_or(i64::MAX);
        let name = entry.key.display(entry.symbols).to_string();
        let given = self.total;
        let branch = self.branches.entry(name).or_insert_with(|| Branch {
            total: given.unwrap_or(sum),
            first: given.is_none().then_some(invoked),
            balances: balances.to_vec(),
        });
        self.has_changed = self.has_changed || branch.balances != balances;
        let (total, first) = (branch.total, branch.first);
        if sum != total {
            let should = match first {
                Some(_) => format!("but the first read has a total of {total}"),
                None => format!("but the expected total is {total}"),
            };
            let ops: Vec<u64> = first.into_iter().chain([invoked]).collect();
            self.add(
                Violation::WrongTotal,
                &ops,
                entry,
                &format!("has a total of {sum}, {should}"),
            );
        }
    }

    fn add(&mut self, violation: Violation, ops: &[u64], entry: &Entry<'_>, why: &str) {
        let tally = self.tallies.entry(violation).or_default();
        tally.reads += 1;
        let bank = entry.key.display(entry.symbols).to_string();
        let reported = tally.reported.entry(bank).or_default();
        if reported.iter().any(|other| other == why) {
            return;
        }
        if tally.findings >= REPORTED_MAX && !reported.is_empty() {
            tally.is_capped = true;
            return;
        }
        reported.push(why.to_owned());
        tally.findings += 1;
        let shown = entry.value.display(entry.symbols);
        let process = Value::over(&[entry.process])
            .display(entry.symbols)
            .to_string();
        self.findings.push(Finding {
            anomaly: violation.anomaly().to_owned(),
            key: None,
            ops: ops.to_vec(),
            explanation: format!("the read of {shown} by process {process} {why}"),
        });
    }
}

/// Returns the key of the bank that an entry refers to, and the entry's value for that bank. Without a `:key` field,
/// the value may have the form `[key {account balance}]`.
fn branch<'a>(entry: &Entry<'a>) -> [Value<'a>; 2] {
    let is_compound = |value: Value<'_>| value.parts().is_some();
    match entry.value.pair() {
        Some([key, payload]) if entry.key.is_nil() && is_compound(payload) && !is_compound(key) => {
            [key, payload]
        }
        _ => [entry.key, entry.value],
    }
}

/// Returns whether an operation is a transfer, based on its name or the shape of its value.
fn is_transfer(entry: &Entry<'_>) -> bool {
    if entry.function == Some(known::TRANSFER) {
        return true;
    }
    let is_map = matches!(entry.value.token(), Token::Open(Shape::Map, _));
    let keys = || entry.value.parts().into_iter().flatten().step_by(2);
    let has = |name: &str| {
        let named = |key: Value<'_>| key.name().map(|key| entry.symbols.spelling(key));
        keys().any(|key| named(key) == Some(name))
    };
    is_map && ["from", "to", "amount"].into_iter().all(has)
}

/// Returns the balance that a read observed for each account, or `None` for an account without a balance.
fn balances(entry: &Entry<'_>) -> Result<Vec<Option<i64>>, String> {
    let (skipped, each) = match entry.value.token() {
        Token::Open(Shape::Map, _) => (1, 2),
        Token::Open(Shape::Sequence, _) => (0, 1),
        _ => {
            let function = entry.function.map_or("", |f| entry.symbols.spelling(f));
            return Err(format!(
                "the result of this {function:?} is {}, but it must be account balances such as {{0 10, 1 25}}",
                entry.value.display(entry.symbols)
            ));
        }
    };
    let parts = entry.value.parts().into_iter().flatten();
    let balance = |balance: Value<'_>| match balance.token() {
        Token::Nil => Ok(None),
        Token::Int(balance) => Ok(Some(balance)),
        Token::Text(_) => Err(format!(
            "the balance {} is a string; record it as a number, or pass --compare-as-text",
            balance.display(entry.symbols)
        )),
        _ => Err(format!(
            "the balance {} is not an integer; record amounts in the smallest unit, such as cents",
            balance.display(entry.symbols)
        )),
    };
    parts.skip(skipped).step_by(each).map(balance).collect()
}
