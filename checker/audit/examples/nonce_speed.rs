//! Benchmark for `scripts/measure/nonce-registry.sh`. It fills a new nonce registry with (key, nonce) pairs, one batch per
//! simulated audit. `nonce_speed FILE PAIRS BATCH SHAPE` prints the wall-clock time and CPU time in milliseconds, the
//! file size in bytes, and the number of pairs.
//!
//! Shapes:
//!
//! - `dense`: consecutive counter values from three nodes.
//! - `gaps`: every fifth counter value, as after compactions.
//! - `again`: like `dense`, but half of each batch is already in the registry.
//! - `random`: random counter values, which no real store produces.

use std::path::Path;
use std::time::Instant;

use keyquake_audit::nonces::{KeyFingerprint, NonceRegistry, NonceSet, Pair};
use keyquake_audit::{Location, Place};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

const NODES: u64 = 3;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [file, pairs, batch, shape] = &args[..] else {
        return Err("usage: nonce_speed FILE PAIRS BATCH SHAPE".into());
    };
    let (pairs, batch): (u64, u64) = (pairs.parse()?, batch.parse()?);
    let mut registry = NonceRegistry::open(Path::new(file))?;
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let (mut clock_ms, mut cpu_ms) = (0, 0);
    let mut number = 0;
    while registry.pairs()? < pairs {
        let set = batch_of(number, batch, shape, &mut rng)?;
        let run = format!("20261130-02{number:04}-register-kill");
        // Do not time building the nonce set, because an audit does that even without a registry.
        let (started, spent) = (Instant::now(), cpu_time_ms()?);
        let added = registry.add(&run, &set)?;
        clock_ms += started.elapsed().as_millis();
        cpu_ms += cpu_time_ms()? - spent;
        if !added.reuses.is_empty() {
            return Err("the registry reported a false nonce reuse".into());
        }
        number += 1;
    }
    let pairs = registry.pairs()?;
    drop(registry);
    let bytes = std::fs::metadata(file)?.len();
    println!("{clock_ms} {cpu_ms} {bytes} {pairs}");
    Ok(())
}

/// Returns this thread's CPU time in milliseconds. Unlike wall-clock time, it excludes time spent waiting for a CPU.
fn cpu_time_ms() -> Result<u64, Box<dyn std::error::Error>> {
    let schedstat = std::fs::read_to_string("/proc/thread-self/schedstat")?;
    let nanoseconds: u64 = schedstat.split(' ').next().unwrap_or_default().parse()?;
    Ok(nanoseconds / 1_000_000)
}

/// Generates the (key, nonce) pairs of one simulated audit. Every eighth batch starts a new cluster with a new key.
fn batch_of(
    number: u64,
    pairs: u64,
    shape: &str,
    rng: &mut ChaCha8Rng,
) -> Result<NonceSet, String> {
    let mut set = NonceSet::default();
    let mut key = [0; 32];
    key[..8].copy_from_slice(&(number / 8).to_be_bytes());
    let key = KeyFingerprint::of(&key);
    let per_node = pairs / NODES;
    let first = match shape {
        "again" => number % 8 * per_node / 2,
        _ => number % 8 * per_node,
    };
    for node in 0..NODES {
        let name = format!("n{node}");
        let path = format!("nodes/{name}/fsm.db");
        let location = Location::new(&name, Place::Tables, Path::new(&path));
        for at in first..first + per_node {
            let count = match shape {
                "dense" | "again" => at,
                "gaps" => at * 5,
                "random" => rng.next_u64(),
                other => {
                    return Err(format!(
                        "unknown shape {other}; expected dense, gaps, again or random"
                    ));
                }
            };
            let mut nonce = [0; 12];
            nonce[..4].copy_from_slice(&[0xd4, node as u8, 0, 3]);
            nonce[4..].copy_from_slice(&count.to_be_bytes());
            // Make the GCM tag deterministic, because the same nonce with two different tags would be reported as nonce
            // reuse.
            let mut tag = [0; 16];
            let mixed =
                (count ^ (node << 60) ^ ((number / 8) << 50)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            tag[..8].copy_from_slice(&mixed.to_be_bytes());
            tag[8..].copy_from_slice(&mixed.rotate_left(23).wrapping_mul(mixed | 1).to_be_bytes());
            let key_id = 7;
            set.see(Pair { key, key_id, nonce }, tag, || location.clone());
        }
    }
    Ok(set)
}
