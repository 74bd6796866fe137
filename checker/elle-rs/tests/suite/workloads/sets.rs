//! Compares `set-full` and `eventual-set` with their definitions.

use elle_rs::workloads::{Model, Options};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::claims::compare;
use super::timed::{Completion, Timed, answer, by_last, last_in_some_order, moments};

const ELEMENTS: [&str; 3] = ["1", "2", "3"];

/// Generates a few adds and reads. Most reads return most of the elements added so far, and half of the histories end
/// with a final read.
fn draw(rng: &mut ChaCha8Rng) -> Vec<Timed> {
    let count = rng.random_range(2..=7);
    let intervals = moments(rng, count);
    let [forgets, invents] = [rng.random_range(0.0..0.4), rng.random_range(0.0..0.05)];
    let mut operations: Vec<Timed> = Vec::new();
    for &[start, stop] in &intervals {
        let is_add = rng.random_bool(0.5);
        let element = ELEMENTS[rng.random_range(0..ELEMENTS.len())];
        operations.push(Timed {
            process: None,
            function: if is_add { "add" } else { "read" },
            input: if is_add { element } else { "nil" }.to_owned(),
            output: element.to_owned(),
            answer: answer(rng),
            start,
            stop,
        });
    }
    if rng.random_bool(0.5) {
        let end = 2 * count;
        operations.push(Timed {
            process: None,
            function: "read",
            input: "nil".to_owned(),
            output: String::new(),
            answer: Completion::Ok,
            start: end,
            stop: end + 1,
        });
    }
    let adds = operations.clone();
    for read in operations.iter_mut().filter(|one| one.function == "read") {
        let was_added = |element: &str| {
            let mut adds = adds
                .iter()
                .filter(|add| add.input == element && add.may_be());
            adds.any(|add| add.started_before(read))
        };
        let mut seen = Vec::new();
        for element in ELEMENTS {
            let chance = if was_added(element) {
                1.0 - forgets
            } else {
                invents
            };
            if rng.random_bool(chance) {
                seen.push(element);
            }
        }
        if rng.random_bool(0.01) {
            seen.extend(seen.clone());
        }
        read.output = format!("[{}]", seen.join(" "));
    }
    operations
}

fn has(read: &Timed, element: &str) -> bool {
    read.output.contains(element)
}

fn reads(operations: &[Timed]) -> Vec<&Timed> {
    let reads = operations
        .iter()
        .filter(|one| one.function == "read" && one.is_ok());
    reads.collect()
}

fn adds<'t>(operations: &'t [Timed], element: &str) -> Vec<&'t Timed> {
    let adds = operations
        .iter()
        .filter(|one| one.function == "add" && one.may_be());
    adds.filter(|add| add.input == element).collect()
}

/// Returns whether a read contains an element that can't have been added yet.
fn is_unexpected(operations: &[Timed], read: &Timed, element: &str) -> bool {
    let adds = adds(operations, element);
    has(read, element) && !adds.iter().any(|add| add.started_before(read))
}

fn full(operations: &[Timed]) -> &'static str {
    let reads = reads(operations);
    let mut verdicts = Vec::new();
    for element in ELEMENTS {
        if reads.iter().any(|read| {
            let twice = read.output.matches(element).count() > 1;
            twice || is_unexpected(operations, read, element)
        }) {
            return "violated";
        }
        let (seen, missed): (Vec<&Timed>, Vec<&Timed>) =
            reads.iter().partition(|read| has(read, element));
        let acknowledged = adds(operations, element)
            .into_iter()
            .filter(|add| add.is_ok());
        let known: Vec<&Timed> = acknowledged.chain(seen.iter().copied()).collect();
        // The relevant reads are those that contain the element, and those that started after it was known to exist.
        let missed = missed
            .into_iter()
            .filter(|read| known.iter().any(|one| one.is_before(read)));
        let informative: Vec<&Timed> = seen.into_iter().chain(missed).collect();
        verdicts.push(match (known.is_empty(), informative.is_empty()) {
            (true, _) => "nothing",
            (false, true) => "undecided",
            _ => by_last(&last_in_some_order(&informative), |read| {
                !has(read, element)
            }),
        });
    }
    gravest(&verdicts)
}

/// Returns the most severe of the elements' verdicts, or `undecided` if there are none.
fn gravest(verdicts: &[&str]) -> &'static str {
    let order = ["violated", "undecided", "valid"];
    let gravest = order.into_iter().find(|one| verdicts.contains(one));
    gravest.unwrap_or("undecided")
}

fn eventual(operations: &[Timed]) -> &'static str {
    let last = last_in_some_order(&reads(operations));
    let is_added_before = |element: &str, read: &Timed| {
        let adds = adds(operations, element);
        adds.iter().any(|add| add.is_ok() && add.is_before(read))
    };
    let is_wrong = |read: &Timed| {
        ELEMENTS.iter().any(|element| {
            is_unexpected(operations, read, element)
                || (!has(read, element) && is_added_before(element, read))
        })
    };
    let is_acknowledged = |element: &&&str| adds(operations, element).iter().any(|add| add.is_ok());
    let is_seen = |element: &&str| last.iter().any(|read| has(read, element));
    let verdict = by_last(&last, is_wrong);
    let mut acknowledged = ELEMENTS.iter().filter(is_acknowledged);
    if verdict == "valid" && (!acknowledged.all(is_seen) || !ELEMENTS.iter().any(is_seen)) {
        return "undecided";
    }
    verdict
}

#[test]
fn set_full_matches_definition() {
    let patterns = ["lost", "duplicated", "unexpected"];
    compare(&Options::new(Model::SetFull), &patterns, draw, full);
}

#[test]
fn eventual_set_matches_definition() {
    let patterns = ["lost", "unexpected"];
    compare(&Options::new(Model::EventualSet), &patterns, draw, eventual);
}
