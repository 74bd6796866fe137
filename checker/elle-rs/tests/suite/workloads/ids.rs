//! Compares `unique-ids` with its definition.

use elle_rs::workloads::{Model, Options};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::claims::compare;
use super::timed::{Timed, answer, moments};

fn draw(rng: &mut ChaCha8Rng) -> Vec<Timed> {
    let count = rng.random_range(1..=6);
    let ids = rng.random_range(2..40);
    let intervals = moments(rng, count).into_iter();
    let operations = intervals.map(|[start, stop]| {
        let id = rng.random_range(0..ids);
        Timed {
            process: None,
            function: "generate",
            input: "nil".to_owned(),
            output: if id == 0 {
                "nil".to_owned()
            } else {
                format!("[:n{} {id}]", id % 2)
            },
            answer: answer(rng),
            start,
            stop,
        }
    });
    operations.collect()
}

fn defined(operations: &[Timed]) -> &'static str {
    let ids = operations
        .iter()
        .filter(|one| one.is_ok())
        .map(|one| &one.output);
    let ids: Vec<&String> = ids.collect();
    let is_twice =
        |id: &&String| *id != "nil" && ids.iter().filter(|other| other == &id).count() > 1;
    if ids.iter().any(is_twice) {
        return "violated";
    }
    let has_nil = ids.iter().any(|id| *id == "nil");
    if has_nil || ids.len() < 2 {
        "undecided"
    } else {
        "valid"
    }
}

#[test]
fn unique_ids_match_definition() {
    let options = Options::new(Model::UniqueIds);
    compare(&options, &["duplicated"], draw, defined);
}
