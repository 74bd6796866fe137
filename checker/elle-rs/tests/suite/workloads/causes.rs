//! Compares `causal` with its definition: some order of a read's causal predecessors must explain the read.

use elle_rs::workloads::{Model, Options};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::claims::compare_generated;
use super::timed::{Completion, Timed, answer};

/// Generates the operations of three sequential processes. A read returns any value written so far, usually a recent
/// one.
fn draw(rng: &mut ChaCha8Rng) -> Vec<Timed> {
    let count = rng.random_range(2..=7);
    let mut processes = [0, 1, 2];
    let mut operations: Vec<Timed> = Vec::new();
    let mut written: [Vec<usize>; 2] = Default::default();
    for number in 0..count {
        let client = rng.random_range(0..3);
        let register: usize = rng.random_range(0..2);
        let is_write = rng.random_bool(0.45);
        let value = if is_write {
            written[register].push(number + 1);
            number + 1
        } else {
            let back = [0, 0, 0, 0, 1, 1, 2, 3][rng.random_range(0..8)];
            let seen = written[register].iter().rev().nth(back);
            // Occasionally read a value that is written later or never.
            if rng.random_bool(0.05) {
                rng.random_range(1..=count)
            } else {
                seen.copied().unwrap_or(0)
            }
        };
        let request = if is_write {
            value.to_string()
        } else {
            "nil".to_owned()
        };
        let operation = Timed {
            process: Some(processes[client]),
            function: if is_write { "write" } else { "read" },
            input: format!("[{register} {request}]"),
            output: format!("[{register} {value}]"),
            answer: answer(rng),
            start: 2 * number,
            stop: 2 * number + 1,
        };
        if operation.is_open() {
            processes[client] += 10;
        }
        operations.push(operation);
    }
    operations
}

/// Returns the register and the value of an operation.
fn held(operation: &Timed) -> [usize; 2] {
    let response = if operation.function == "write" {
        &operation.input
    } else {
        &operation.output
    };
    let numbers = response
        .split(['[', ' ', ']'])
        .filter_map(|token| token.parse().ok());
    numbers.collect::<Vec<usize>>().try_into().unwrap()
}

/// Returns whether some causal order of the operations in `past` leaves the value `seen` in its register.
fn explains(
    past: &[usize],
    causes: &[Vec<bool>],
    all: &[&Timed],
    seen: [usize; 2],
    now: usize,
) -> bool {
    if past.is_empty() {
        return seen[1] == now;
    }
    past.iter().any(|&next| {
        if past
            .iter()
            .any(|&other| other != next && causes[other][next])
        {
            return false;
        }
        let [register, value] = held(all[next]);
        let writes = all[next].function == "write" && register == seen[0];
        let rest: Vec<usize> = past
            .iter()
            .copied()
            .filter(|&other| other != next)
            .collect();
        explains(&rest, causes, all, seen, if writes { value } else { now })
    })
}

fn defined(operations: &[Timed]) -> &'static str {
    let counts =
        |one: &&Timed| one.is_ok() || (one.function == "write" && one.answer != Completion::Fail);
    let all: Vec<&Timed> = operations.iter().filter(counts).collect();
    let is_write = |at: usize| all[at].function == "write";
    let mut causes = vec![vec![false; all.len()]; all.len()];
    for one in 0..all.len() {
        for other in 0..all.len() {
            let session = one < other && all[one].process == all[other].process;
            let is_read = is_write(one) && !is_write(other) && held(all[one]) == held(all[other]);
            causes[one][other] = session || is_read;
        }
    }
    for middle in 0..all.len() {
        for one in 0..all.len() {
            for other in 0..all.len() {
                causes[one][other] |= causes[one][middle] && causes[middle][other];
            }
        }
    }
    let mut is_silent = true;
    for read in (0..all.len()).filter(|&at| !is_write(at)) {
        let past: Vec<usize> = (0..all.len())
            .filter(|&other| causes[other][read])
            .collect();
        if !explains(&past, &causes, &all, held(all[read]), 0) {
            return "violated";
        }
        is_silent &= held(all[read])[1] == 0;
    }
    if is_silent { "undecided" } else { "valid" }
}

#[test]
fn causal_matches_definition() {
    let options = Options::new(Model::Causal);
    let patterns = ["ThinAirRead", "WriteCOInitRead", "WriteCORead", "CyclicCO"];
    let keys = [Some("0"), Some("1")];
    compare_generated(&options, &patterns, &keys, draw, Timed::clone, defined);
}
