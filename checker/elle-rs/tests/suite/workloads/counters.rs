//! Compares `eventual-counter` and `counter-bounds` with their definitions.

use elle_rs::workloads::{Model, Options};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::claims::compare;
use super::timed::{Completion, Timed, answer, by_last, last_in_some_order, moments};

const INITIAL: i64 = 4;

fn draw(rng: &mut ChaCha8Rng) -> Vec<Timed> {
    let count = rng.random_range(2..=6);
    let intervals = moments(rng, count);
    let end = 2 * count;
    let at_the_end = rng.random_bool(0.6).then_some([end, end + 1]);
    let mut operations: Vec<Timed> = Vec::new();
    for [start, stop] in intervals.into_iter().chain(at_the_end) {
        let function = match rng.random_range(0..5) {
            _ if start == end => "read",
            0 | 1 => "read",
            2 => "dec",
            3 => "inc",
            _ => "add",
        };
        let amount = rng.random_range(0..=3).to_string();
        operations.push(Timed {
            process: None,
            function,
            input: if function == "read" {
                "nil".to_owned()
            } else {
                amount
            },
            output: "nil".to_owned(),
            answer: if start == end {
                Completion::Ok
            } else {
                answer(rng)
            },
            start,
            stop,
        });
    }
    let others = operations.clone();
    let errs = rng.random_range(0.0..0.3);
    for read in operations.iter_mut().filter(|one| one.function == "read") {
        let sum = others
            .iter()
            .filter(|one| one.may_be() && one.started_before(read));
        let sum: i64 = sum.map(amount).sum::<i64>() + INITIAL;
        let error = if rng.random_bool(errs) {
            rng.random_range(-3..=3)
        } else {
            0
        };
        read.output = (sum + error).to_string();
    }
    operations
}

fn amount(operation: &Timed) -> i64 {
    let amount = operation.input.parse().unwrap_or(0);
    if operation.function == "dec" {
        -amount
    } else {
        amount
    }
}

fn reads(operations: &[Timed]) -> Vec<&Timed> {
    let reads = operations
        .iter()
        .filter(|one| one.function == "read" && one.is_ok());
    reads.collect()
}

/// Returns the sum of every subset of the additions that contains all required additions.
fn sums(operations: &[Timed], read: &Timed, may_lag: bool) -> Vec<i64> {
    let additions = operations
        .iter()
        .filter(|one| one.function != "read" && one.may_be());
    let additions: Vec<&Timed> = additions.filter(|one| one.started_before(read)).collect();
    let is_needed = |one: &Timed| !may_lag && one.is_ok() && one.is_before(read);
    let choices = (0..1u32 << additions.len()).filter_map(|choice| {
        let chosen = |at: usize| choice & (1 << at) != 0;
        let mut all = additions.iter().enumerate();
        let is_allowed = all.all(|(at, one)| chosen(at) || !is_needed(one));
        let taken = additions.iter().enumerate().filter(|(at, _)| chosen(*at));
        is_allowed.then(|| INITIAL + taken.map(|(_, one)| amount(one)).sum::<i64>())
    });
    choices.collect()
}

/// Returns whether the read lies between the smallest and the largest possible sum.
fn is_possible(operations: &[Timed], read: &Timed, may_lag: bool) -> bool {
    let sums = sums(operations, read, may_lag);
    let value: i64 = read.output.parse().unwrap();
    sums.iter().any(|&sum| sum <= value) && sums.iter().any(|&sum| sum >= value)
}

/// Returns whether the history is vacuous because nothing was added or nothing was read.
fn is_silent(operations: &[Timed]) -> bool {
    let changes = |one: &Timed| one.may_be() && amount(one) != 0;
    !operations.iter().any(changes) || reads(operations).is_empty()
}

fn bounds(operations: &[Timed]) -> &'static str {
    let mut reads = reads(operations).into_iter();
    if !reads.all(|read| is_possible(operations, read, false)) {
        return "violated";
    }
    if is_silent(operations) {
        "undecided"
    } else {
        "valid"
    }
}

fn eventual(operations: &[Timed]) -> &'static str {
    let reads = reads(operations);
    if !reads.iter().all(|read| is_possible(operations, read, true)) {
        return "violated";
    }
    let last = last_in_some_order(&reads);
    let verdict = by_last(&last, |read| {
        !sums(operations, read, false).contains(&read.output.parse().unwrap())
    });
    let is_late = |one: &Timed| {
        one.is_ok() && amount(one) != 0 && !last.iter().any(|read| one.is_before(read))
    };
    let is_open = operations.iter().any(is_late) || is_silent(operations);
    if verdict == "valid" && is_open {
        "undecided"
    } else {
        verdict
    }
}

#[test]
fn counters_match_definitions() {
    let patterns = ["out-of-bounds"];
    let options = |model| Options::new(model).starting_at(INITIAL);
    compare(&options(Model::CounterBounds), &patterns, draw, bounds);
    compare(&options(Model::EventualCounter), &patterns, draw, eventual);
}
