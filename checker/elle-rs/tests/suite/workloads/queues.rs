//! Compares `total-queue` with its definition.

use elle_rs::workloads::{Model, Options};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::claims::compare;
use super::timed::{Completion, Timed, answer, moments};

fn draw(rng: &mut ChaCha8Rng) -> Vec<Timed> {
    let count = rng.random_range(2..=7);
    let intervals = moments(rng, count);
    let end = 2 * count;
    let at_the_end = rng.random_bool(0.7).then_some([end, end + 1]);
    let values = rng.random_range(2..6);
    let mut operations: Vec<Timed> = Vec::new();
    for [start, stop] in intervals.into_iter().chain(at_the_end) {
        let function = match rng.random_range(0..9) {
            _ if start == end => "drain",
            0 => "drain",
            1..5 => "dequeue",
            _ => "enqueue",
        };
        let is_enqueue = function == "enqueue";
        let value = rng.random_range(1..=values).to_string();
        operations.push(Timed {
            process: None,
            function,
            input: if is_enqueue { value } else { "nil".to_owned() },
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
    // Every enqueued value is dequeued, except for injected errors.
    let errs = rng.random_range(0.0..0.2);
    let enqueues = operations
        .iter()
        .filter(|one| one.function == "enqueue" && one.may_be());
    let mut inside: Vec<Timed> = enqueues.cloned().collect();
    let mut order: Vec<usize> = (0..operations.len()).collect();
    order.sort_by_key(|&at| operations[at].stop);
    for at in order {
        let taker = &mut operations[at];
        if taker.function == "enqueue" || !taker.is_ok() {
            continue;
        }
        let limit = if taker.function == "drain" {
            usize::MAX
        } else {
            1
        };
        let mut taken = Vec::new();
        inside.retain(|put| {
            let takes = taken.len() < limit && put.started_before(taker);
            if takes && !rng.random_bool(errs) {
                taken.push(put.input.clone());
            }
            !takes || rng.random_bool(errs / 4.0)
        });
        if rng.random_bool(errs / 8.0) {
            taken = vec!["1".to_owned()];
        }
        taker.output = match (taker.function, &taken[..]) {
            ("drain", _) => format!("[{}]", taken.join(" ")),
            (_, []) => "nil".to_owned(),
            _ => taken.remove(0),
        };
    }
    operations
}

fn taken(operations: &[Timed]) -> Vec<(&Timed, &str)> {
    let takers = operations
        .iter()
        .filter(|one| one.function != "enqueue" && one.is_ok());
    let taken = takers.flat_map(|taker| {
        let values = taker
            .output
            .split(['[', ' ', ']'])
            .filter(|value| !value.is_empty() && *value != "nil");
        values.map(move |value| (taker, value))
    });
    taken.collect()
}

/// Tries every assignment of missing values to open operations that may have taken them. Returns the smallest number
/// of values that remain unassigned.
fn left_over(missing: usize, open: &[&Timed]) -> usize {
    match open {
        _ if missing == 0 => 0,
        [] => missing,
        [first, ..] if first.function == "drain" => 0,
        [_, rest @ ..] => left_over(missing - 1, rest).min(left_over(missing, rest)),
    }
}

fn defined(operations: &[Timed]) -> &'static str {
    let taken = taken(operations);
    let enqueues = |value: &str| {
        let enqueues = operations
            .iter()
            .filter(|one| one.function == "enqueue" && one.may_be());
        let of_value = enqueues.filter(|one| one.input == value);
        of_value.collect::<Vec<&Timed>>()
    };
    let is_explained = |(taker, value): &(&Timed, &str)| {
        enqueues(value).iter().any(|put| put.started_before(taker))
    };
    if !taken.iter().all(is_explained) {
        return "violated";
    }
    let found_empty = |one: &&Timed| {
        one.is_ok()
            && (one.function == "drain" || (one.function == "dequeue" && one.output == "nil"))
    };
    let empty: Vec<&Timed> = operations.iter().filter(found_empty).collect();
    let (mut removed, mut not_out, mut put_in) = (0, 0, 0);
    for value in ["1", "2", "3", "4", "5", "6"] {
        let times = taken.iter().filter(|(_, taken)| *taken == value).count();
        let acknowledged: Vec<&Timed> = enqueues(value)
            .into_iter()
            .filter(|one| one.is_ok())
            .collect();
        // If the queue was found empty, every copy of the value that was enqueued before then must have left it. Count
        // the copies that no known dequeue accounts for, and take the maximum over all such observations.
        let shown = empty.iter().map(|empty| {
            let before = acknowledged.iter().filter(|put| put.is_before(empty));
            before.count().saturating_sub(times)
        });
        removed += shown.max().unwrap_or(0);
        not_out += acknowledged.len().saturating_sub(times);
        put_in += acknowledged.len();
    }
    let open = operations
        .iter()
        .filter(|one| one.function != "enqueue" && one.is_open());
    let open: Vec<&Timed> = open.collect();
    if left_over(removed, &open) > 0 {
        return "violated";
    }
    if not_out > 0 || put_in + taken.len() == 0 {
        "undecided"
    } else {
        "valid"
    }
}

#[test]
fn total_queue_matches_definition() {
    let options = Options::new(Model::TotalQueue);
    compare(&options, &["lost", "unexpected"], draw, defined);
}
