//! Tests of the register checker for in-memory events. Small random histories are compared with an exhaustive search.
//! Long histories get specific anomalies injected, which must be found and named correctly.

use elle_rs::history::Event;
use elle_rs::history::pairs::Malformed;
use elle_rs::linear::{ModelName, Options, Outcome, RegisterReport, check_run};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::random::{self, disturb, draw, history, play};
use super::reader;
use super::textbook::{Act, Timed, edn, edn_with, linearizable};
use crate::common::events;
use crate::common::rounds::rounds;
use crate::common::witness::verify;

const ROUNDS: u64 = 25;

fn check(events: &[Event]) -> Result<Vec<RegisterReport>, Malformed> {
    check_run(events, Options::BUDGET)
}

/// Converts the operations to the events of a run on register 0.
fn run(operations: &[Timed]) -> Vec<Event> {
    events::read(reader(&edn(operations)))
}

/// Returns whether the register history is valid, and replays the witness if it is.
fn is_valid(events: &[Event]) -> bool {
    let reports = check(events).unwrap();
    match reports.first().map(|report| &report.part.outcome) {
        None => true,
        Some(Outcome::Valid { witness }) => {
            assert_eq!(verify(events, 0, witness), Ok(()), "{events:#?}");
            true
        }
        Some(Outcome::Violated { finding, .. }) => {
            assert!((1..=6).contains(&finding.ops.len()), "{finding:?}");
            false
        }
        Some(Outcome::Undecided { reason }) => panic!("{reason} in {events:#?}"),
    }
}

pub fn is_valid_run(text: &str) -> bool {
    is_valid(&events::read(reader(text)))
}

fn compare(name: &str, seed: u64, rounds: u32, generate: impl Fn(&mut ChaCha8Rng) -> Vec<Timed>) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut valid = 0;
    for _ in 0..rounds {
        let operations = generate(&mut rng);
        let expected = linearizable(ModelName::CasRegister, &operations);
        assert_eq!(is_valid(&run(&operations)), expected, "{operations:#?}");
        valid += u32::from(expected);
    }
    println!("{name}: {valid} of {rounds} linearizable");
    assert!(valid > rounds / 20 && valid < rounds - rounds / 20);
}

/// Generates operations whose results are chosen at random from the existing values. This covers nearly every shape of
/// history.
fn random_results(rng: &mut ChaCha8Rng, unique: bool) -> Vec<Timed> {
    let count = rng.random_range(1..=6);
    let operations = (1..=count).map(|own| {
        let mut act = draw(rng, ModelName::CasRegister, own as i64, unique);
        if rng.random_bool(0.7) {
            disturb(rng, &mut act);
        }
        let start = rng.random_range(0..2 * count);
        Timed {
            start,
            finish: start + rng.random_range(1..=count),
            kind: ["ok", "ok", "ok", "ok", "info", "fail", ""][rng.random_range(0..7)],
            act,
        }
    });
    operations.collect()
}

#[test]
fn registers_of_small_runs() {
    let of = |model| move |rng: &mut ChaCha8Rng| history(rng, model);
    compare(
        "reads and writes",
        1,
        rounds(12_000),
        of(ModelName::Register),
    );
    compare("updates", 2, rounds(18_000), of(ModelName::CasRegister));
    compare("thin air", 3, rounds(15_000), |rng| {
        random_results(rng, true)
    });
    compare("written twice", 4, rounds(10_000), |rng| {
        random_results(rng, false)
    });
}

/// Generates the operations of a correct register, a tenth of them pending.
fn correct_register(seed: u64, count: u64, clients: u64) -> (ChaCha8Rng, Vec<Timed>) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let points = (1..=count).map(|own| {
        let start = own * 1_000 + rng.random_range(0..900);
        let kind = match rng.random_range(0..100) {
            0..5 => "info",
            5..10 => "",
            10..15 => "fail",
            _ => "ok",
        };
        let act = draw(&mut rng, ModelName::CasRegister, own as i64, true);
        random::timed(&mut rng, start, clients * 1_000, kind, act)
    });
    let points = points.collect();
    let operations = play(&mut rng, ModelName::CasRegister, points, 0.0);
    (rng, operations)
}

fn long(seed: u64) -> (ChaCha8Rng, Vec<Timed>) {
    correct_register(seed, 3_000, 32)
}

fn check_events(events: &[Event]) -> RegisterReport {
    let [report] = check(events).unwrap().try_into().unwrap();
    report
}

/// Corrupts `ROUNDS` generated histories with `breaks`, and asserts that the checker finds one of `anomalies` in each.
fn broken(anomalies: &[&str], breaks: impl Fn(&mut ChaCha8Rng, &mut Vec<Timed>) -> bool) {
    let mut broken = 0;
    for seed in 0..ROUNDS {
        let (mut rng, mut operations) = long(seed);
        if !breaks(&mut rng, &mut operations) {
            continue;
        }
        broken += 1;
        match check_events(&run(&operations)).part.outcome {
            Outcome::Violated { finding, .. } => assert!(
                anomalies.contains(&finding.anomaly.as_str()),
                "seed {seed}: {finding:?}"
            ),
            other => panic!("seed {seed}: {anomalies:?} was not found: {other:?}"),
        }
    }
    assert!(
        broken > ROUNDS / 2,
        "only {broken} histories could be corrupted this way"
    );
}

fn is_ok(operation: &Timed) -> bool {
    operation.kind == "ok"
}

/// Returns (value, start, finish) for each acknowledged blind write.
fn writes(operations: &[Timed]) -> Vec<(i64, u64, u64)> {
    let writes = operations.iter().filter(|op| is_ok(op));
    writes
        .filter_map(|op| match op.act {
            Act::Write(value) => Some((value, op.start, op.finish)),
            _ => None,
        })
        .collect()
}

/// Returns the index of a random acknowledged operation that satisfies `pick`.
fn some(
    rng: &mut ChaCha8Rng,
    operations: &[Timed],
    pick: impl Fn(&Timed) -> bool,
) -> Option<usize> {
    let fitting: Vec<usize> = (0..operations.len())
        .filter(|&at| is_ok(&operations[at]) && pick(&operations[at]))
        .collect();
    fitting.choose(rng).copied()
}

fn is_read(operation: &Timed) -> bool {
    matches!(operation.act, Act::Read(_))
}

fn set(operation: &mut Timed, seen: Option<i64>) {
    match &mut operation.act {
        Act::Read(value) | Act::Swap(_, value) => *value = seen,
        other => panic!("{other:?} does not read a value"),
    }
}

/// Returns a value that was definitely overwritten before `start`.
fn overwritten(rng: &mut ChaCha8Rng, operations: &[Timed], start: u64) -> Option<i64> {
    let writes = writes(operations);
    let (_, between, _) = writes.iter().filter(|w| w.2 < start).max_by_key(|w| w.1)?;
    let old: Vec<i64> = writes
        .iter()
        .filter(|w| w.2 < *between)
        .map(|w| w.0)
        .collect();
    old[old.len().saturating_sub(20)..].choose(rng).copied()
}

#[test]
fn intact_histories_are_valid() {
    for seed in 0..ROUNDS {
        assert!(is_valid(&run(&long(seed).1)), "seed {seed}");
    }
}

/// A third of the operations are compare-and-sets, and most of them are rejected. The history must still be decided,
/// despite many clients and many pending operations.
#[test]
fn long_histories_with_rejected_cas_are_decided() {
    for seed in 0..ROUNDS {
        let events = run(&correct_register(seed, 20_000, 64).1);
        let refused = check_events(&events).refused;
        assert!(refused > 1_000, "{refused}");
        assert!(is_valid(&events), "seed {seed}");
    }
}

#[test]
fn stale_read() {
    broken(&["stale-read"], |rng, operations| {
        let Some(at) = some(rng, operations, is_read) else {
            return false;
        };
        let Some(old) = overwritten(rng, operations, operations[at].start) else {
            return false;
        };
        set(&mut operations[at], Some(old));
        true
    });
}

#[test]
fn read_of_nil_after_writes() {
    broken(&["stale-read"], |rng, operations| {
        let late = operations.len() as u64 * 500;
        let Some(at) = some(rng, operations, |op| is_read(op) && op.start > late) else {
            return false;
        };
        set(&mut operations[at], None);
        true
    });
}

/// An acknowledged write is lost, so reads return an earlier value instead.
#[test]
fn lost_write() {
    broken(&["stale-read", "lost-update"], |rng, operations| {
        let writes = writes(operations);
        let lost = writes.iter().find(|&&(value, _, finish)| {
            operations.iter().any(|op| {
                op.start > finish
                    && is_ok(op)
                    && matches!(op.act, Act::Read(Some(seen)) if seen == value)
            })
        });
        let Some(&(lost, start, _)) = lost else {
            return false;
        };
        let old: Vec<i64> = writes.iter().filter(|w| w.2 < start).map(|w| w.0).collect();
        let Some(&old) = old.choose(rng) else {
            return false;
        };
        for operation in operations.iter_mut() {
            match &mut operation.act {
                Act::Read(seen) | Act::Swap(_, seen) if *seen == Some(lost) => *seen = Some(old),
                _ => {}
            }
        }
        true
    });
}

/// The results of two sequential reads are swapped.
#[test]
fn swapped_order() {
    broken(&["future-read", "stale-read"], |rng, operations| {
        let writes = writes(operations);
        for _ in 0..100 {
            let Some(&(value, start, _)) = writes.choose(rng) else {
                return false;
            };
            let early = some(rng, operations, |op| is_read(op) && op.finish < start);
            let late = some(
                rng,
                operations,
                |op| matches!(op.act, Act::Read(Some(seen)) if seen == value),
            );
            if let (Some(early), Some(late)) = (early, late)
                && let Act::Read(before) = operations[early].act
            {
                set(&mut operations[early], Some(value));
                set(&mut operations[late], before);
                return true;
            }
        }
        false
    });
}

#[test]
fn lost_update() {
    broken(&["lost-update"], |rng, operations| {
        let seen = |op: &Timed| match op.act {
            Act::Swap(_, old) => old,
            _ => None,
        };
        let Some(first) = some(rng, operations, |op| seen(op).is_some()) else {
            return false;
        };
        let Some(second) = some(rng, operations, |op| {
            matches!(op.act, Act::Swap(..)) && op.start != operations[first].start
        }) else {
            return false;
        };
        let old = seen(&operations[first]);
        set(&mut operations[second], old);
        true
    });
}

#[test]
fn swap_applied_twice() {
    broken(&["duplicate-swap"], |rng, operations| {
        let swaps = |op: &Timed| matches!(op.act, Act::Swap(..));
        let Some(at) = some(rng, operations, swaps) else {
            return false;
        };
        let Act::Swap(value, _) = operations[at].act else {
            return false;
        };
        set(&mut operations[at], Some(value));
        true
    });
}

#[test]
fn dirty_read() {
    broken(&["dirty-read"], |rng, operations| {
        let failed = operations.iter().find_map(|op| match op.act {
            Act::Write(value) if op.kind == "fail" => Some(value),
            _ => None,
        });
        let Some(at) = some(rng, operations, is_read) else {
            return false;
        };
        set(&mut operations[at], failed);
        failed.is_some()
    });
}

#[test]
fn thin_air() {
    broken(&["thin-air"], |rng, operations| {
        let Some(at) = some(rng, operations, is_read) else {
            return false;
        };
        set(&mut operations[at], Some(1_000_000));
        true
    });
}

/// Arbitrary events give a verdict or an error, and the result is deterministic.
#[test]
fn arbitrary_events_never_panic() {
    let mut rng = ChaCha8Rng::seed_from_u64(7);
    for _ in 0..20_000 {
        let mut events = run(&history(&mut rng, ModelName::CasRegister));
        for _ in 0..rng.random_range(0..3) {
            let at = rng.random_range(0..events.len());
            match rng.random_range(0..4) {
                0 => drop(events.remove(at)),
                1 => events.push(events[at].clone()),
                2 => {
                    let to = rng.random_range(0..events.len());
                    events.swap(at, to);
                }
                _ => {
                    if let Event::Op(op) = &mut events[at] {
                        op.process = rng.random_range(0..4);
                        op.index = rng.random_range(0..40);
                    }
                }
            }
        }
        assert_eq!(check(&events), check(&events));
    }
}

fn timed(start: u64, finish: u64, act: Act) -> Timed {
    Timed {
        start,
        finish,
        kind: "ok",
        act,
    }
}

/// Converts the operations to events on register 1, except for the last one, which is on register 2.
fn on_two_registers(operations: &[Timed]) -> Vec<Event> {
    let last = operations.len() - 1;
    let text = edn_with(operations, |at, value| {
        format!("{value}, :key {}", if at == last { 2 } else { 1 })
    });
    events::read(reader(&text))
}

#[test]
fn keys_are_checked_separately() {
    let events = on_two_registers(&[
        timed(0, 1, Act::Write(1)),
        timed(6, 7, Act::Read(Some(1))),
        timed(4, 5, Act::Read(Some(1))),
    ]);
    let reports = check(&events).unwrap();
    let verdict = |r: &RegisterReport| {
        (
            r.key,
            r.part.operations,
            matches!(r.part.outcome, Outcome::Valid { .. }),
        )
    };
    let verdicts: Vec<(u64, u64, bool)> = reports.iter().map(verdict).collect();
    assert_eq!(verdicts, [(1, 2, true), (2, 1, false)]);
    assert_eq!(check(&[]), Ok(Vec::new()));
}

/// Twenty concurrent writers of a few values exhaust a small budget.
#[test]
fn exhausted_budget_is_undecided_and_reports_where() {
    let writer = |i: u64| timed(i, 1_000 + i, Act::Write(i as i64 % 5));
    let mut operations: Vec<Timed> = (0..20).map(writer).collect();
    operations.extend([
        timed(30, 1_100, Act::Read(Some(3))),
        timed(2_000, 2_001, Act::Read(Some(7))),
        timed(500, 1_500, Act::Write(7)),
        timed(0, 1, Act::Write(1)),
    ]);
    let reports = check_run(&on_two_registers(&operations), 10).unwrap();
    let Outcome::Undecided { reason } = &reports[0].part.outcome else {
        panic!("{reports:?}");
    };
    for message in [
        "key 1",
        "value 3 was read and has more than one writer",
        "gave up between",
        "concurrent operations",
    ] {
        assert!(reason.contains(message), "{reason}");
    }
}

#[test]
fn verifier_rejects_invalid_witnesses() {
    let operation_with = |start, kind, act| Timed {
        kind,
        ..timed(start, start + 1, act)
    };
    let events = on_two_registers(&[
        timed(0, 1, Act::Write(1)),
        timed(2, 3, Act::Write(2)),
        operation_with(3, "", Act::Write(4)),
        timed(4, 5, Act::Read(Some(2))),
        operation_with(6, "fail", Act::Write(3)),
        timed(8, 9, Act::Write(9)),
    ]);
    for good in [&[0, 2, 5][..], &[0, 2, 5, 3], &[0, 3, 2, 5]] {
        assert_eq!(verify(&events, 1, good), Ok(()));
    }
    for (bad, message) in [
        (&[0, 2][..], "missing"),
        (&[0, 2, 5, 5], "twice"),
        (&[0, 2, 5, 7], "failed"),
        (&[0, 2, 5, 9], "not an invocation on key 1"),
        (&[2, 0, 5], "completed before"),
        (&[0, 2, 3, 5], "is impossible"),
        (&[0, 2, 5, 77], "not an invocation"),
    ] {
        let error = verify(&events, 1, bad).unwrap_err();
        assert!(error.contains(message), "{bad:?}: {error}");
    }
}
