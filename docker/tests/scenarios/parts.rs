//! The helper programs built into this test executable. They run as nodes in containers, or as a keyquake process that
//! gets killed.

use std::fs::OpenOptions;
use std::io::Write;
use std::net::TcpListener;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

pub const PART: &str = "KEYQUAKE_TEST_PART";
/// The environment variable that holds the node's data directory.
pub const DATA: &str = "KEYQUAKE_TEST_DATA";
/// The environment variable that names the call with which `idle` syncs its note.
pub const SYNC: &str = "KEYQUAKE_TEST_SYNC";
/// The port on which `sink` listens.
pub const PORT: u16 = 7000;

pub fn play(part: &str) {
    match part {
        "idle" => idle(),
        "stubborn" => stubborn(),
        "exit" => std::process::exit(3),
        "busy" => busy(),
        "greedy" => greedy(),
        "sink" => sink(),
        "suite" => crate::healing::part_suite(false),
        "suite-with-disks" => crate::healing::part_suite(true),
        other => panic!("unknown part {other}"),
    }
}

/// Records the start in the data directory and sleeps.
fn idle() {
    note("started");
    let syncfs = |path: &str| nix::unistd::syncfs(std::fs::File::open(path).unwrap()).unwrap();
    match std::env::var(SYNC).as_deref() {
        Ok("sync") => nix::unistd::sync(),
        Ok("syncfs") => syncfs(&std::env::var(DATA).unwrap()),
        Ok("syncfs-of-root") => syncfs("/"),
        _ => {}
    }
    println!("up");
    sleep();
}

/// Ignores SIGTERM.
fn stubborn() {
    use nix::sys::signal::{SigHandler, Signal, signal};
    // SAFETY: no handler is installed.
    unsafe { signal(Signal::SIGTERM, SigHandler::SigIgn) }.unwrap();
    idle();
}

/// Runs two threads that increment counters in busy loops, and a child process with two more such threads.
fn busy() {
    if std::env::var_os("KEYQUAKE_TEST_CHILD").is_none() {
        let mut child = Command::new("/keyquake")
            .env("KEYQUAKE_TEST_CHILD", "1")
            .spawn()
            .unwrap();
        std::thread::spawn(move || child.wait());
    }
    let count = Arc::new(AtomicU64::new(0));
    for _ in 0..2 {
        let count = count.clone();
        std::thread::spawn(move || {
            loop {
                count.fetch_add(1, Ordering::Relaxed);
            }
        });
    }
    loop {
        std::thread::sleep(Duration::from_millis(50));
        println!("{}", count.load(Ordering::Relaxed));
    }
}

/// Allocates memory forever, 1 MiB at a time.
fn greedy() {
    println!("up");
    let mut taken: Vec<Vec<u8>> = Vec::new();
    loop {
        taken.push(vec![taken.len() as u8 | 1; 1 << 20]);
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Accepts connections and echoes the bytes that it receives.
fn sink() {
    let listener = TcpListener::bind(("0.0.0.0", PORT)).unwrap();
    println!("up");
    for stream in listener.incoming() {
        let mut stream = stream.unwrap();
        std::thread::spawn(move || {
            let _ = std::io::copy(&mut stream.try_clone().unwrap(), &mut stream);
        });
    }
}

fn note(line: &str) {
    let path = std::path::Path::new(&std::env::var_os(DATA).unwrap()).join("notes");
    let mut file = OpenOptions::new()
        .create(true)
        .append(true)
        .open(path)
        .unwrap();
    writeln!(file, "{line}").unwrap();
}

fn sleep() {
    loop {
        std::thread::sleep(Duration::from_secs(3600));
    }
}
