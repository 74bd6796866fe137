//! Compares the verdicts on small random histories with the definition of each level, and verifies every certificate.

use elle_rs::history::Kind;
use elle_rs::levels::Level;
use elle_rs::transactions::{Model as Checked, Options, Report, check_with};
use elle_rs::txn::Decision;
use elle_rs::verify::verify;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::definition::{Definition, Edges};
use super::draw::{Order, Small, Writes, draw};
use super::orders::Orders;
use crate::common::rounds::rounds;
use crate::common::transactions::{Model, Transaction, edn, reader};

pub fn order(level: Level) -> Order {
    match level {
        Level::StrongSessionReadUncommitted
        | Level::StrongSessionReadCommitted
        | Level::StrongSessionSnapshotIsolation
        | Level::StrongSessionSerializable => Order::Process,
        Level::StrongReadUncommitted
        | Level::StrongReadCommitted
        | Level::StrongSnapshotIsolation
        | Level::StrictSerializable => Order::RealTime,
        _ => Order::None,
    }
}

pub fn edges(level: Level) -> Option<Edges> {
    match level {
        Level::ReadUncommitted
        | Level::StrongSessionReadUncommitted
        | Level::StrongReadUncommitted => Some(Edges::Ww),
        Level::ReadCommitted | Level::StrongSessionReadCommitted | Level::StrongReadCommitted => {
            Some(Edges::WwWr)
        }
        Level::RepeatableRead => Some(Edges::All),
        _ => None,
    }
}

fn truth(all: &[Transaction], model: Model, level: Level) -> bool {
    let order = order(level);
    if let Some(edges) = edges(level) {
        let definition = Definition {
            all,
            model,
            edges,
            order,
        };
        return definition.holds();
    }
    let grows = false;
    let orders = Orders {
        all,
        model,
        order,
        grows,
    };
    orders.satisfy(level)
}

/// Returns whether the history has reads that are legal under read uncommitted but imply no version order. These are
/// reads of failed writes, two lists where neither is a prefix of the other, and reordered appends.
fn is_dirty(all: &[Transaction]) -> bool {
    let reads = || {
        let ok = all.iter().filter(|transaction| transaction.is_ok());
        ok.flat_map(|transaction| &transaction.steps)
            .filter(|step| step.write.is_none())
    };
    let failed = |key: usize, value: u64| {
        let mut failed = all.iter().filter(|t| t.kind == Kind::Fail);
        failed.any(|t| t.writes(key).any(|w| w == value))
    };
    let of_failed = reads().any(|step| step.read.iter().any(|&value| failed(step.key, value)));
    let apart = reads().any(|a| {
        let mut same_key = reads().filter(|b| a.key == b.key);
        same_key.any(|b| !a.read.starts_with(&b.read) && !b.read.starts_with(&a.read))
    });
    let turned = all.iter().any(|t| {
        reads().any(|step| {
            let index = |value| step.read.iter().position(|&seen| seen == value);
            let indexes: Vec<usize> = t.writes(step.key).filter_map(index).collect();
            !indexes.is_sorted()
        })
    });
    of_failed || apart || turned
}

fn compare(model: Model, small: Small, level: Level, seed: u64, rounds: u32) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let checked = match model {
        Model::List => Checked::ListAppend,
        Model::Register => Checked::RwRegister,
    };
    let (mut valid, mut done) = (0, 0);
    while done < rounds {
        let all = draw(&mut rng, small);
        if edges(level) == Some(Edges::Ww) && is_dirty(&all) {
            continue;
        }
        let expected = truth(&all, model, level);
        // Most histories are valid at weak levels, so keep only a quarter of the valid histories.
        if expected && edges(level).is_some() && rng.random_range(0..4) > 0 {
            continue;
        }
        done += 1;
        valid += u32::from(expected);
        let text = edn(&all, model);
        let report = check_with(reader(&text), &Options::new(checked, level)).unwrap();
        let is_valid = match &report.outcome.decision {
            Decision::Valid => true,
            Decision::Violated { findings } => {
                let mut findings = findings.iter();
                assert!(findings.all(|f| !f.ops.is_empty() && !f.explanation.is_empty()));
                false
            }
            Decision::Undecided { reason } => panic!("{reason}\n{text}"),
        };
        assert_eq!(
            is_valid, expected,
            "{checked} at {level}, round {done}: {:#?}\n{text}",
            report.outcome.decision
        );
        certified(&report, &text);
    }
    let what = format!("{checked} by definition, {level}");
    counted(&what, valid, rounds);
}

/// Verifies the certificate, if there is one.
pub fn certified(report: &Report, text: &str) {
    if let Some(certificate) = &report.certificate
        && let Err(error) = verify(certificate, reader(text))
    {
        panic!("{error}\n{}\n{text}", certificate.text());
    }
}

/// Prints the number of valid histories, and asserts that valid and violated histories each make up more than 5%.
pub fn counted(what: &str, valid: u32, rounds: u32) {
    println!("{what}: {valid} of {rounds} valid");
    let fewest = rounds / 20;
    assert!(
        valid > fewest && valid < rounds - fewest,
        "{what}: {valid} of {rounds}"
    );
}

#[test]
fn lists_at_every_level() {
    for (seed, level) in (100..).zip(Level::all()) {
        let small = Small::new(Writes::Any);
        compare(Model::List, small, level, seed, rounds(1_500));
    }
}

#[test]
fn registers_at_every_level() {
    for (seed, level) in (200..).zip(Level::all()) {
        let small = Small::new(Writes::Any);
        compare(Model::Register, small, level, seed, rounds(1_500));
    }
}

/// Returns the parameters for small histories in which transactions read their own writes.
fn again() -> Small {
    Small {
        reads_again: true,
        ..Small::new(Writes::Any)
    }
}

/// Checks transactions whose reads contradict their own earlier steps, at the levels that allow this.
#[test]
fn keys_read_again() {
    let permits = |level: &Level| !level.forbids("internal");
    for (seed, level) in (600..).zip(Level::all().filter(permits)) {
        for model in [Model::List, Model::Register] {
            compare(model, again(), level, seed, rounds(400));
        }
    }
}

/// Checks the levels that forbid a read from contradicting its own transaction, using more transactions, clients and
/// keys.
#[test]
fn own_writes_read() {
    for (seed, level, transactions, lists, registers) in [
        (620, Level::StrictSerializable, 6, 8_000, 6_000),
        (621, Level::Serializable, 6, 8_000, 6_000),
        (622, Level::SnapshotIsolation, 4, 4_000, 2_000),
    ] {
        let small = Small {
            transactions,
            clients: 5,
            keys: 3,
            ..again()
        };
        compare(Model::List, small, level, seed, rounds(lists));
        compare(Model::Register, small, level, seed, rounds(registers));
    }
}

/// Checks rare histories that the random tests generate only after many rounds.
#[test]
fn rare_reads_of_own_appends_are_certified_violations() {
    let shorter_second_read = "
        {:type :invoke, :process 0, :f :txn, :value [[:append 0 1]]}
        {:type :ok, :process 0, :f :txn, :value [[:append 0 1]]}
        {:type :invoke, :process 0, :f :txn, :value [[:r 0 nil][:r 0 nil][:append 0 4]]}
        {:type :ok, :process 0, :f :txn, :value [[:r 0 [1 4]][:r 0 [1]][:append 0 4]]}
    ";
    let duplicate_of_own_append = "
        {:type :invoke, :process 2, :f :txn, :value [[:r 2 nil]]}
        {:type :invoke, :process 3, :f :txn, :value [[:append 2 1][:r 2 nil]]}
        {:type :ok, :process 3, :f :txn, :value [[:append 2 1][:r 2 [1 1]]]}
        {:type :ok, :process 2, :f :txn, :value [[:r 2 [23]]]}
    ";
    let duplicate_in_repeated_read = "
        {:type :invoke, :process 0, :f :txn, :value [[:r 0 nil][:append 0 3][:r 0 nil]]}
        {:type :ok, :process 0, :f :txn, :value [[:r 0 [3]][:append 0 3][:r 0 [3 3]]]}
    ";
    let longer_list = "
        {:type :invoke, :process 1, :f :txn, :value [[:append 0 1][:append 0 2]]}
        {:type :ok, :process 1, :f :txn, :value [[:append 0 1][:append 0 2]]}
        {:type :invoke, :process 1, :f :txn, :value [[:r 0 nil]]}
        {:type :ok, :process 1, :f :txn, :value [[:r 0 [1 2]]]}
    ";
    let duplicate_in_conflicting_read = [longer_list, duplicate_in_repeated_read].concat();
    for (text, level) in [
        (duplicate_in_repeated_read, Level::ReadUncommitted),
        (&duplicate_in_conflicting_read, Level::ReadUncommitted),
        (shorter_second_read, Level::ReadCommitted),
        (duplicate_of_own_append, Level::RepeatableRead),
    ] {
        let report = check_with(reader(text), &Options::new(Checked::ListAppend, level)).unwrap();
        let decision = &report.outcome.decision;
        assert!(matches!(decision, Decision::Violated { .. }), "{text}");
        certified(&report, text);
    }
}
