//! Tests of keyed histories. Random histories of several objects, written with a `:key` field or as `[key value]`,
//! are compared with an exhaustive search of each object. Also covers values that only look like keys.

use elle_rs::linear::{CheckError, ModelName, Options, Outcome, Report, check};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::random::{history, rounds};
use super::textbook::{Act, Timed, edn_with, linearizable, observes_state};
use super::{checked, confirmed, entries, is_silent, is_valid, reader, verified};

const KEYS: [&str; 6] = ["7", "\"mail\"", ":x", "[1 2]", "{:row 4}", "[nil :y]"];

/// Wraps a value as `[key value]`, keeping a `:swapped` field outside the pair.
fn wrapped(key: &str, value: &str) -> String {
    match value.split_once(", :swapped") {
        Some((value, swapped)) => format!("[{key} {value}], :swapped{swapped}"),
        None => format!("[{key} {value}]"),
    }
}

/// Returns whether the history is undecided because its values may or may not contain keys.
fn is_open(report: &Report) -> bool {
    matches!(&report.parts[..], [part] if matches!(
        &part.outcome,
        Outcome::Undecided { reason } if reason.starts_with("it is unclear whether")
    ))
}

fn compare(model: ModelName) {
    let mut rng = ChaCha8Rng::seed_from_u64(400 + model as u64);
    let rounds = rounds() / 8;
    let (mut valid, mut broken, mut open) = (0, 0, 0);
    for _ in 0..rounds {
        let mut operations: Vec<Timed> = Vec::new();
        let mut keys: Vec<&str> = Vec::new();
        let mut expected = true;
        for _ in 0..2 {
            let key = KEYS[rng.random_range(0..KEYS.len())];
            if keys.contains(&key) {
                continue;
            }
            let part = history(&mut rng, model);
            expected &= linearizable(model, &part);
            keys.extend(part.iter().map(|_| key));
            operations.extend(part);
        }
        let text = if rng.random() {
            edn_with(&operations, |id, value| wrapped(keys[id], &value))
        } else {
            edn_with(&operations, |id, value| {
                format!("{value}, :key {}", keys[id])
            })
        };
        let report = checked(&text, model);
        let is_informative = !expected || observes_state(&operations);
        if is_informative && is_open(&report) {
            // An undecided verdict is acceptable only if some key is itself a pair, and so could be mistaken for a
            // plain value.
            assert!(keys.iter().any(|key| key.starts_with('[')), "{text}");
            open += 1;
            continue;
        }
        if !confirmed(&report, &operations, &text, expected) {
            continue;
        }
        for part in &report.parts {
            let object = part.object.as_deref().expect("a key");
            assert!(keys.contains(&object), "{part:?}");
            if let Outcome::Violated { finding, .. } = &part.outcome {
                assert!(finding.explanation.contains(object), "{finding:?}");
            }
        }
        *(if expected { &mut valid } else { &mut broken }) += 1;
    }
    println!("{model}, with keys: {valid} of {rounds} linearizable, {broken} not");
    assert!(valid > rounds / 10 && broken > rounds / 10);
    assert!(open < rounds / 20, "{model}: {open}");
}

#[test]
fn each_object_is_checked_separately() {
    for model in ModelName::ALL {
        if model != ModelName::MultiRegister {
            compare(model);
        }
    }
}

/// Pairs are treated as values if no invocation has a key.
#[test]
fn pairs_may_be_values() {
    for model in [
        ModelName::FifoQueue,
        ModelName::UnorderedQueue,
        ModelName::Register,
    ] {
        let mut rng = ChaCha8Rng::seed_from_u64(500 + model as u64);
        let mut broken = 0;
        for _ in 0..rounds() / 10 {
            let operations = history(&mut rng, model);
            let is_read = |op: &Timed| matches!(op.act, Act::Dequeue(_) | Act::Read(_));
            let expected = linearizable(model, &operations);
            if !operations.iter().any(is_read) || (expected && !observes_state(&operations)) {
                continue;
            }
            let text = edn_with(&operations, |_, value| match value.parse::<i64>() {
                // Each value gets a different first element, so a checker that mistook it for a key would split the
                // history into several objects.
                Ok(number) => format!("[{number} 5]"),
                Err(_) => value,
            });
            let report = checked(&text, model);
            assert_eq!(is_valid(&report), expected, "{model}:\n{text}{report:#?}");
            let certificate = report.certificate().unwrap();
            verified(&certificate, &text).unwrap_or_else(|error| panic!("{error}\n{text}"));
            broken += u32::from(!expected);
        }
        assert!(broken > rounds() / 200, "{model}: {broken}");
    }
}

/// A set's contents may or may not be wrapped with the key. A pair of elements is not mistaken for `[key value]`.
#[test]
fn keyed_set_reads_may_be_wrapped_or_bare() {
    let adds = [
        (0, "invoke", "add", "[3 3]"),
        (0, "ok", "add", "[3 3]"),
        (0, "invoke", "add", "[3 40]"),
        (0, "ok", "add", "[3 40]"),
        (1, "invoke", "read", "[3 nil]"),
    ];
    for (response, expected) in [
        ("[3 #{3 40}]", true),
        ("[3 [40 3]]", true),
        ("[3 40]", true),
        ("#{40 3}", true),
        ("[3 nil]", false),
        ("[3 #{3}]", false),
        ("[3 #{3 40 5}]", false),
    ] {
        let text = entries(&[&adds[..], &[(1, "ok", "read", response)]].concat());
        let report = checked(&text, ModelName::Set);
        assert_eq!(is_valid(&report), expected, "{text}{report:#?}");
        verified(&report.certificate().unwrap(), &text).unwrap();
    }
}

/// `"a"` and `"b"` may name two locks, in which case the history is valid, or may be arguments to a single lock, in
/// which case it is violated.
#[test]
fn an_ambiguous_key_is_undecided() {
    let text = entries(&[
        (0, "invoke", "acquire", "\"a\""),
        (0, "ok", "acquire", "\"a\""),
        (1, "invoke", "acquire", "\"b\""),
        (1, "ok", "acquire", "\"b\""),
    ]);
    let report = checked(&text, ModelName::Mutex);
    let [part] = &report.parts[..] else {
        panic!("{report:?}")
    };
    let Outcome::Undecided { reason } = &part.outcome else {
        panic!("{part:?}")
    };
    assert!(
        reason.contains("if they contain keys, the history is linearizable"),
        "{reason}"
    );
    assert!(reason.contains("put the keys in a :key field"), "{reason}");
    assert_eq!(report.certificate(), None);
    let same = text.replace("\"b\"", "\"a\"");
    assert!(!is_valid(&checked(&same, ModelName::Mutex)));
}

/// In a keyed history, an operation without a key belongs to no object.
#[test]
fn rejects_missing_key_in_keyed_history() {
    let wrapped = entries(&[
        (0, "invoke", "dequeue", "[8 nil]"),
        (0, "ok", "dequeue", "[8 nil]"),
        (0, "invoke", "enqueue", "5"),
        (0, "ok", "enqueue", "5"),
    ]);
    let fields = entries(&[
        (0, "invoke", "enqueue", "5, :key 8"),
        (0, "ok", "enqueue", "5, :key 8"),
        (0, "invoke", "dequeue", "nil"),
        (0, "ok", "dequeue", "5"),
    ]);
    for text in [wrapped, fields] {
        let error = check(reader(&text), &Options::new(ModelName::FifoQueue)).unwrap_err();
        let CheckError::NotOfModel {
            line: 3, reason, ..
        } = &error
        else {
            panic!("{error}")
        };
        assert!(reason.contains("key"), "{reason}");
    }
}

/// A history is vacuous if none of its responses could have revealed a bug in the store.
#[test]
fn vacuous_histories_are_never_valid() {
    for (model, lines) in [
        (ModelName::Register, &[][..]),
        (
            ModelName::Register,
            &[(0, "invoke", "write", "1"), (0, "fail", "write", "1")],
        ),
        (
            ModelName::Register,
            &[(0, "invoke", "write", "1"), (0, "info", "write", "1")],
        ),
        (
            ModelName::Register,
            &[(0, "invoke", "read", "nil"), (0, "ok", "read", "nil")],
        ),
        (
            ModelName::Counter,
            &[(0, "invoke", "read", "nil"), (0, "ok", "read", "0")],
        ),
        (
            ModelName::Set,
            &[(0, "invoke", "read", "nil"), (0, "ok", "read", "#{}")],
        ),
        (
            ModelName::Set,
            &[(0, "invoke", "add", "6"), (0, "ok", "add", "6")],
        ),
        (
            ModelName::FifoQueue,
            &[(0, "invoke", "drain", "nil"), (0, "ok", "drain", "[]")],
        ),
        (
            ModelName::FifoQueue,
            &[(0, "invoke", "enqueue", "6"), (0, "ok", "enqueue", "6")],
        ),
        (ModelName::Mutex, &[(0, "invoke", "acquire", "nil")]),
    ] {
        let text = entries(lines);
        let report = checked(&text, model);
        assert!(is_silent(&report), "{model}:\n{text}{report:#?}");
    }
    let text = "{:process 0, :type :invoke, :f :txn, :value [[:r 1 nil]]}
        {:process 0, :type :ok, :f :txn, :value [[:r 1 nil]]}";
    assert!(is_silent(&checked(text, ModelName::MultiRegister)));
}
