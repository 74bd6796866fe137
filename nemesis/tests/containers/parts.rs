//! The fake nodes that this test binary can run inside a container.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub const PART: &str = "KEYQUAKE_TEST_PART";
/// The environment variable with the node's data directory.
pub const DATA: &str = "KEYQUAKE_TEST_DATA";

pub fn play(part: &str) {
    match part {
        "part_node" => idle(),
        "busy" => busy(),
        "timekeeper" => timekeeper(),
        "hungry" => hungry(),
        "scribe" => scribe(),
        other => panic!("there is no part {other}"),
    }
}

fn serve() {
    println!("serving");
    std::io::stdout().flush().unwrap();
}

fn idle() {
    serve();
    loop {
        std::thread::sleep(Duration::from_secs(3600));
    }
}

fn busy() {
    serve();
    loop {
        std::hint::spin_loop();
    }
}

/// Repeatedly prints the current time in seconds.
fn timekeeper() {
    serve();
    loop {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        println!("it is {}", now.as_secs());
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Allocates up to 1 GiB, so that it is still allocating even if a slow Docker engine sets the memory limit late.
fn hungry() {
    serve();
    let mut taken = Vec::new();
    while taken.len() < 1024 {
        taken.push(vec![1_u8; 1 << 20]);
        std::thread::sleep(Duration::from_millis(40));
    }
    idle();
}

/// Periodically writes a page, and exits on the first error.
fn scribe() {
    let path = PathBuf::from(std::env::var(DATA).unwrap()).join("notes");
    let opened = OpenOptions::new().create(true).append(true).open(path);
    let mut file = opened.unwrap();
    file.write_all(&[7; 4096]).unwrap();
    serve();
    while file.write_all(&[7; 4096]).is_ok() {
        std::thread::sleep(Duration::from_millis(20));
    }
    std::process::exit(28);
}
