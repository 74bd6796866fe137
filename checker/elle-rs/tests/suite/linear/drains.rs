//! Compares the verdicts on small random histories that contain drains with an exhaustive search over the drains'
//! dequeues, and verifies the certificates.

use elle_rs::linear::{ModelName, Outcome};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rayon::prelude::*;

use super::random::{play, rounds, timed};
use super::textbook::{Act, Timed, edn, linearizable, observes_state};
use super::verifier::assert_rejects_claims;
use super::{checked, confirmed, entries, is_valid, verified};

const QUEUES: [ModelName; 3] = [
    ModelName::FifoQueue,
    ModelName::UnorderedQueue,
    ModelName::PriorityQueue,
];

/// Generates a history of a correct queue with one or two drains, and possibly corrupts one response.
fn history(rng: &mut ChaCha8Rng, model: ModelName) -> Vec<Timed> {
    let count = rng.random_range(2..=6);
    let unique = rng.random_bool(0.7);
    let span = count * 4;
    let drains = rng.random_range(1..=2);
    let points = (1..=count)
        .map(|own| {
            let value = if unique {
                own as i64 * 5 % 7
            } else {
                rng.random_range(1..=2)
            };
            let act = match rng.random_range(0..4) {
                _ if own <= drains => Act::Drain(Vec::new()),
                0 => Act::Dequeue(None),
                _ => Act::Enqueue(value),
            };
            let start = rng.random_range(0..span);
            let kind = ["ok", "ok", "ok", "ok", "info", ""][rng.random_range(0..6)];
            timed(rng, start, span / 2, kind, act)
        })
        .collect();
    let mut operations = play(rng, model, points, 1.0);
    if rng.random_bool(0.6) {
        let at = rng.random_range(0..operations.len());
        match &mut operations[at].act {
            Act::Drain(taken) if taken.len() > 1 && rng.random() => taken.swap(0, 1),
            Act::Drain(taken) if taken.is_empty() || rng.random_bool(0.3) => {
                taken.push(rng.random_range(1..=4));
            }
            Act::Drain(taken) => drop(taken.pop()),
            Act::Dequeue(value) => *value = rng.random_bool(0.7).then(|| rng.random_range(1..=4)),
            _ => {}
        }
    }
    operations
}

fn compare(model: ModelName) {
    let mut rng = ChaCha8Rng::seed_from_u64(300 + model as u64);
    let rounds = rounds() / 4;
    let (mut valid, mut broken) = (0, 0);
    for _ in 0..rounds {
        let operations = history(&mut rng, model);
        let text = edn(&operations);
        let expected = linearizable(model, &operations);
        let report = checked(&text, model);
        if !confirmed(&report, &operations, &text, expected) {
            continue;
        }
        *(if expected { &mut valid } else { &mut broken }) += 1;
    }
    println!("{model}, drained: {valid} of {rounds} linearizable, {broken} not");
    assert!(valid > rounds / 10 && broken > rounds / 10);
}

#[test]
fn every_queue() {
    QUEUES.into_par_iter().for_each(compare);
}

/// The verifier rejects every claim that a linearizable history is violated, whichever pattern and operations the claim
/// names.
#[test]
fn rejects_claims_against_linearizable_histories() {
    let mut rng = ChaCha8Rng::seed_from_u64(14);
    let mut tried = 0;
    for model in QUEUES {
        for _ in 0..rounds() / 20 {
            let operations = history(&mut rng, model);
            if linearizable(model, &operations) && observes_state(&operations) {
                tried += assert_rejects_claims(&mut rng, &edn(&operations), model);
            }
        }
    }
    assert!(tried > 20_000, "{tried}");
}

/// An indeterminate drain definitely took the elements that it lists, and may have taken others.
#[test]
fn indeterminate_drain_may_have_taken_more() {
    let puts = [
        (0, "invoke", "enqueue", "4"),
        (0, "ok", "enqueue", "4"),
        (0, "invoke", "enqueue", "6"),
        (0, "ok", "enqueue", "6"),
        (1, "invoke", "drain", "nil"),
        (1, "info", "drain", "[4]"),
        (2, "invoke", "dequeue", "nil"),
    ];
    for model in [ModelName::FifoQueue, ModelName::UnorderedQueue] {
        for (response, expected) in [("nil", true), ("6", true), ("4", false), ("5", false)] {
            let text = entries(&[&puts[..], &[(2, "ok", "dequeue", response)]].concat());
            let report = checked(&text, model);
            assert_eq!(is_valid(&report), expected, "{text}{report:#?}");
            let certificate = report.certificate().unwrap();
            verified(&certificate, &text).unwrap_or_else(|error| panic!("{error}\n{text}"));
        }
    }
}

/// Two concurrent drains are checked even though they take more values than a search could handle.
#[test]
fn long_queues_are_drained() {
    let mut text = String::new();
    for value in 0..3_000 {
        let value = value.to_string();
        text += &entries(&[
            (0, "invoke", "enqueue", &value),
            (0, "ok", "enqueue", &value),
        ]);
    }
    let numbers = |range: std::ops::Range<u32>| {
        let numbers: Vec<String> = range.map(|value| value.to_string()).collect();
        format!("[{}]", numbers.join(" "))
    };
    let (first, second) = (numbers(0..1_500), numbers(1_500..3_000));
    let lost = numbers(1_501..3_000);
    for (second, expected) in [(&second, true), (&lost, false)] {
        let text = text.clone()
            + &entries(&[
                (1, "invoke", "drain", "nil"),
                (2, "invoke", "drain", "nil"),
                (1, "ok", "drain", &first),
                (2, "ok", "drain", second),
            ]);
        let report = checked(&text, ModelName::FifoQueue);
        assert_eq!(is_valid(&report), expected);
        verified(&report.certificate().unwrap(), &text).unwrap();
        if let Outcome::Violated { finding, .. } = &report.parts[0].outcome {
            let message = "enqueue of 1500 by process 0 (line 3001)";
            assert!(finding.explanation.contains(message), "{finding:?}");
        }
    }
}

/// Some clients record each drained value as a separate dequeue, and complete the drain with a keyword such as
/// `:exhausted`.
#[test]
fn a_drain_may_be_recorded_value_by_value() {
    let text = entries(&[
        (0, "invoke", "enqueue", "8"),
        (0, "ok", "enqueue", "8"),
        (0, "invoke", "dequeue", "nil"),
        (0, "ok", "dequeue", "8"),
        (0, "invoke", "drain", "nil"),
        (0, "ok", "drain", ":exhausted"),
    ]);
    assert!(is_valid(&checked(&text, ModelName::UnorderedQueue)));
    let lost = text.replace("dequeue, :value 8", "dequeue, :value nil");
    assert!(!is_valid(&checked(&lost, ModelName::UnorderedQueue)));
}
