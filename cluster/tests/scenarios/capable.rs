//! Tests of nodes whose binary has a file capability. The kernel does not kill such a node when its parent dies, and
//! hides the node's environment from processes with fewer capabilities.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Stdio};

use keyquake_cluster::{Launch, NetworkMode, Running, enter_own_network, heal};

use crate::healing::{KillOnDrop, lives};
use crate::stage::{CAPABLE, Fixture, block_on, launch_part, part, until};

/// Returns the launch settings for a node with a capability.
fn launch() -> Launch {
    let launch = launch_part("part_sleep");
    let binary = launch.program.with_file_name(CAPABLE);
    Launch {
        program: binary,
        ..launch
    }
}

/// Runs a node that spawns a sleeping child and then sleeps too.
pub fn part_sleep() {
    let child = std::process::Command::new("sleep").arg("1000").spawn();
    println!("child {}", child.unwrap().id());
    std::thread::sleep(std::time::Duration::from_secs(1000));
}

/// Acts as keyquake, starts one node that has a file capability, and waits to be killed.
pub fn part_suite() {
    let kind = enter_own_network(NetworkMode::Loopback).unwrap();
    block_on(async {
        let fixture = Fixture::new(&kind, 1, launch()).await;
        let pid = fixture.cluster.start(0).await.unwrap();
        until("its child has started", || {
            fixture.log(0).contains("out child ")
        })
        .await;
        // The node's binary must be readable despite the capability.
        let Running::Program(binary) = fixture.cluster.running(0).await.unwrap() else {
            panic!("expected a binary, not an image");
        };
        assert!(fs::read(binary).unwrap().starts_with(b"\x7fELF"));
        let log = fixture.log(0);
        let child = log.split("out child ").nth(1).unwrap();
        println!("{pid}\n{}", child.lines().next().unwrap());
        println!("{}", fixture.journal.path().parent().unwrap().display());
        std::future::pending::<()>().await;
    });
}

/// Starts a helper process that acts as keyquake. Returns that process, the PIDs of the node and its child, and the
/// journal directory.
fn suite(dir: &std::path::Path) -> (KillOnDrop, Vec<u32>, PathBuf) {
    let suite = part(&std::env::current_exe().unwrap(), "part_capable_suite")
        .env("TMPDIR", dir)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut suite = KillOnDrop(suite);
    let lines = BufReader::new(suite.0.stdout.take().unwrap()).lines();
    let facts: Vec<_> = lines.map_while(Result::ok).take(3).collect();
    let pids = facts[..2].iter().map(|pid| pid.parse().unwrap()).collect();
    (suite, pids, facts[2].clone().into())
}

fn kill(suite: &mut Child) {
    suite.kill().unwrap();
    suite.wait().unwrap();
}

/// Finds the watchdog (guard) process that a keyquake process has forked.
fn guard_of(suite: u32) -> Option<nix::unistd::Pid> {
    let parent = format!(" {suite} ");
    fs::read_dir("/proc").unwrap().flatten().find_map(|entry| {
        let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
        let (before, after) = stat.split_once(" (node-guard) ")?;
        // The state is a single character, followed by the parent PID.
        let is_ours = after.get(1..)?.starts_with(&parent);
        is_ours.then(|| nix::unistd::Pid::from_raw(before.parse().unwrap()))
    })
}

pub fn killed_suite() {
    let dir = tempfile::tempdir().unwrap();
    let (mut suite, pids, journal) = suite(dir.path());
    kill(&mut suite.0);
    block_on(until(
        "the node and its child have died with keyquake",
        || !pids.iter().any(|&pid| lives(pid)),
    ));
    let report = heal(&journal, &[]).unwrap();
    assert!(report.is_clean() && report.dead.len() == 1, "{report}");
}

pub fn orphan() {
    let dir = tempfile::tempdir().unwrap();
    let (mut suite, pids, journal) = suite(dir.path());
    let guard = guard_of(suite.0.id()).expect("keyquake has no guard process");
    nix::sys::signal::kill(guard, nix::sys::signal::Signal::SIGKILL).unwrap();
    kill(&mut suite.0);
    // Root has every capability, so the kernel still kills the node when its parent dies.
    let undone = if nix::unistd::geteuid().is_root() {
        block_on(until("the node is gone", || !lives(pids[0])));
        None
    } else {
        assert!(
            lives(pids[0]),
            "the node should survive when its guard is dead"
        );
        Some(format!("process {} (", pids[0]))
    };
    let report = heal(&journal, &[]).unwrap();
    assert!(report.is_clean(), "{report}");
    let message = report.to_string();
    assert!(
        undone.is_none_or(|line| message.contains(&line)),
        "{message}"
    );
    block_on(until("the node and its child are gone", || {
        !pids.iter().any(|&pid| lives(pid))
    }));
}
