//! Injects specific anomalies into long histories of a strict serializable store, and checks that each is found and
//! named correctly. Also checks that arbitrary events cause no panic.

use elle_rs::history::Kind;
use elle_rs::list_append::{Decision, Level, check};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::common::events;
use crate::common::rounds::rounds;
use crate::common::transactions::{Model, Shape, Store, Transaction, edn, reader, simulate};

const ROUNDS: u64 = 20;

fn long(seed: u64, store: Store) -> (ChaCha8Rng, Vec<Transaction>) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let shape = Shape {
        transactions: 1_000,
        clients: 16,
        keys: 12,
        pending: 5,
        fails: 5,
    };
    let transactions = simulate(&mut rng, store, &shape);
    (rng, transactions)
}

fn anomalies(transactions: &[Transaction], level: Level) -> Vec<String> {
    let events = events::read(reader(&edn(transactions, Model::List)));
    match check(&events, level).unwrap().decision {
        Decision::Valid => Vec::new(),
        Decision::Violated { findings } => findings.into_iter().map(|f| f.anomaly).collect(),
        Decision::Undecided { reason } => panic!("{reason}"),
    }
}

/// Corrupts generated histories with `breaks`, and asserts that the checker finds one of the `wanted` anomalies in
/// each.
fn broken(wanted: &[&str], breaks: impl Fn(&mut ChaCha8Rng, &mut Vec<Transaction>) -> bool) {
    let mut broken = 0;
    for seed in 0..ROUNDS {
        let (mut rng, mut transactions) = long(seed, Store::Strict);
        if breaks(&mut rng, &mut transactions) {
            broken += 1;
            let found = anomalies(&transactions, Level::StrictSerializable);
            assert!(
                found.iter().any(|a| wanted.contains(&a.as_str())),
                "seed {seed}: found {found:?}, not {wanted:?}"
            );
        }
    }
    assert!(
        broken > ROUNDS / 2,
        "only {broken} histories could be corrupted this way"
    );
}

/// Returns (transaction, step) for each read of at least `at_least` elements. Only acknowledged read-only transactions
/// that read the key exactly once are considered.
fn reads(transactions: &[Transaction], at_least: usize) -> Vec<(usize, usize)> {
    let mut reads = Vec::new();
    for (at, transaction) in transactions.iter().enumerate() {
        let steps = &transaction.steps;
        if !transaction.is_ok() || steps.iter().any(|step| step.write.is_some()) {
            continue;
        }
        for (index, step) in steps.iter().enumerate() {
            let of_key = steps.iter().filter(|other| other.key == step.key);
            if step.read.len() >= at_least && of_key.count() == 1 {
                reads.push((at, index));
            }
        }
    }
    reads
}

fn change(
    at_least: usize,
    change: impl Fn(&mut ChaCha8Rng, &mut Vec<u64>),
) -> impl Fn(&mut ChaCha8Rng, &mut Vec<Transaction>) -> bool {
    move |rng, transactions| {
        let Some(&(at, index)) = reads(transactions, at_least).choose(rng) else {
            return false;
        };
        change(rng, &mut transactions[at].steps[index].read);
        true
    }
}

#[test]
fn intact_histories_are_valid_at_every_level() {
    for seed in 0..ROUNDS {
        let transactions = long(seed, Store::Strict).1;
        for level in [
            Level::StrictSerializable,
            Level::Serializable,
            Level::StrongSnapshotIsolation,
            Level::ReadCommitted,
        ] {
            assert_eq!(
                anomalies(&transactions, level),
                Vec::<String>::new(),
                "seed {seed} at {level}"
            );
        }
    }
}

#[test]
fn levels_distinguish_stores() {
    for seed in 0..ROUNDS {
        let serial = long(seed, Store::Serial).1;
        assert_eq!(
            anomalies(&serial, Level::Serializable),
            Vec::<String>::new()
        );
        assert!(
            anomalies(&serial, Level::StrictSerializable)
                .iter()
                .all(|a| a.ends_with("-realtime"))
        );
        let snapshots = long(seed, Store::Snapshot).1;
        assert_eq!(
            anomalies(&snapshots, Level::StrongSnapshotIsolation),
            Vec::<String>::new()
        );
        assert_eq!(anomalies(&snapshots, Level::Serializable), ["G2-item"]);
        let careless = anomalies(&long(seed, Store::Careless).1, Level::SnapshotIsolation);
        assert!(!careless.is_empty(), "seed {seed}");
    }
}

#[test]
fn detects_duplicate_append() {
    broken(
        &["duplicate-elements"],
        change(2, |_, list| list.push(list[0])),
    );
}

#[test]
fn detects_reordered_elements() {
    broken(
        &["incompatible-order"],
        change(4, |_, list| list.swap(0, 2)),
    );
}

#[test]
fn detects_element_lost_from_the_middle() {
    broken(
        &["incompatible-order"],
        change(4, |_, list| {
            list.remove(1);
        }),
    );
}

/// The read misses the second half of the list, whose appends completed long before.
#[test]
fn detects_stale_list() {
    broken(
        &[
            "G-single-realtime",
            "G-single",
            "G1b",
            "G2-item",
            "G2-item-realtime",
        ],
        change(40, |_, list| list.truncate(list.len() / 2)),
    );
}

#[test]
fn detects_thin_air_element() {
    broken(
        &["thin-air", "incompatible-order"],
        change(0, |_, list| list.push(1_000_000)),
    );
}

#[test]
fn detects_element_of_failed_transaction() {
    broken(&["G1a"], |_, transactions| {
        let reads = reads(transactions, 1).into_iter();
        let lists = reads.map(|(at, index)| &transactions[at].steps[index].read);
        let Some(seen) = lists.max_by_key(|list| list.len()).map(|list| list[0]) else {
            return false;
        };
        let appends = |t: &&mut Transaction| t.steps.iter().any(|s| s.write == Some(seen));
        let Some(writer) = transactions.iter_mut().find(appends) else {
            return false;
        };
        writer.finish = writer.finish.min(writer.start + 1);
        writer.kind = Kind::Fail;
        true
    });
}

#[test]
fn arbitrary_events_never_panic_and_are_deterministic() {
    let mut rng = ChaCha8Rng::seed_from_u64(8);
    for _ in 0..rounds(4_000) {
        let shape = Shape {
            transactions: 8,
            clients: 4,
            keys: 2,
            pending: 20,
            fails: 20,
        };
        let mut transactions = simulate(&mut rng, Store::Careless, &shape);
        for step in transactions.iter_mut().flat_map(|t| &mut t.steps) {
            match &mut step.write {
                None if rng.random_bool(0.2) => step.read.push(rng.random_range(0..12)),
                Some(value) if rng.random_bool(0.05) => *value = rng.random_range(0..12),
                _ => {}
            }
        }
        let mut events = events::read(reader(&edn(&transactions, Model::List)));
        if rng.random_bool(0.2) {
            events.remove(rng.random_range(0..events.len()));
        }
        for level in [
            Level::StrictSerializable,
            Level::SnapshotIsolation,
            Level::ReadUncommitted,
        ] {
            assert_eq!(check(&events, level), check(&events, level));
        }
    }
}
