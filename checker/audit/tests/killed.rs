//! Tests that the nonce registry survives `kill -9` while it is adding nonces.
//!
//! The test runs its own binary with the argument `add-for-ever`, and kills it. Every acknowledged batch must be in
//! the file, and no batch may be partial.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use keyquake_audit::nonces::{KeyFingerprint, NonceRegistry, NonceSet, Pair};
use keyquake_audit::{Location, Place};

const ADD: &str = "add-for-ever";
/// The number of (key, nonce) pairs per batch.
const PAIRS: u64 = 3_000;
const KILLS: u64 = 10;

fn main() {
    let args: Vec<String> = std::env::args().collect();
    match &args[..] {
        [_, arg, path] if arg == ADD => add_for_ever(Path::new(path)),
        _ => killed_while_adding(),
    }
}

/// Returns the (key, nonce) pairs of batch `number`. The nonce counters of three consecutive batches are interleaved,
/// so that adding a batch also updates existing rows of the registry.
fn batch(number: u64, tag: u8) -> NonceSet {
    let key = KeyFingerprint::of(&[1; 32]);
    let mut set = NonceSet::default();
    let location = Location::new("n1", Place::Tables, Path::new("n1/fsm.db"));
    for pair in 0..PAIRS {
        let count = (number / 3 * PAIRS + pair) * 3 + number % 3;
        let mut nonce = [0; 12];
        nonce[4..].copy_from_slice(&count.to_be_bytes());
        let key_id = 1;
        let pair = Pair { key, key_id, nonce };
        assert_eq!(set.see(pair, [tag; 16], || location.clone()), None);
    }
    set
}

fn add_for_ever(path: &Path) {
    let mut registry = NonceRegistry::open(path).expect("open the registry");
    let mut number = registry.pairs().expect("count the pairs") / PAIRS;
    loop {
        let added = registry.add("run", &batch(number, 1)).expect("add a batch");
        assert_eq!((added.new, added.reuses.len()), (PAIRS, 0));
        number += 1;
        println!("{number}");
        std::io::stdout().flush().expect("flush stdout");
    }
}

fn killed_while_adding() {
    let dir = tempfile::tempdir().expect("create a temporary directory");
    let path = dir.path().join("nonces");
    let myself = std::env::current_exe().expect("locate the test binary");
    for kill in 0..KILLS {
        let mut child = Command::new(&myself)
            .arg(ADD)
            .arg(&path)
            .stdout(Stdio::piped())
            .spawn()
            .expect("spawn the child");
        let stdout = BufReader::new(child.stdout.take().expect("capture the child's stdout"));
        let mut lines = stdout.lines();
        // Wait for a few batches, and then kill the child at a varying point in the next one.
        let mut acknowledged = 0;
        for line in lines.by_ref().take(1 + kill as usize % 3) {
            acknowledged = line.expect("a line").parse().expect("a number");
        }
        std::thread::sleep(Duration::from_micros(kill * 1_700));
        child.kill().expect("kill the child");
        child.wait().expect("wait for the child");
        for line in lines.map_while(Result::ok) {
            acknowledged = line.parse().unwrap_or(acknowledged);
        }

        let mut registry = NonceRegistry::open(&path).expect("open the registry after a kill");
        let pairs = registry.pairs().expect("count the pairs");
        assert_eq!(
            pairs % PAIRS,
            0,
            "a partial batch is present after kill {kill}"
        );
        let batches = pairs / PAIRS;
        assert!(
            batches == acknowledged || batches == acknowledged + 1,
            "{batches} batches after {acknowledged} were acknowledged"
        );
        // Add the first, middle and last batch again, to verify that the registry already has all of their nonces.
        for number in [0, batches / 2, batches - 1] {
            let same = registry
                .add("later", &batch(number, 1))
                .expect("add a batch");
            assert_eq!(
                (same.new, same.known),
                (0, PAIRS),
                "batch {number} of {batches}"
            );
        }
        let next = registry.reuses().expect("list the reuses");
        assert_eq!(next, [], "no batch was torn");
    }
    let mut registry = NonceRegistry::open(&path).expect("open the registry");
    let batches = registry.pairs().expect("count the pairs") / PAIRS;
    assert!(batches > KILLS, "{batches} batches were added");
    let last = registry
        .add("later", &batch(batches - 1, 2))
        .expect("add a batch");
    assert_eq!((last.new, last.reuses.len() as u64), (0, PAIRS));
    println!("{KILLS} kills, {batches} batches of {PAIRS} pairs: none lost, none torn");
}
