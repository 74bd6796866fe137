//! Compares the `rmw`, `long-fork` and `monotonic` models with an exhaustive search. It covers the levels that are
//! defined by a single total order, either of transactions or of starts and commits.

use elle_rs::levels::Level;
use elle_rs::transactions::{Model as Checked, Options, check_with};
use elle_rs::txn::Decision;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::draw::{Small, Writes, draw};
use super::orders::Orders;
use super::random::{certified, counted, edges, order};
use crate::common::rounds::rounds;
use crate::common::transactions::{Model, edn, reader};

fn compare(checked: Checked, small: Small, level: Level, seed: u64, rounds: u32) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut valid = 0;
    for round in 0..rounds {
        let all = draw(&mut rng, small);
        let orders = Orders {
            all: &all,
            model: Model::Register,
            order: order(level),
            grows: checked == Checked::Monotonic,
        };
        let expected = orders.satisfy(level);
        valid += u32::from(expected);
        let text = edn(&all, Model::Register);
        let report = check_with(reader(&text), &Options::new(checked, level)).unwrap();
        let is_valid = match &report.outcome.decision {
            Decision::Valid => true,
            Decision::Violated { .. } => false,
            Decision::Undecided { reason } => panic!("{reason}\n{text}"),
        };
        let decision = &report.outcome.decision;
        assert_eq!(
            is_valid, expected,
            "{checked} at {level}, round {round}: {decision:#?}\n{text}"
        );
        certified(&report, &text);
    }
    counted(&format!("{checked}, {level}"), valid, rounds);
}

fn at_every_level(checked: Checked, small: Small, seed: u64, lean: u32) {
    let ordered = Level::all().filter(|level| edges(*level).is_none());
    for (nth, level) in (0..).zip(ordered) {
        compare(checked, small, level, seed + nth, rounds(lean));
    }
}

#[test]
fn random_rmw() {
    let small = Small::new(Writes::ReadBefore);
    at_every_level(Checked::Rmw, small, 300, 500);
    let again = Small {
        reads_again: true,
        clients: 5,
        keys: 3,
        ..small
    };
    at_every_level(Checked::Rmw, again, 700, 3_300);
}

#[test]
fn random_long_fork() {
    at_every_level(Checked::LongFork, Small::new(Writes::Once), 400, 500);
}

#[test]
fn random_monotonic() {
    at_every_level(Checked::Monotonic, Small::new(Writes::Any), 500, 500);
}
