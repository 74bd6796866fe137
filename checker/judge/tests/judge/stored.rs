//! Tests that checking a history file in batches of keys gives the same result as checking the whole history in memory.

use elle_rs::history::{Action, Key, Kind, Phase, Step, Value};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::build::{History, OpenOperation};

const KEYS: u64 = 5;

/// Returns a random prefix of the values appended so far. Most such reads contradict each other.
fn list(random: &mut StdRng, appended: &[Value]) -> Vec<Value> {
    let length = random.random_range(0..=appended.len().min(4));
    appended[..length].to_vec()
}

fn action(random: &mut StdRng, value: Value, appended: &mut [Vec<Value>; 5]) -> Action {
    let key: Key = random.random_range(0..KEYS);
    let seen = random.random_range(1..=value);
    let seen = random.random_ratio(3, 4).then_some(seen);
    match random.random_range(0..6) {
        0 => Action::Read { key, value: seen },
        1 => Action::Write { key, value },
        2 => Action::Swap {
            key,
            value,
            old: seen,
        },
        3 => Action::Cas {
            key,
            expected: seen.unwrap_or(1),
            value,
            swapped: random.random(),
        },
        _ => {
            let steps = (0..random.random_range(1..4)).map(|step| {
                let key = random.random_range(0..KEYS);
                let appended = &mut appended[key as usize];
                let value = value * 10 + step;
                if random.random() {
                    appended.push(value);
                    return Step::Append {
                        key: 100 + key,
                        value,
                    };
                }
                Step::Read {
                    key: 100 + key,
                    list: Some(list(random, appended)),
                }
            });
            Action::Txn {
                steps: steps.collect(),
            }
        }
    }
}

#[test]
fn random_histories_have_the_same_verdict_in_memory_and_in_parts() {
    let mut violated = [0; 4];
    for seed in 0..150 {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut history = History::new();
        let mut open: Vec<OpenOperation> = Vec::new();
        let mut appended: [Vec<Value>; 5] = Default::default();
        for value in 1..40 {
            if value == 30 {
                history.phase(Phase::Final);
            }
            let action = action(random, value, &mut appended);
            open.push(history.start_operation(action));
            while open.len() > random.random_range(0..4) {
                let pending = open.remove(random.random_range(0..open.len()));
                let kind = match random.random_range(0..10) {
                    0 => Kind::Info,
                    1 | 2 => Kind::Fail,
                    _ => Kind::Ok,
                };
                history.end(&pending, kind);
            }
        }
        // This checks the history both in memory and from a file, and compares the results.
        let result = history.check();
        for (count, id) in violated.iter_mut().zip(["LIN", "SSER", "DUR", "ERR"]) {
            let findings = result.invariant(id).map_or(0, |one| one.findings.len());
            *count += usize::from(findings > 1);
        }
    }
    assert!(violated.iter().all(|&count| count > 10), "{violated:?}");
}
