//! Checks that the verifier rejects invalid proofs: tampered witnesses, and patterns claimed for linearizable
//! histories.

use elle_rs::certificate::{Certificate, Proof};
use elle_rs::linear::ModelName;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::random::history;
use super::textbook::{edn, linearizable};
use super::{checked, verified};
use crate::common::rounds::rounds;

const PATTERNS: [&str; 15] = [
    "thin-air",
    "replaced-twice",
    "circle",
    "backwards",
    "crossed",
    "taken-twice",
    "overtaken",
    "never-free",
    "twice",
    "apart",
    "no-multiple",
    "out-of-bounds",
    "crowded",
    "search",
    "none",
];

/// Turns the certificate of a linearizable history into a claim that it is violated. Also returns the original
/// witness.
pub fn denied(mut certificate: Certificate) -> Option<(Certificate, Vec<u64>)> {
    let witness = certificate.parts.first_mut()?.witness.take().unwrap();
    certificate.parts.truncate(1);
    "violated".clone_into(&mut certificate.verdict);
    Some((certificate, witness))
}

/// Makes random claims that a linearizable history contains a pattern, and checks that each is rejected. Returns the
/// number of claims.
pub fn assert_rejects_claims(rng: &mut ChaCha8Rng, text: &str, model: ModelName) -> u32 {
    const CLAIMS: u32 = 40;
    let certificate = checked(text, model).certificate();
    let Some((mut certificate, _)) = certificate.and_then(denied) else {
        return 0;
    };
    let positions: Vec<u64> = (0..)
        .zip(text.lines())
        .filter(|(_, line)| line.contains(":invoke"))
        .map(|(position, _)| position)
        .collect();
    for _ in 0..CLAIMS {
        let pattern = PATTERNS[rng.random_range(0..PATTERNS.len() - 1)].to_owned();
        let ops = (0..rng.random_range(1..=4)).map(|_| {
            rng.random_bool(0.95)
                .then(|| positions[rng.random_range(0..positions.len())])
        });
        certificate.parts[0].proof = Some(Proof {
            pattern,
            ops: ops.collect(),
        });
        let result = verified(&certificate, text);
        assert!(
            result.is_err(),
            "{model}:\n{text}{certificate:#?}\n{result:?}"
        );
    }
    CLAIMS
}

/// The verifier rejects every claim that a linearizable history is violated, whichever pattern and operations the claim
/// names.
#[test]
fn rejects_claims_against_linearizable_histories() {
    let mut rng = ChaCha8Rng::seed_from_u64(3);
    let mut tried = 0;
    for model in ModelName::ALL {
        for _ in 0..rounds(600) {
            let operations = history(&mut rng, model);
            if !linearizable(model, &operations) {
                continue;
            }
            let text = edn(&operations);
            let certificate = checked(&text, model).certificate();
            let Some((mut certificate, _)) = certificate.and_then(denied) else {
                continue;
            };
            for _ in 0..20 {
                let event_count = operations.len() as u64 * 2;
                let pattern = PATTERNS[rng.random_range(0..PATTERNS.len())].to_owned();
                let ops = (0..rng.random_range(0..=operations.len().max(4))).map(|_| {
                    rng.random_bool(0.9)
                        .then(|| rng.random_range(0..event_count))
                });
                certificate.parts[0].proof = Some(Proof {
                    pattern,
                    ops: ops.collect(),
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
    assert!(tried > rounds(600) * 100 / 3, "{tried}");
}

/// The verifier rejects every fabricated witness for a violated history.
#[test]
fn rejects_witnesses_for_violated_histories() {
    let mut rng = ChaCha8Rng::seed_from_u64(4);
    let mut tried = 0;
    for model in ModelName::ALL {
        for _ in 0..rounds(600) {
            let operations = history(&mut rng, model);
            if linearizable(model, &operations) {
                continue;
            }
            let text = edn(&operations);
            let mut certificate = checked(&text, model).certificate().unwrap();
            "valid".clone_into(&mut certificate.verdict);
            certificate.parts[0].proof = None;
            for _ in 0..20 {
                let mut positions: Vec<u64> = (0..operations.len() as u64 * 2).collect();
                for at in (1..positions.len()).rev() {
                    positions.swap(at, rng.random_range(0..=at));
                }
                // Keep only invocation indexes, because any other index is trivially rejected.
                let lines: Vec<&str> = text.lines().collect();
                positions.retain(|&position| {
                    let line = lines.get(position as usize);
                    line.is_some_and(|line| line.contains(":invoke")) && rng.random_bool(0.9)
                });
                certificate.parts[0].witness = Some(positions);
                tried += 1;
                assert!(
                    verified(&certificate, &text).is_err(),
                    "{text}{certificate:#?}"
                );
            }
        }
    }
    assert!(tried > rounds(600) * 100 / 3, "{tried}");
}

const TEXT: &str = "
    {:type :invoke, :process 0, :f :write, :value [1 5]}
    {:type :ok, :process 0, :f :write, :value [1 5]}
    {:type :invoke, :process 0, :f :read, :value [1 nil]}
    {:type :ok, :process 0, :f :read, :value [1 5]}
    {:type :invoke, :process 0, :f :write, :value [2 5]}
    {:type :ok, :process 0, :f :write, :value [2 5]}
    {:type :invoke, :process 0, :f :write, :value [2 6]}
    {:type :fail, :process 0, :f :write, :value [2 6]}";

fn refused(tamper: impl Fn(&mut Certificate), message: &str) {
    let mut certificate = checked(TEXT, ModelName::Register).certificate().unwrap();
    assert!(verified(&certificate, TEXT).is_ok());
    tamper(&mut certificate);
    let error = verified(&certificate, TEXT).unwrap_err().to_string();
    assert!(error.contains(message), "{error}");
}

#[test]
fn detects_tampering() {
    refused(
        |c| c.entries = 9,
        "of length 9, but this history has length 8",
    );
    refused(
        |c| c.kind = "opinion".to_owned(),
        "unknown certificate kind",
    );
    refused(|c| c.model = "stack".to_owned(), "stack");
    refused(|c| c.verdict = "fine".to_owned(), "unknown verdict");
    refused(|c| c.verdict = "violated".to_owned(), "exactly one key");
    refused(
        |c| drop(c.parts.pop()),
        "the certificate has no witness for 1 key",
    );
    refused(|c| c.parts[1] = c.parts[0].clone(), "twice");
    refused(|c| c.parts[0].key = Some("7".to_owned()), "no key");
    refused(|c| c.parts[0].witness = None, "no witness");
    refused(|c| c.parts[0].witness = Some(vec![0]), "event 2 is missing");
    refused(|c| c.parts[0].witness = Some(vec![0, 2, 2]), "twice");
    refused(
        |c| c.parts[0].witness = Some(vec![2, 0]),
        "impossible at its position",
    );
    refused(
        |c| c.parts[1].witness = Some(vec![4, 6]),
        "event 6 is not the invocation",
    );
    refused(
        |c| c.parts[1].witness = Some(vec![0]),
        "event 0 is not the invocation",
    );
    for (text, message) in [
        ("{}", "missing field `format`"),
        (
            "{\"format\": 2}",
            "format version 2, but this release supports versions up to 1",
        ),
        ("{\"format\": 1}", "missing field `kind`"),
    ] {
        let error = Certificate::parse(text.as_bytes(), "c".as_ref())
            .unwrap_err()
            .to_string();
        assert!(
            error.starts_with("c: ") && error.contains(message),
            "{error}"
        );
    }
}

/// A transaction needs no `:f`, because its steps specify what it does.
#[test]
fn transactions_need_no_function() {
    let text = "
        {:type :invoke, :process 0, :value [[:w 1 5] [:r 2 nil]]}
        {:type :ok, :process 0, :value [[:w 1 5] [:r 2 nil]]}";
    let certificate = checked(text, ModelName::MultiRegister).certificate();
    let result = verified(&certificate.unwrap(), text).unwrap();
    assert_eq!(result.verdict, "valid");
}

/// A read that returns an element twice gets a certificate even if that element was never added.
#[test]
fn duplicate_of_unadded_element_is_certified() {
    let text = "
        {:type :invoke, :process 0, :f :read, :value nil}
        {:type :ok, :process 0, :f :read, :value [1 2 1]}";
    let certificate = checked(text, ModelName::Set).certificate().unwrap();
    let proof = certificate.parts[0].proof.as_ref().unwrap();
    assert_eq!(proof.pattern, "twice");
    assert_eq!(verified(&certificate, text).unwrap().verdict, "violated");
}

/// Only the request determines whether a write has a key. A response that looks like `[key value]` does not give it
/// one.
#[test]
fn write_key_comes_from_the_request() {
    let text = "
        {:type :invoke, :process 0, :f :write, :value 1}
        {:type :ok, :process 0, :f :write, :value [1 9]}
        {:type :invoke, :process 0, :f :read, :value nil}
        {:type :ok, :process 0, :f :read, :value 1}";
    let certificate = checked(text, ModelName::Register).certificate().unwrap();
    assert_eq!(verified(&certificate, text).unwrap().verdict, "valid");
}
