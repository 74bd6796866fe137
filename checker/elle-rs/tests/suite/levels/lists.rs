//! List histories of simulated stores, both intact and randomly corrupted.

use std::collections::BTreeMap;

use elle_rs::certificate::Shows;
use elle_rs::history::Kind;
use elle_rs::levels::Level;
use elle_rs::transactions::Model;
use elle_rs::verify::verify;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::certificates::verified;
use crate::common::rounds::rounds;
use crate::common::transactions::{
    self, Model as Objects, Shape, Store, Transaction, reader, simulate,
};

pub fn generate(rng: &mut ChaCha8Rng, store: Store, transactions: usize) -> Vec<Transaction> {
    let shape = Shape {
        transactions,
        clients: 4,
        keys: 3,
        pending: 10,
        fails: 10,
    };
    simulate(rng, store, &shape)
}

pub fn edn(all: &[Transaction]) -> String {
    transactions::edn(all, Objects::List)
}

/// Corrupts the reads, the step order or the outcome of one transaction.
pub fn damage(rng: &mut ChaCha8Rng, transactions: &mut [Transaction]) {
    let at = rng.random_range(0..transactions.len());
    let foreign = rng.random_range(0..60);
    if rng.random_bool(0.2) {
        transactions[at].kind = Kind::Fail;
        return;
    }
    let steps = &mut transactions[at].steps;
    if rng.random_bool(0.2) {
        let (a, b) = (
            rng.random_range(0..steps.len()),
            rng.random_range(0..steps.len()),
        );
        steps.swap(a, b);
        return;
    }
    let mut reads: Vec<&mut Vec<u64>> = steps
        .iter_mut()
        .filter(|step| step.write.is_none())
        .map(|step| &mut step.read)
        .collect();
    if reads.is_empty() {
        return;
    }
    let read = rng.random_range(0..reads.len());
    let list = &mut reads[read];
    let len = list.len();
    match rng.random_range(0..5) {
        0 if len > 0 => drop(list.remove(rng.random_range(0..len))),
        1 if len > 0 => list.truncate(rng.random_range(0..len)),
        2 if len > 1 => list.swap(rng.random_range(0..len), rng.random_range(0..len)),
        3 if len > 0 => {
            let again = list[rng.random_range(0..len)];
            list.push(again);
        }
        _ => list.insert(rng.random_range(0..=len), foreign),
    }
}

#[test]
fn verdicts_on_random_lists_are_certified() {
    let mut rng = ChaCha8Rng::seed_from_u64(11);
    let mut certified: BTreeMap<String, u32> = BTreeMap::new();
    let mut without = 0;
    // There are few rounds by default, because each history is checked at 13 levels.
    let slow = std::env::var_os("KEYQUAKE_SLOW").is_some();
    for round in 0..if slow { 20_000 } else { 1_000 } {
        let stores = [
            Store::Strict,
            Store::Serial,
            Store::Snapshot,
            Store::Careless,
        ];
        let store = *stores.choose(&mut rng).unwrap();
        let count = rng.random_range(2..20);
        let mut transactions = generate(&mut rng, store, count);
        for _ in 0..round % 4 {
            damage(&mut rng, &mut transactions);
        }
        let text = edn(&transactions);
        for level in Level::all() {
            match verified(&text, Model::ListAppend, level) {
                Some(certificate) => {
                    let is_cycle = certificate.cycle.is_some();
                    let anomaly = certificate.anomaly.filter(|_| !is_cycle);
                    let what = anomaly.unwrap_or(format!("{} {is_cycle}", certificate.verdict));
                    *certified.entry(what).or_default() += 1;
                }
                None => without += 1,
            }
        }
    }
    println!("{certified:#?}, {without} without");
    for anomaly in [
        "internal",
        "thin-air",
        "G1a",
        "G1b",
        "dirty-update",
        "lost-update",
        "duplicate-elements",
        "incompatible-order",
        "lost-append",
        "future-read",
    ] {
        // These anomalies may not occur in any certificate, because a cycle or a more severe anomaly in the same
        // history is certified instead.
        let seldom = ["dirty-update", "lost-update", "future-read", "lost-append"];
        let seen = certified.get(anomaly).copied().unwrap_or(0);
        assert!(seen > 0 || seldom.contains(&anomaly), "{anomaly}");
    }
}

/// The verifier rejects every claim of an anomaly in a valid history.
#[test]
fn rejects_claims_against_valid_histories() {
    const NAMES: [&str; 11] = [
        "internal",
        "thin-air",
        "G1a",
        "G1b",
        "dirty-update",
        "lost-update",
        "duplicate-elements",
        "incompatible-order",
        "lost-append",
        "future-read",
        "long-fork",
    ];
    let mut rng = ChaCha8Rng::seed_from_u64(12);
    let mut tried = 0;
    for _ in 0..300 {
        let text = edn(&generate(&mut rng, Store::Strict, 12));
        let level = Level::StrictSerializable;
        let Some(valid) = verified(&text, Model::ListAppend, level) else {
            continue;
        };
        let invoked = text
            .lines()
            .zip(0..)
            .filter(|(line, _)| line.contains(":invoke"));
        let positions: Vec<u64> = invoked.map(|(_, position)| position).collect();
        let mut claim = valid.clone();
        "violated".clone_into(&mut claim.verdict);
        claim.order = None;
        for _ in 0..300 {
            let ops = (0..rng.random_range(1..3))
                .map(|_| *positions.choose(&mut rng).unwrap())
                .collect();
            let values = (0..rng.random_range(0..3)).map(|_| rng.random_range(0..30));
            claim.shows = Some(Shows {
                key: Some(0),
                ops,
                values: values.collect(),
            });
            if let Some(shows) = &mut claim.shows {
                shows.key = Some(rng.random_range(0..3));
            }
            claim.anomaly = NAMES.choose(&mut rng).map(|&name| name.to_owned());
            tried += 1;
            let result = verify(&claim, reader(&text));
            assert!(result.is_err(), "{}\n{text}{result:?}", claim.text());
        }
    }
    assert!(tried > 50_000, "{tried}");
}

/// If a history violates a level, the verifier rejects every fabricated order for it at that level.
#[test]
fn rejects_orders_for_violated_histories() {
    let mut rng = ChaCha8Rng::seed_from_u64(13);
    let mut tried = 0;
    for _ in 0..rounds(600) {
        let count = rng.random_range(2..6);
        let mut transactions = generate(&mut rng, Store::Careless, count);
        damage(&mut rng, &mut transactions);
        let text = edn(&transactions);
        let invoked = text
            .lines()
            .zip(0u64..)
            .filter(|(line, _)| line.contains(":invoke"));
        let positions: Vec<u64> = invoked.map(|(_, position)| position).collect();
        for level in [
            Level::ReadUncommitted,
            Level::StrongReadCommitted,
            Level::Serializable,
        ] {
            let Some(mut claim) = verified(&text, Model::ListAppend, level) else {
                continue;
            };
            if claim.verdict == "valid" {
                continue;
            }
            "valid".clone_into(&mut claim.verdict);
            (claim.cycle, claim.shows, claim.anomaly) = (None, None, None);
            for _ in 0..40 {
                let mut order = positions.clone();
                for at in (1..order.len()).rev() {
                    order.swap(at, rng.random_range(0..=at));
                }
                // Truncate the order so that it can omit failed and indeterminate transactions.
                order.truncate(rng.random_range(1..=order.len()));
                claim.order = Some(order);
                tried += 1;
                assert!(
                    verify(&claim, reader(&text)).is_err(),
                    "{}\n{text}",
                    claim.text()
                );
            }
        }
    }
    assert!(tried > rounds(600) * 20 / 3, "{tried}");
}

#[test]
fn lost_append_is_found_in_either_of_two_contradicting_reads() {
    for [first, second] in [[1, 3], [3, 1]] {
        let read = |value| ("[:r 0 nil]", format!("[:r 0 [{value}]]"));
        let write = |steps: &'static str| (steps, steps.to_owned());
        let transactions = [
            write("[:append 0 1]"),
            write("[:append 0 2] [:append 0 3]"),
            read(first),
            read(second),
        ];
        let text = transactions
            .map(|(invoked, completed)| {
                format!(
                    "{{:type :invoke, :process 0, :f :txn, :value [{invoked}]}}\n\
                     {{:type :ok, :process 0, :f :txn, :value [{completed}]}}\n"
                )
            })
            .concat();
        let mut claim = verified(&text, Model::ListAppend, Level::ReadUncommitted).unwrap();
        assert_eq!(claim.anomaly.as_deref(), Some("lost-append"));
        "valid".clone_into(&mut claim.verdict);
        (claim.shows, claim.anomaly, claim.order) = (None, None, Some(vec![0, 2, 4, 6]));
        assert!(verify(&claim, reader(&text)).is_err());
    }
}
