//! Mutates the seeds of every format, and checks that the readers never panic. `cargo fuzz` starts from the same
//! seeds (see `.fuzz/`).

use std::path::Path;

use elle_rs::history::stream::{Calls, Format};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{layouts, reader};
use crate::common::rounds::rounds;

const ROUNDS: usize = 20_000;

fn seeds(format: &str) -> Vec<Vec<u8>> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join(".fuzz/seeds")
        .join(format);
    let mut paths: Vec<_> = std::fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    paths.sort();
    assert!(paths.len() >= 3, "{format} has only {paths:?}");
    paths
        .iter()
        .map(|path| std::fs::read(path).unwrap())
        .collect()
}

fn mutate(rng: &mut ChaCha8Rng, seeds: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = seeds[rng.random_range(0..seeds.len())].clone();
    for _ in 0..rng.random_range(1..=4) {
        let at = rng.random_range(0..=bytes.len());
        match rng.random_range(0..6) {
            0 => bytes.truncate(at),
            1 => bytes.insert(at, rng.random()),
            2 => {
                let chunk: &[u8] = [
                    &b"{"[..],
                    b"}",
                    b"[",
                    b"]",
                    b"(",
                    b"#{",
                    b"#_",
                    b"\"",
                    b"\\",
                    b";",
                    b"\n",
                    b"nil",
                    b":",
                    b"\t",
                    b"-9223372036854775808",
                    b"\xc3",
                ][rng.random_range(0..16)];
                bytes.splice(at..at, chunk.iter().copied());
            }
            3 => {
                let end = rng.random_range(at..=bytes.len());
                bytes.drain(at..end.min(at + 40));
            }
            4 => {
                let other = &seeds[rng.random_range(0..seeds.len())];
                let from = rng.random_range(0..=other.len());
                let chunk = other[from..other.len().min(from + 60)].to_vec();
                bytes.splice(at..at, chunk);
            }
            _ if at < bytes.len() => bytes[at] ^= 1 << rng.random_range(0..8),
            _ => {}
        }
    }
    bytes
}

fn survives(format: Format, dir: &str) {
    let seeds = seeds(dir);
    let mut rng = ChaCha8Rng::seed_from_u64(9);
    let (mut accepted, mut refused) = (0, 0);
    for round in 0..ROUNDS {
        let bytes = mutate(&mut rng, &seeds);
        // Half of the rounds use format detection.
        let format = (round % 2 == 0).then_some(format);
        let Ok(reader) = reader(&bytes, format) else {
            refused += 1;
            continue;
        };
        let mut calls = Calls::new(reader);
        loop {
            match calls.next_call() {
                Ok(Some(call)) => {
                    let _ = call.output.display(call.symbols).to_string();
                }
                Ok(None) => {
                    accepted += 1;
                    break;
                }
                Err(_) => {
                    refused += 1;
                    break;
                }
            }
        }
    }
    println!("{dir}: {accepted} read, {refused} rejected");
    assert!(
        accepted > ROUNDS / 20 && refused > ROUNDS / 20,
        "{dir}: {accepted}, {refused}"
    );
}

#[test]
fn edn() {
    survives(Format::Edn, "edn");
}

#[test]
fn json() {
    survives(Format::Json, "json");
}

#[test]
fn porcupine() {
    survives(Format::Porcupine, "porcupine");
}

#[test]
fn keyquake() {
    survives(Format::Keyquake, "keyquake");
}

/// Each line of a mutated log is read, counted as skipped, or rejected. Set `KEYQUAKE_ROUNDS` to fuzz for longer.
#[test]
fn text_layouts() {
    let mut rng = ChaCha8Rng::seed_from_u64(76);
    let mut seeds = Vec::new();
    for model in layouts::models() {
        let events = layouts::generate(&mut rng, model, 0.3);
        seeds.extend(layouts::texts(&mut rng, &events[events.len() - 6..]).map(String::into_bytes));
    }
    let (total, mut accepted) = (rounds(5_000), 0);
    for round in 0..total {
        let bytes = mutate(&mut rng, &seeds);
        let Ok(mut reader) = reader(&bytes, (round % 2 == 0).then_some(Format::Porcupine)) else {
            continue;
        };
        let mut entries = 0;
        while let Ok(Some(_)) = reader.next_entry() {
            entries += 1;
        }
        if let Some(counts) = reader.line_counter().counts() {
            let lines = bytes.split_inclusive(|&byte| byte == b'\n').count() as u64;
            assert_eq!(
                (counts.read, counts.skipped),
                (entries, lines - entries),
                "{}",
                bytes.escape_ascii()
            );
            accepted += 1;
        }
    }
    assert!(accepted > total / 10, "{accepted} of {total}");
}
