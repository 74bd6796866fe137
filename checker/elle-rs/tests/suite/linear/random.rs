//! Compares the verdicts on small random histories of every model with an exhaustive search, and verifies each
//! certificate. The generator must produce enough of both valid and violated histories.

use elle_rs::certificate::Certificate;
use elle_rs::linear::ModelName;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rayon::prelude::*;

use super::registers::is_valid_run;
use super::textbook::{Act, State, Timed, edn, initial, linearizable, step};
use super::{checked, confirmed};

pub fn rounds() -> u32 {
    crate::common::rounds::rounds(8_000)
}

/// Generates an operation whose result is filled in later. `own` is a value that no other operation has.
pub fn draw(rng: &mut ChaCha8Rng, model: ModelName, own: i64, unique: bool) -> Act {
    let value = if unique { own } else { rng.random_range(1..=3) };
    let any = rng.random_range(1..=if unique { own + 1 } else { 3 });
    // No unique fragment is a prefix of another, but some are substrings of others.
    let text = if unique {
        ["a", "b", "ca", "cb", "ec", "fca"][own as usize % 6].to_owned()
    } else {
        ["a", "b", "ab", ""][rng.random_range(0..4)].to_owned()
    };
    match model {
        ModelName::Register => match rng.random_range(0..2) {
            0 => Act::Read(None),
            _ => Act::Write(value),
        },
        ModelName::CasRegister => match rng.random_range(0..6) {
            0 | 1 => Act::Read(None),
            2 => Act::Write(value),
            3 => Act::Swap(value, None),
            _ => Act::Cas(any, value, true),
        },
        ModelName::KvMap => match rng.random_range(0..7) {
            0..3 => Act::Get(text),
            3 => Act::Put(text),
            4 | 5 => Act::Append(text),
            _ => Act::Delete,
        },
        ModelName::MultiRegister => {
            let steps = (0..rng.random_range(1..=3))
                .map(|_| (rng.random(), rng.random_range(0..3), Some(value)))
                .collect();
            Act::Transaction(steps)
        }
        ModelName::Mutex => {
            if rng.random() {
                Act::Acquire
            } else {
                Act::Release
            }
        }
        ModelName::Set => match rng.random_range(0..7) {
            0 | 1 => Act::Add(any, rng.random_bool(0.3).then_some(true)),
            2 => Act::Remove(any, rng.random_bool(0.3).then_some(true)),
            3 => Act::Contains(any, true),
            4 => Act::Size(0),
            _ => Act::Elements(Vec::new()),
        },
        ModelName::Counter => match rng.random_range(0..4) {
            0 => Act::Plus(rng.random_range(-1..=2)),
            1 => Act::PlusTo(rng.random_range(-1..=2), 0),
            _ => Act::Count(0),
        },
        _ => {
            if rng.random() {
                Act::Enqueue(value)
            } else {
                Act::Dequeue(None)
            }
        }
    }
}

/// Fills in the result that the operation would have in this state.
pub fn answer(model: ModelName, state: &State, act: &mut Act, rng: &mut ChaCha8Rng) {
    let seen = |number: i64| (number >= 0).then_some(number);
    match act {
        Act::Read(value) | Act::Swap(_, value) => *value = seen(state[0]),
        Act::Cas(old, _, swapped) => *swapped = state[0] == *old,
        Act::Get(text) => {
            *text = state
                .iter()
                .filter_map(|&code| u8::try_from(code).ok().map(char::from))
                .collect();
        }
        Act::Transaction(steps) => {
            let mut state = state.clone();
            for (write, register, value) in steps {
                let here = &mut state[*register as usize];
                if *write {
                    *here = value.unwrap_or(-1)
                } else {
                    *value = seen(*here)
                }
            }
        }
        Act::Add(element, first) if first.is_some() => *first = Some(!state.contains(element)),
        Act::Remove(element, there) if there.is_some() || !state.contains(element) => {
            *there = Some(state.contains(element));
        }
        Act::Contains(element, there) => *there = state.contains(element),
        Act::Elements(elements) => *elements = state.clone(),
        Act::Size(size) => *size = state.len() as i64,
        Act::Count(number) => *number = state[0],
        Act::PlusTo(by, sum) => *sum = state[0] + *by,
        Act::Dequeue(value) => {
            *value = match model {
                ModelName::FifoQueue => state.first().copied(),
                ModelName::PriorityQueue => state.last().copied(),
                _ if state.is_empty() => None,
                _ => Some(state[rng.random_range(0..state.len())]),
            };
        }
        Act::Drain(seen) => {
            *seen = state.clone();
            if model == ModelName::PriorityQueue {
                seen.reverse();
            }
        }
        _ => {}
    }
}

/// Replaces the result of an operation with a random one, which may be the same.
pub fn disturb(rng: &mut ChaCha8Rng, act: &mut Act) {
    match act {
        Act::Read(value) | Act::Swap(_, value) | Act::Dequeue(value) => {
            *value = rng.random_bool(0.8).then(|| rng.random_range(1..=4));
        }
        Act::Cas(_, _, swapped) => *swapped = !*swapped,
        Act::Get(text) => {
            *text =
                ["", "a", "ab", "b", "aab", "ba", "ca", "bca"][rng.random_range(0..8)].to_owned()
        }
        Act::Transaction(steps) => {
            let at = rng.random_range(0..steps.len());
            steps[at].2 = Some(rng.random_range(1..=3));
        }
        Act::Add(_, reported) | Act::Remove(_, reported) => *reported = Some(rng.random()),
        Act::Contains(_, there) => *there = !*there,
        Act::Elements(elements) => {
            *elements = (1..=3).filter(|_| rng.random()).collect();
        }
        Act::Count(number) | Act::PlusTo(_, number) => *number += rng.random_range(-1..=1),
        Act::Size(size) => *size = (*size + rng.random_range(-1..=1)).max(0),
        _ => {}
    }
}

/// Returns an operation that starts at `start` and lasts at most `longest`, together with the time at which it takes
/// effect.
pub fn timed(
    rng: &mut ChaCha8Rng,
    start: u64,
    longest: u64,
    kind: &'static str,
    act: Act,
) -> (u64, Timed) {
    let finish = start + rng.random_range(1..=longest);
    let timed = Timed {
        start,
        finish,
        kind,
        act,
    };
    (rng.random_range(start..=finish), timed)
}

/// Runs the operations on a correct object, each at the time at which it takes effect, and fills in the results. An
/// impossible operation is marked as failed with probability `fails`.
pub fn play(
    rng: &mut ChaCha8Rng,
    model: ModelName,
    mut points: Vec<(u64, Timed)>,
    fails: f64,
) -> Vec<Timed> {
    points.sort_by_key(|(point, _)| *point);
    let mut state = initial(model);
    for (_, timed) in &mut points {
        answer(model, &state, &mut timed.act, rng);
        let happens = timed.kind == "ok" || (timed.kind != "fail" && rng.random());
        let after = step(model, &state, &timed.act, true);
        if happens && let Some(after) = after.into_iter().next() {
            state = after;
        } else if timed.kind == "ok" && rng.random_bool(fails) {
            timed.kind = "fail";
        }
    }
    points.into_iter().map(|(_, timed)| timed).collect()
}

/// Generates a history of a correct object, and possibly corrupts one result.
pub fn history(rng: &mut ChaCha8Rng, model: ModelName) -> Vec<Timed> {
    let count = rng.random_range(2..=6);
    let unique = rng.random();
    let span = count * 4;
    let points = (1..=count)
        .map(|own| {
            let start = rng.random_range(0..span);
            let kind =
                ["ok", "ok", "ok", "ok", "ok", "ok", "info", "fail", ""][rng.random_range(0..9)];
            let act = draw(rng, model, own as i64, unique);
            timed(rng, start, span / 2, kind, act)
        })
        .collect();
    let mut operations = play(rng, model, points, 0.7);
    if rng.random_bool(0.6) {
        let at = rng.random_range(0..operations.len());
        disturb(rng, &mut operations[at].act);
    }
    operations
}

fn compare(model: ModelName) {
    let mut rng = ChaCha8Rng::seed_from_u64(model as u64);
    let (mut valid, rounds) = (0, rounds());
    for round in 0..rounds {
        let operations = history(&mut rng, model);
        let text = edn(&operations);
        let expected = linearizable(model, &operations);
        if matches!(model, ModelName::Register | ModelName::CasRegister) {
            assert_eq!(is_valid_run(&text), expected, "{model}:\n{text}");
        }
        let report = checked(&text, model);
        if !confirmed(&report, &operations, &text, expected) {
            continue;
        }
        if round % 64 == 0 {
            let certificate = report.certificate().unwrap();
            let again = Certificate::parse(certificate.text().as_bytes(), "c".as_ref()).unwrap();
            assert_eq!(again, certificate);
        }
        valid += u32::from(expected);
    }
    println!("{model}: {valid} of {rounds} linearizable");
    assert!(
        valid > rounds / 10 && valid < rounds - rounds / 10,
        "{model}: {valid}"
    );
}

#[test]
fn every_model() {
    ModelName::ALL.into_par_iter().for_each(compare);
}
