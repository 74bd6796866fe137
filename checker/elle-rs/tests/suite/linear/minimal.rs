//! Checks that counterexamples found by search are small, and that omitting operations from them is sound.

use elle_rs::certificate::Proof;
use elle_rs::linear::{Counterexample, Method, ModelName, Options, Outcome, check_with};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::names::in_turn;
use super::random::{history, rounds};
use super::textbook::{edn, linearizable};
use super::verifier::denied;
use super::{checked, reader, verified};

/// Verifies the certificate of a violated history, and returns the operations that it lists.
fn conflict(text: &str, model: ModelName) -> Vec<u64> {
    let report = checked(text, model);
    assert_eq!(report.parts[0].method, Method::Search, "{report:#?}");
    let certificate = report.certificate().unwrap();
    assert_eq!(verified(&certificate, text).unwrap().verdict, "violated");
    let proof = certificate.parts[0].proof.clone().unwrap();
    let mut positions: Vec<u64> = proof.ops.into_iter().flatten().collect();
    positions.sort_unstable();
    positions
}

/// The conflict is on the value 1, which was written twice. The values 2 to 9 are irrelevant.
#[test]
fn omits_unrelated_register_values() {
    let others: Vec<String> = (2..10).map(|value| value.to_string()).collect();
    let mut operations = vec![("write", "1", "1"), ("write", "1", "1")];
    for value in &others {
        operations.extend([("write", &value[..], &value[..]); 2]);
        operations.push(("read", "nil", value));
    }
    operations.push(("read", "nil", "1"));
    let last = operations.len() as u64 * 2 - 2;
    let positions = conflict(&in_turn(&operations), ModelName::Register);
    // Expect both writes of 1, the read of 1, and the writes of one intervening value.
    assert_eq!(positions.len(), 5, "{positions:?}");
    assert!(
        positions.starts_with(&[0, 2]) && positions.ends_with(&[last]),
        "{positions:?}"
    );
}

/// Omitting a value also omits the values that replaced it by compare-and-set.
#[test]
fn omits_successors_of_an_omitted_value() {
    let text = in_turn(&[
        ("write", "2", "2"),
        ("write", "2", "2"),
        ("cas", "[2 3]", "[2 3]"),
        ("cas", "[3 4]", "[3 4]"),
        ("read", "nil", "4"),
        ("write", "1", "1"),
        ("write", "1", "1"),
        ("write", "5", "5"),
        ("read", "nil", "1"),
    ]);
    assert_eq!(conflict(&text, ModelName::CasRegister), [10, 12, 14, 16]);
}

#[test]
fn omits_unrelated_queue_values() {
    let text = in_turn(&[
        ("enqueue", "1", "1"),
        ("enqueue", "1", "1"),
        ("enqueue", "2", "2"),
        ("dequeue", "nil", "1"),
        ("dequeue", "nil", "1"),
        ("dequeue", "nil", "2"),
        ("enqueue", "3", "3"),
        ("enqueue", "3", "3"),
        ("enqueue", "4", "4"),
        ("dequeue", "nil", "4"),
    ]);
    let positions = conflict(&text, ModelName::FifoQueue);
    assert_eq!(positions, [12, 14, 16, 18], "{text}");
}

/// No subset of the operations of a linearizable history is accepted as proof of a conflict.
#[test]
fn linearizable_history_has_no_conflicting_subset() {
    let mut rng = ChaCha8Rng::seed_from_u64(13);
    let mut tried = 0;
    for model in ModelName::ALL {
        for _ in 0..rounds() / 10 {
            let operations = history(&mut rng, model);
            if !linearizable(model, &operations) {
                continue;
            }
            let text = edn(&operations);
            let certificate = checked(&text, model).certificate();
            let Some((mut certificate, positions)) = certificate.and_then(denied) else {
                continue;
            };
            for _ in 0..8 {
                let mut ops = positions.clone();
                ops.retain(|_| rng.random_bool(0.7));
                if ops.is_empty() {
                    continue;
                }
                let first = rng.random_range(0..ops.len());
                ops.swap(0, first);
                certificate.parts[0].proof = Some(Proof {
                    pattern: "search".to_owned(),
                    ops: ops.into_iter().map(Some).collect(),
                });
                tried += 1;
                let result = verified(&certificate, &text);
                assert!(
                    result.is_err(),
                    "{model}:\n{text}{certificate:#?}\n{result:?}"
                );
            }
        }
    }
    assert!(tried > rounds() * 5 / 2, "{tried}");
}

#[test]
fn minimizing_changes_neither_the_verdict_nor_the_findings() {
    let mut rng = ChaCha8Rng::seed_from_u64(14);
    let mut minimized = 0;
    for model in ModelName::ALL {
        for _ in 0..rounds() / 20 {
            let text = edn(&history(&mut rng, model));
            let minimal = checked(&text, model);
            let options = Options::new(model);
            let any = check_with(reader(&text), &options, None, Counterexample::Any).unwrap();
            assert_eq!(any.parts.len(), minimal.parts.len(), "{text}");
            for (any, minimal) in any.parts.iter().zip(&minimal.parts) {
                match (&any.outcome, &minimal.outcome) {
                    (
                        Outcome::Violated { finding, proof },
                        Outcome::Violated {
                            finding: expected,
                            proof: smaller,
                        },
                    ) => {
                        assert_eq!(finding, expected, "{text}");
                        minimized += u32::from(proof != smaller);
                    }
                    (outcome, expected) => assert_eq!(outcome, expected, "{text}"),
                }
            }
            if let Some(certificate) = any.certificate() {
                verified(&certificate, &text).unwrap();
            }
        }
    }
    assert!(minimized > rounds() / 200, "{minimized}");
}
