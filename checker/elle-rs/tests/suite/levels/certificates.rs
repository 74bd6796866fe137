//! Every certificate must verify, and a modified certificate must be rejected.

use elle_rs::certificate::Certificate;
use elle_rs::levels::Level;
use elle_rs::transactions::{Model, Options, check_with};
use elle_rs::txn::Decision;
use elle_rs::verify::verify;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::common::transactions::{Model as Objects, Shape, Store, edn, reader, simulate};

/// Returns a register history of a simulated store.
pub fn registers(rng: &mut ChaCha8Rng, store: Store, transactions: usize, pending: u32) -> String {
    let shape = Shape {
        transactions,
        clients: rng.random_range(1..=5),
        keys: rng.random_range(1..=3),
        pending,
        fails: 5,
    };
    edn(&simulate(rng, store, &shape), Objects::Register)
}

/// Checks a history, then verifies and returns its certificate if there is one.
pub fn verified(text: &str, model: Model, level: Level) -> Option<Certificate> {
    let report = check_with(reader(text), &Options::new(model, level)).unwrap();
    let valid = report.outcome.decision == Decision::Valid;
    let Some(certificate) = report.certificate else {
        let reason = report.uncertified.unwrap();
        let decided = !matches!(report.outcome.decision, Decision::Undecided { .. });
        // A verdict without a certificate must give the reason.
        assert_eq!(
            reason == "the check was inconclusive",
            !decided,
            "{reason}\n{text}"
        );
        return None;
    };
    assert_eq!(certificate.verdict == "valid", valid);
    let parsed = Certificate::parse(certificate.text().as_bytes(), "c".as_ref()).unwrap();
    assert_eq!(parsed, certificate);
    if let Err(error) = verify(&certificate, reader(text)) {
        panic!(
            "{model} at {level}: {error}\n{}\n{text}",
            certificate.text()
        );
    }
    Some(certificate)
}

#[test]
fn verdicts_on_random_registers_are_certified() {
    use Store::{Careless, Serial, Snapshot, Strict};
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let (mut valid, mut violated) = (0, 0);
    for _ in 0..500 {
        let store = [Strict, Serial, Snapshot, Careless][rng.random_range(0..4)];
        let count = rng.random_range(2..30);
        let text = registers(&mut rng, store, count, 10);
        for level in Level::all() {
            match verified(&text, Model::RwRegister, level) {
                Some(certificate) if certificate.verdict == "valid" => valid += 1,
                Some(_) => violated += 1,
                None => {}
            }
        }
    }
    println!("{valid} valid, {violated} violated");
    assert!(valid > 500 && violated > 200);
}

/// If the check of a corpus history finds a cycle or an order, the resulting certificate verifies.
#[test]
fn verdicts_on_the_corpus_are_certified() {
    let corpus = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus/list-append");
    let mut certified = 0;
    for part in ["good", "bad"] {
        for entry in std::fs::read_dir(corpus.join(part)).unwrap() {
            let text = std::fs::read_to_string(entry.unwrap().path()).unwrap();
            for level in Level::all() {
                certified += u32::from(verified(&text, Model::ListAppend, level).is_some());
            }
        }
    }
    assert!(certified > 100, "{certified}");
}

#[test]
fn rejects_modified_order() {
    let mut rng = ChaCha8Rng::seed_from_u64(2);
    let mut refused = 0;
    for _ in 0..200 {
        let text = registers(&mut rng, Store::Strict, 20, 0);
        let level = Level::StrictSerializable;
        let Some(certificate) = verified(&text, Model::RwRegister, level) else {
            continue;
        };
        let order = certificate.order.clone().unwrap();
        let mut without = certificate.clone();
        without.order = Some(order[1..].to_vec());
        assert!(verify(&without, reader(&text)).is_err());
        let mut reversed = certificate.clone();
        reversed.order = Some(order.iter().rev().copied().collect());
        refused += u32::from(verify(&reversed, reader(&text)).is_err());
        let other = text.replacen(
            "{:type",
            "{:type :invoke, :process :nemesis, :f :kill}\n{:type",
            1,
        );
        assert!(verify(&certificate, reader(&other)).is_err());
    }
    assert!(refused > 150, "{refused}");
}

#[test]
fn rejects_modified_cycle() {
    let text = "{:type :invoke, :process 0, :f :txn, :value [[:append 1 1] [:r 2 nil]]}\n\
                {:type :invoke, :process 1, :f :txn, :value [[:append 2 2] [:r 1 nil]]}\n\
                {:type :ok, :process 0, :f :txn, :value [[:append 1 1] [:r 2 [2]]]}\n\
                {:type :ok, :process 1, :f :txn, :value [[:append 2 2] [:r 1 [1]]]}\n";
    let certificate = verified(text, Model::ListAppend, Level::ReadCommitted).unwrap();
    assert_eq!(certificate.anomaly.as_deref(), Some("G1c"));
    for change in 0..4 {
        let mut changed = certificate.clone();
        let cycle = changed.cycle.as_mut().unwrap();
        match change {
            0 => cycle[0].value = Some(7),
            1 => cycle[0].key = Some(3),
            2 => cycle.truncate(1),
            _ => changed.level = Some("read-uncommitted".to_owned()),
        }
        assert!(verify(&changed, reader(text)).is_err(), "{change}");
    }
}
