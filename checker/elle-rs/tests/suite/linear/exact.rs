//! Tests of the specialized algorithms that decide linearizability without a search. Their verdicts on random histories
//! with unique values, many pending operations and high concurrency are compared with an exhaustive search, or with the
//! general search for longer histories. Every certificate is verified.

use elle_rs::linear::models::MutexModel;
use elle_rs::linear::{
    Found, Method, ModelName, NEVER, OpKind, Operation, Options, Outcome, PartReport, Question,
    check, search,
};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rayon::prelude::*;

use super::random::{play, rounds, timed};
use super::textbook::{Act, Timed, edn, linearizable, observes_state};
use super::verifier::assert_rejects_claims;
use super::{checked, confirmed, is_valid, reader, verified};

const MODELS: [ModelName; 6] = [
    ModelName::FifoQueue,
    ModelName::PriorityQueue,
    ModelName::UnorderedQueue,
    ModelName::Set,
    ModelName::Counter,
    ModelName::Mutex,
];

/// Generates an operation with a unique value. Its result is filled in later.
fn draw(rng: &mut ChaCha8Rng, model: ModelName, own: i64, amount: i64, read_ratio: f64) -> Act {
    let read_ratio = rng.random_bool(read_ratio);
    match model {
        ModelName::Mutex if read_ratio => Act::Acquire,
        ModelName::Mutex => Act::Release,
        ModelName::Set if read_ratio => match rng.random_range(0..4) {
            0 | 1 => Act::Size(0),
            2 => Act::Contains(rng.random_range(1..=own + 1), true),
            _ => Act::Elements(Vec::new()),
        },
        ModelName::Set => Act::Add(own, rng.random_bool(0.2).then_some(true)),
        ModelName::Counter if read_ratio => Act::Count(0),
        ModelName::Counter if rng.random() => Act::PlusTo(amount, 0),
        ModelName::Counter => Act::Plus(amount),
        _ if read_ratio => Act::Dequeue(None),
        // This formula yields unique values that don't increase monotonically.
        _ => Act::Enqueue(own * 37 % 101),
    }
}

/// Corrupts the result of one operation, either by copying another operation's result or by changing it slightly.
fn disturb(rng: &mut ChaCha8Rng, operations: &mut [Timed], amount: i64) {
    let (at, other) = (
        rng.random_range(0..operations.len()),
        rng.random_range(0..operations.len()),
    );
    let other_value = operations[other].act.clone();
    match (&mut operations[at].act, other_value) {
        (Act::Dequeue(value), Act::Dequeue(other_value)) => *value = other_value,
        (Act::Dequeue(value), Act::Enqueue(other_value)) => *value = Some(other_value),
        (Act::Dequeue(value), _) if rng.random() => *value = None,
        (Act::Elements(value), Act::Add(other_value, _)) => match value.binary_search(&other_value)
        {
            Ok(at) => drop(value.remove(at)),
            Err(at) => value.insert(at, other_value),
        },
        (Act::Elements(value), Act::Elements(other_value)) => *value = other_value,
        (Act::Size(value), _) => *value = (*value + rng.random_range(-1..=1)).max(0),
        (Act::Contains(_, there), _) => *there = !*there,
        (Act::Count(value) | Act::PlusTo(_, value), _) => {
            *value += amount * rng.random_range(-1..=1);
        }
        (act @ Act::Acquire, _) if rng.random() => *act = Act::Release,
        (act @ Act::Release, _) if rng.random() => *act = Act::Acquire,
        (Act::Acquire | Act::Release, _) => {
            let span = operations[at].finish - operations[at].start;
            operations[at].start = operations[other].start;
            operations[at].finish = operations[at].start + span;
        }
        _ => {}
    }
}

/// Generates `count` operations on a correct object, about `crowd` of them concurrent, and possibly corrupts some
/// results.
fn history(rng: &mut ChaCha8Rng, model: ModelName, count: u64, crowd: u64) -> Vec<Timed> {
    let amount = [1, 1, 2, -3][rng.random_range(0..4)];
    let read_ratio = [0.3, 0.5, 0.6][rng.random_range(0..3)];
    let pending = [0.0, 0.1, 0.3][rng.random_range(0..3)];
    let span = count * 4;
    let longest = crowd * 4;
    let points = (1..=count as i64)
        .map(|own| {
            let start = rng.random_range(0..span);
            let kind = if rng.random_bool(pending) {
                ["info", ""][rng.random_range(0..2)]
            } else {
                "ok"
            };
            let act = draw(rng, model, own, amount, read_ratio);
            timed(rng, start, longest, kind, act)
        })
        .collect();
    let mut operations = play(rng, model, points, 1.0);
    for _ in 0..rng.random_range(0..=4) {
        disturb(rng, &mut operations, amount);
    }
    operations
}

fn compare(model: ModelName) {
    let mut rng = ChaCha8Rng::seed_from_u64(100 + model as u64);
    let (mut valid, mut searched, rounds) = (0, 0, rounds());
    for _ in 0..rounds {
        let count = rng.random_range(2..=7);
        let operations = history(&mut rng, model, count, count / 2);
        let text = edn(&operations);
        let expected = linearizable(model, &operations);
        let report = checked(&text, model);
        if !confirmed(&report, &operations, &text, expected) {
            continue;
        }
        for part in report
            .parts
            .iter()
            .filter(|part| part.method == Method::Search)
        {
            let note = part.note.as_deref().unwrap_or_default();
            let open = note.contains("unclear which values");
            assert!(open && model == ModelName::PriorityQueue, "{text}{part:#?}");
            searched += 1;
        }
        valid += u32::from(expected);
    }
    println!("{model} with unique values: {valid} of {rounds} linearizable, {searched} searched");
    assert!(
        valid > rounds / 10 && valid < rounds - rounds / 10,
        "{model}: {valid}"
    );
    assert!(searched < rounds / 50, "{model}: {searched} searched");
}

#[test]
fn every_model() {
    MODELS.into_par_iter().for_each(compare);
}

/// Returns the verdict of the general search, or `None` if it exhausts its budget.
fn searched(model: ModelName, operations: &[Timed]) -> Option<bool> {
    let span = operations.iter().map(|op| op.finish).max().unwrap_or(0);
    if model == ModelName::Mutex {
        return searched_mutex(operations);
    }
    // Force the general search by appending operations that no read observes, but that the specialized algorithms do
    // not support, such as duplicate values.
    let (twice, amounts) = match model {
        ModelName::Set => (Act::Add(1_000, None), [1_000, 1_000]),
        ModelName::Counter => (Act::Plus(0), [7, 8]),
        _ => (Act::Enqueue(1_000), [1_000, 1_000]),
    };
    let mut operations = operations.to_vec();
    for (index, amount) in (0..).zip(amounts) {
        let act = match twice {
            Act::Plus(_) => Act::Plus(amount),
            _ => twice.clone(),
        };
        operations.push(Timed {
            start: span + 1 + 2 * index,
            finish: span + 2 + 2 * index,
            kind: "ok",
            act,
        });
    }
    let text = edn(&operations);
    let options = Options {
        budget: 20_000,
        ..Options::new(model)
    };
    let report = check(reader(&text), &options).unwrap();
    let by_search = |part: &PartReport| part.method == Method::Search;
    assert!(
        report.parts.iter().any(by_search) || !is_valid(&report),
        "{text}"
    );
    let decided = |part: &PartReport| !matches!(part.outcome, Outcome::Undecided { .. });
    report.parts.iter().all(decided).then(|| is_valid(&report))
}

fn searched_mutex(operations: &[Timed]) -> Option<bool> {
    let mut events: Vec<(u64, bool, usize)> = Vec::new();
    for (id, operation) in operations.iter().enumerate() {
        if operation.kind != "fail" {
            events.push((operation.start, false, id));
            if operation.kind == "ok" {
                events.push((operation.finish, true, id));
            }
        }
    }
    events.sort_unstable();
    let timestamp = |id: usize, returns: bool| {
        let found = events
            .iter()
            .position(|&(_, of, at)| (of, at) == (returns, id));
        found.map(|at| at as u32 + 1)
    };
    let act = |verb| elle_rs::linear::Op { verb, a: 0, b: 0 };
    let mut timed: Vec<Operation> = (0..operations.len())
        .filter_map(|id| {
            Some(Operation {
                start: timestamp(id, false)?,
                finish: timestamp(id, true).unwrap_or(NEVER),
                class: u32::from(matches!(operations[id].act, Act::Release)),
            })
        })
        .collect();
    timed.sort_by_key(|operation| operation.start);
    let question = Question {
        operations: timed,
        classes: vec![act(OpKind::Acquire), act(OpKind::Release)],
    };
    match search(&MutexModel, &question, 20_000) {
        Found::Order(_) => Some(true),
        Found::Impossible { .. } => Some(false),
        Found::Exhausted { .. } => None,
    }
}

#[test]
fn longer_histories_match_the_general_search() {
    let rounds = rounds() / 20;
    for model in MODELS {
        let mut rng = ChaCha8Rng::seed_from_u64(200 + model as u64);
        let (mut valid, mut broken) = (0, 0);
        for _ in 0..rounds {
            let count = rng.random_range(8..=40);
            let crowd = rng.random_range(1..=3);
            let operations = history(&mut rng, model, count, crowd);
            if !observes_state(&operations) {
                continue;
            }
            let text = edn(&operations);
            let Some(expected) = searched(model, &operations) else {
                continue;
            };
            let report = checked(&text, model);
            assert!(confirmed(&report, &operations, &text, expected));
            *(if expected { &mut valid } else { &mut broken }) += 1;
        }
        println!("{model}: {valid} valid, {broken} not");
        assert!(
            valid > rounds / 20 && broken > rounds / 20,
            "{model}: {valid}, {broken}"
        );
    }
}

/// The verifier rejects every claim that a linearizable history is violated, whichever pattern and operations the claim
/// names.
#[test]
fn rejects_claims_against_linearizable_histories() {
    let mut rng = ChaCha8Rng::seed_from_u64(5);
    let mut tried = 0;
    for model in MODELS {
        for _ in 0..rounds() / 10 {
            let operations = history(&mut rng, model, 6, 3);
            if !linearizable(model, &operations) || !observes_state(&operations) {
                continue;
            }
            tried += assert_rejects_claims(&mut rng, &edn(&operations), model);
        }
    }
    assert!(tried > 50_000, "{tried}");
}

/// Every algorithm produces an identical report and certificate for any thread count.
#[test]
fn output_is_independent_of_thread_count() {
    let on = |threads: usize| {
        let pool = rayon::ThreadPoolBuilder::new()
            .num_threads(threads)
            .build()
            .unwrap();
        let mut rng = ChaCha8Rng::seed_from_u64(6);
        pool.install(|| {
            let mut output = String::new();
            for model in MODELS {
                for _ in 0..20 {
                    let text = edn(&history(&mut rng, model, 30, 2));
                    let report = checked(&text, model);
                    output += &format!("{report:?}");
                    output += &report.certificate().unwrap().text();
                }
            }
            output
        })
    };
    let alone = on(1);
    for threads in [2, 7] {
        assert!(on(threads) == alone, "{threads} threads");
    }
}

/// Registers that share no transaction get separate verdicts.
#[test]
fn independent_registers_are_decided_separately() {
    let txn = |process: u32, kind: &str, steps: &str| {
        format!("{{:type :{kind}, :process {process}, :f :txn, :value [{steps}]}}\n")
    };
    let text = [
        txn(0, "invoke", "[:w :x 1] [:w :y 1]"),
        txn(0, "ok", "[:w :x 1] [:w :y 1]"),
        txn(0, "invoke", "[:r :y nil]"),
        txn(0, "ok", "[:r :y 1]"),
        txn(0, "invoke", "[:w :z 2]"),
        txn(0, "ok", "[:w :z 2]"),
        txn(0, "invoke", "[:r :z nil]"),
        txn(0, "ok", "[:r :z 3]"),
    ]
    .concat();
    let report = checked(&text, ModelName::MultiRegister);
    let keys: Vec<_> = report
        .parts
        .iter()
        .map(|part| part.key.as_deref())
        .collect();
    assert_eq!(keys, [Some(":x"), Some(":z")]);
    let valid = |part: &PartReport| matches!(part.outcome, Outcome::Valid { .. });
    assert!(valid(&report.parts[0]) && !valid(&report.parts[1]));
    verified(&report.certificate().unwrap(), &text).unwrap();
}
