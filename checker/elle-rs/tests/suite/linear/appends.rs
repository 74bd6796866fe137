//! Compares the verdicts on random histories of string puts and appends, including duplicate fragments, with an
//! exhaustive search, and verifies each certificate.

use elle_rs::linear::{Method, ModelName};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::random::{play, rounds, timed};
use super::textbook::{Act, Timed, edn, linearizable};
use super::verifier::assert_rejects_claims;
use super::{checked, confirmed, is_valid, verified};

/// No fragment is a prefix of another, but some are substrings of others.
const TEXTS: [&str; 6] = ["a", "b", "ca", "cb", "ec", "fca"];

/// Replaces the result of one read with that of another, possibly extended or truncated.
fn disturb(rng: &mut ChaCha8Rng, operations: &mut [Timed]) {
    let mut seen: Vec<&mut String> = operations
        .iter_mut()
        .filter_map(|timed| match &mut timed.act {
            Act::Get(seen) => Some(seen),
            _ => None,
        })
        .collect();
    if seen.is_empty() {
        return;
    }
    let mut text = seen[rng.random_range(0..seen.len())].clone();
    match rng.random_range(0..3) {
        0 => text += TEXTS[rng.random_range(0..TEXTS.len())],
        1 => text.truncate(rng.random_range(0..=text.len())),
        _ => {}
    }
    let index = rng.random_range(0..seen.len());
    *seen[index] = text;
}

/// Generates `count` operations on a correct map, then corrupts `changes` responses. Up to about `longest` other
/// operations start while each one is running.
fn history(rng: &mut ChaCha8Rng, count: u64, longest: u64, changes: u32) -> Vec<Timed> {
    let texts = rng.random_range(2..=TEXTS.len());
    let (puts, pending) = (rng.random_range(0.0..0.3), rng.random_range(0.0..0.3));
    let span = count * 4;
    let points = (0..count)
        .map(|_| {
            let start = rng.random_range(0..span);
            let kind = if rng.random_bool(pending) {
                ["info", ""][rng.random_range(0..2)]
            } else {
                "ok"
            };
            let text = TEXTS[rng.random_range(0..texts)].to_owned();
            let act = match rng.random_range(0..2) {
                0 => Act::Get(String::new()),
                _ if rng.random_bool(puts) => Act::Put(text),
                _ => Act::Append(text),
            };
            timed(rng, start, longest * 4, kind, act)
        })
        .collect();
    let mut operations = play(rng, ModelName::KvMap, points, 1.0);
    for _ in 0..changes {
        disturb(rng, &mut operations);
    }
    operations
}

fn small(rng: &mut ChaCha8Rng) -> Vec<Timed> {
    let (count, changes) = (rng.random_range(4..=9), rng.random_range(0..=3));
    history(rng, count, count / 3, changes)
}

/// Returns whether any fragment is put or appended more than once.
fn has_repeated_texts(operations: &[Timed]) -> bool {
    let mut texts: Vec<&str> = operations
        .iter()
        .filter_map(|timed| match &timed.act {
            Act::Put(text) | Act::Append(text) => Some(text.as_str()),
            _ => None,
        })
        .collect();
    texts.sort_unstable();
    texts.windows(2).any(|pair| pair[0] == pair[1])
}

#[test]
fn duplicate_fragments_match_exhaustive_search() {
    let mut rng = ChaCha8Rng::seed_from_u64(8);
    let (mut valid, mut of_several, mut without_search) = (0, 0, 0);
    for _ in 0..rounds() {
        let operations = small(&mut rng);
        let text = edn(&operations);
        let expected = linearizable(ModelName::KvMap, &operations);
        let report = checked(&text, ModelName::KvMap);
        if !confirmed(&report, &operations, &text, expected) {
            continue;
        }
        valid += u32::from(expected);
        if !expected && has_repeated_texts(&operations) {
            of_several += 1;
            let exact = report.parts.iter().all(|part| part.method == Method::Exact);
            without_search += u32::from(exact);
        }
    }
    println!(
        "kv-map with duplicate fragments: {valid} of {} linearizable",
        rounds()
    );
    println!(
        "of {of_several} violations with duplicate fragments, {without_search} needed no search"
    );
    assert!(valid > rounds() / 10 && valid < rounds() / 10 * 9);
    assert!(without_search > of_several / 4 && without_search < of_several);
}

/// The verifier rejects every claim that a linearizable history is violated, whichever pattern and operations the claim
/// names.
#[test]
fn rejects_claims_against_linearizable_histories() {
    let mut rng = ChaCha8Rng::seed_from_u64(9);
    let mut tried = 0;
    for _ in 0..rounds() / 4 {
        let operations = small(&mut rng);
        if has_repeated_texts(&operations) && linearizable(ModelName::KvMap, &operations) {
            tried += assert_rejects_claims(&mut rng, &edn(&operations), ModelName::KvMap);
        }
    }
    assert!(tried > rounds() * 5 / 2, "{tried}");
}

/// Longer histories are linearizable unless they were corrupted, and their certificates verify in both cases.
#[test]
fn longer_histories() {
    let mut rng = ChaCha8Rng::seed_from_u64(10);
    let mut broken = 0;
    for round in 0..rounds() / 40 {
        let changes = round % 3;
        let operations = history(&mut rng, 60, 4, changes);
        let text = edn(&operations);
        let report = checked(&text, ModelName::KvMap);
        assert!(changes > 0 || is_valid(&report), "{text}{report:#?}");
        let certificate = report.certificate().unwrap();
        let result = verified(&certificate, &text);
        result.unwrap_or_else(|error| panic!("{error}\n{text}{certificate:#?}"));
        broken += u32::from(!is_valid(&report));
    }
    assert!(broken > rounds() / 160, "{broken}");
}
