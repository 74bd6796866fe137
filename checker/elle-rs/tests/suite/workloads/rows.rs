//! Compares `comments`, `sequential` and `adya-g2` with their definitions.

use elle_rs::workloads::{Model, Options};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::claims::{compare, compare_generated};
use super::timed::{Timed, answer, moments};

const ROWS: [&str; 4] = ["1", "2", "3", "4"];

fn timed(
    rng: &mut ChaCha8Rng,
    function: &'static str,
    [start, stop]: [usize; 2],
    [input, output]: [String; 2],
) -> Timed {
    Timed {
        process: None,
        function,
        input,
        output,
        answer: answer(rng),
        start,
        stop,
    }
}

/// Generates writes, and reads that return most of the rows written so far.
fn comments(rng: &mut ChaCha8Rng) -> Vec<Timed> {
    let count = rng.random_range(3..=8);
    let forgets = rng.random_range(0.0..0.3);
    let mut operations = Vec::new();
    for interval in moments(rng, count) {
        let row = ROWS[rng.random_range(0..ROWS.len())].to_owned();
        let is_read = rng.random_bool(0.35);
        let (function, input) = if is_read {
            ("read", "nil".to_owned())
        } else {
            ("write", row.clone())
        };
        operations.push(timed(rng, function, interval, [input, row]));
    }
    let writes = operations.clone();
    for read in operations.iter_mut().filter(|one| one.function == "read") {
        let is_written = |row: &&&str| {
            let mut writes = writes.iter().filter(|write| write.input == **row);
            writes.any(|write| write.may_be() && write.started_before(read))
        };
        let mut seen: Vec<&str> = ROWS.iter().filter(is_written).copied().collect();
        seen.retain(|_| !rng.random_bool(forgets));
        if rng.random_bool(0.01) {
            seen.push("4");
        }
        seen.dedup();
        read.output = format!("#{{{}}}", seen.join(" "));
    }
    operations
}

fn comments_defined(operations: &[Timed]) -> &'static str {
    let writes = |row: &str| {
        let writes = operations
            .iter()
            .filter(|one| one.function == "write" && one.may_be());
        writes
            .filter(|one| one.input == row)
            .collect::<Vec<&Timed>>()
    };
    let mut is_silent = true;
    for read in operations
        .iter()
        .filter(|one| one.function == "read" && one.is_ok())
    {
        for seen in ROWS.into_iter().filter(|row| read.output.contains(row)) {
            if !writes(seen).iter().any(|write| write.started_before(read)) {
                return "violated";
            }
            for before in ROWS {
                let precedes = writes(before).iter().any(|first| {
                    first.is_ok() && writes(seen).iter().all(|then| first.is_before(then))
                });
                if precedes && !read.output.contains(before) {
                    return "violated";
                }
                is_silent &= !precedes;
            }
        }
    }
    if is_silent { "undecided" } else { "valid" }
}

/// Generates writes of keys, and reads of three rows per key. A read usually returns a prefix of the rows in
/// insertion order.
fn sequential(rng: &mut ChaCha8Rng) -> Vec<Timed> {
    let count = rng.random_range(2..=6);
    let errs = rng.random_range(0.0..0.2);
    let mut operations = Vec::new();
    for interval in moments(rng, count) {
        let key = rng.random_range(0..2);
        let inserted = rng.random_range(0..=3);
        let rows = (0..3).rev().map(|row| {
            if (row < inserted) != rng.random_bool(errs) {
                format!("\"{key}_{row}\"")
            } else {
                "nil".to_owned()
            }
        });
        let rows: Vec<String> = rows.collect();
        let (function, output) = if rng.random() {
            ("read", format!("[{key} [{}]]", rows.join(" ")))
        } else {
            ("write", key.to_string())
        };
        operations.push(timed(rng, function, interval, [key.to_string(), output]));
    }
    operations
}

fn sequential_defined(operations: &[Timed]) -> &'static str {
    let mut is_silent = true;
    for read in operations
        .iter()
        .filter(|one| one.function == "read" && one.is_ok())
    {
        let rows = read
            .output
            .split(['[', ' ', ']'])
            .filter(|token| !token.is_empty())
            .skip(1);
        let rows: Vec<bool> = rows.map(|row| row != "nil").collect();
        let is_wrong = (0..3).any(|later| rows[later] && !rows[later..].iter().all(|&row| row));
        let mut writes = operations.iter().filter(|one| one.function == "write");
        let is_written = writes.any(|write| write.input == read.input && write.start < read.stop);
        if is_wrong || (rows.contains(&true) && !is_written) {
            return "violated";
        }
        is_silent &= !rows[1];
    }
    if is_silent { "undecided" } else { "valid" }
}

fn inserts(rng: &mut ChaCha8Rng) -> Vec<Timed> {
    let count = rng.random_range(1..=6);
    let mut operations = Vec::new();
    for interval in moments(rng, count) {
        let value = format!("[{} [nil {}]]", rng.random_range(0..9), operations.len());
        let mut insert = timed(rng, "insert", interval, [value.clone(), value]);
        if rng.random() {
            insert.answer = super::timed::Completion::Fail;
        }
        operations.push(insert);
    }
    operations
}

fn inserts_defined(operations: &[Timed]) -> &'static str {
    let of_key = |key: char| {
        let inserts = operations
            .iter()
            .filter(move |one| one.input.chars().nth(1) == Some(key));
        let ok = inserts.clone().filter(|one| one.is_ok()).count();
        (ok, inserts.filter(|one| !one.may_be()).count())
    };
    let keys: Vec<(usize, usize)> = ('0'..='9').map(of_key).collect();
    if keys.iter().any(|&(ok, _)| ok > 1) {
        return "violated";
    }
    let is_decided = keys.iter().any(|&(ok, refused)| ok == 1 && refused > 0);
    if is_decided { "valid" } else { "undecided" }
}

#[test]
fn comments_match_definition() {
    let options = Options::new(Model::Comments);
    let patterns = ["causal-reverse", "unexpected"];
    compare(&options, &patterns, comments, comments_defined);
}

#[test]
fn sequential_matches_definition() {
    let options = Options::new(Model::Sequential);
    let keys = [Some("0"), Some("1")];
    let patterns = ["out-of-order", "unexpected"];
    compare_generated(
        &options,
        &patterns,
        &keys,
        sequential,
        Timed::clone,
        sequential_defined,
    );
}

#[test]
fn adya_g2_matches_definition() {
    let options = Options::new(Model::AdyaG2);
    let keys = ["0", "1", "2", "3"].map(Some);
    compare_generated(
        &options,
        &["G2"],
        &keys,
        inserts,
        Timed::clone,
        inserts_defined,
    );
}
