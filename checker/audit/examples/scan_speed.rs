//! Benchmark for `scripts/measure/scan-speed.sh`, which compares the scanner with `grep`.
//!
//! `make DIRECTORY MEGABYTES CANARIES` writes a `patterns` file and one input file per kind of content.
//! `scan FILE CANARIES` prints the wall-clock time and CPU time in milliseconds, and the number of hits.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::Instant;

use keyquake_audit::{Canaries, Canary, ClearAllowed, Needles, spellings};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

const SEED: u64 = 1;
const CONTENTS: [(&str, &[u8]); 4] = [
    ("ciphertext", b""),
    (
        "base64",
        b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/",
    ),
    ("letters", b"abcdefghijklmnopqrstuvwxyz234567"),
    // Simulates an unencrypted disk, with a canary every 100 bytes.
    ("clear", b"\0"),
];
/// The distance in bytes between canaries in the plaintext file.
const APART: usize = 100;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["make", dir, megabytes, canaries] => {
            make(Path::new(dir), megabytes.parse()?, canaries.parse()?)
        }
        ["scan", file, canaries] => scan(Path::new(file), canaries.parse()?),
        _ => Err("usage: `scan_speed make DIRECTORY MEGABYTES CANARIES` or `scan_speed scan FILE CANARIES`".into()),
    }
}

fn make(dir: &Path, megabytes: u64, canaries: u64) -> Result<(), Box<dyn std::error::Error>> {
    let canary = Canary::of_seed(SEED);
    let all: Vec<_> = (0..canaries).map(|value| canary.canary(1, value)).collect();
    fs::write(dir.join("patterns"), all.join(&b'\n'))?;
    for (name, alphabet) in CONTENTS {
        let mut rng = ChaCha8Rng::seed_from_u64(SEED);
        let mut file = BufWriter::new(File::create(dir.join(name))?);
        let mut bytes = vec![0; 1_000_000];
        for _ in 0..megabytes {
            rng.fill_bytes(&mut bytes);
            if alphabet.len() > 1 {
                let to_char = |byte: &mut u8| *byte = alphabet[usize::from(*byte) % alphabet.len()];
                bytes.iter_mut().for_each(to_char);
            }
            if name == "clear" {
                for row in bytes.as_chunks_mut::<APART>().0 {
                    let canary = &all[rng.next_u32() as usize % all.len()];
                    row[20..20 + canary.len()].copy_from_slice(canary);
                }
            }
            file.write_all(&bytes)?;
        }
        file.flush()?;
    }
    Ok(())
}

fn scan(file: &Path, planted: u64) -> Result<(), Box<dyn std::error::Error>> {
    let mut canaries = Canaries::new(Canary::of_seed(SEED));
    (0..planted).for_each(|value| canaries.plant(1, value, ClearAllowed::Nowhere));
    let needles = Needles::new(Some(&canaries), spellings("KEK", &[7; 32]));
    let (started, spent) = (Instant::now(), cpu_time_ms()?);
    let mut hits = 0_u64;
    needles.each_in_file(file, |_, _| hits += 1)?;
    let spent = cpu_time_ms()? - spent;
    println!("{} {spent} {hits}", started.elapsed().as_millis());
    Ok(())
}

/// Returns this thread's CPU time in milliseconds. Unlike wall-clock time, it excludes time spent waiting for a CPU.
fn cpu_time_ms() -> Result<u64, Box<dyn std::error::Error>> {
    let schedstat = fs::read_to_string("/proc/thread-self/schedstat")?;
    let nanoseconds: u64 = schedstat.split(' ').next().unwrap_or_default().parse()?;
    Ok(nanoseconds / 1_000_000)
}
