//! Tests clock faults against the time that the nodes themselves report.

use std::io::Write;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use keyquake_cluster::{Ending, check_clocks};
use keyquake_nemesis::{CLOCK, FaultStep, KILL, NoOperator, PlannedFault, Target};
use toml::Table;

use crate::actors::{BLIND, HELD, fault, perform_supervised, pid, up};
use crate::loopback;
use crate::outcomes::{LONG, holds, lost, never};
use crate::stage::{Fixture, block_on, launch_part, until};

fn milliseconds() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    now.as_millis() as i64
}

/// Repeatedly prints the current time.
pub fn part_timekeeper() {
    println!("serving");
    let mut last = Instant::now();
    loop {
        println!("it is {}", milliseconds());
        std::io::stdout().flush().unwrap();
        let now = Instant::now();
        assert!(now >= last, "the monotonic clock went backwards");
        last = now;
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Reads the clock and sleeps with raw system calls, bypassing the vDSO.
pub fn part_asker() {
    println!("serving");
    std::io::stdout().flush().unwrap();
    loop {
        let mut time = libc::timespec {
            tv_sec: 0,
            tv_nsec: 10_000_000,
        };
        // SAFETY: both calls access a `timespec` that outlives them.
        unsafe {
            libc::syscall(libc::SYS_nanosleep, &raw const time, 0);
            libc::syscall(libc::SYS_clock_gettime, 0, &raw mut time);
        }
    }
}

/// Returns how many seconds a node's clock is behind the host's, based on the last time that the node logged.
fn lag_secs(fixture: &Fixture, node: u16) -> i64 {
    let log = fixture.log(node);
    let last = log.lines().rev().find_map(|line| {
        let (_, time) = line.split_once("it is ")?;
        time.parse::<i64>().ok()
    });
    last.map_or(0, |last| (milliseconds() - last) / 1_000)
}

fn wrong(field: &str, value: &str, target: Target, hold_ms: u64) -> PlannedFault {
    PlannedFault {
        details: Table::from_iter([(field.to_owned(), value.into())]),
        ..fault(&CLOCK, target, hold_ms)
    }
}

fn play(part: &str, scene: impl AsyncFnOnce(&Fixture)) {
    let kind = loopback::enter();
    check_clocks().unwrap();
    block_on(async {
        let fixture = up(Fixture::new(&kind, 2, launch_part(part)).await).await;
        scene(&fixture).await;
        fixture.end().await;
    });
}

pub fn takes_effect() {
    play("part_timekeeper", async |fixture| {
        let own = milliseconds();
        let mut is_checked = false;
        let meanwhile = async {
            until("n2 reports the skewed time", || lag_secs(fixture, 1) >= 100).await;
            assert_eq!(lag_secs(fixture, 0), 0);
            is_checked = true;
        };
        let planned = wrong("offset", "-100s", Target::Leader, 500);
        let records = holds(fixture, planned, meanwhile).await;
        assert!(is_checked);
        let effective = records.evidence(FaultStep::Effective);
        assert!(effective.contains("100.000 s behind"), "{effective}");
        let healed = records.evidence(FaultStep::Healed);
        assert!(healed.contains("n2 uses the host's clocks"), "{healed}");
        until("n2 reports the correct time", || lag_secs(fixture, 1) == 0).await;
        assert!((0..60_000).contains(&(milliseconds() - own)));
    });
}

/// A node that is killed during the fault restarts with the same skew.
pub fn lasts_over_a_start() {
    play("part_timekeeper", async |fixture| {
        let before = pid(fixture, 1);
        let kill = PlannedFault::held(500, 100, &KILL, Target::Leader);
        let schedule = [wrong("offset", "-100s", Target::Leader, 3_000), kill];
        let mut is_checked = false;
        let started = async {
            let is_new = || {
                let status = fixture.cluster.status(1);
                status.pid().is_some_and(|pid| pid != before)
            };
            until("n2 has restarted", is_new).await;
            let is_logged = || {
                let log = fixture.log(1);
                let last_life = log.rsplit("started n2").next().unwrap_or_default();
                last_life.contains("it is ") && lag_secs(fixture, 1) >= 100
            };
            until("n2 reports the skewed time again", is_logged).await;
            is_checked = true;
        };
        let (records, _) =
            perform_supervised(fixture, &NoOperator, &*BLIND, &schedule, started).await;
        let states = records.of(0).into_iter().map(|(state, _)| state);
        assert_eq!(states.collect::<Vec<_>>(), HELD, "{records:?}");
        assert!(is_checked);
    });
}

/// The clock skew persists after a node is frozen, as it is while keyquake copies its files.
pub fn lasts_over_a_freeze() {
    play("part_timekeeper", async |fixture| {
        let freeze = async {
            let frozen = fixture.cluster.freeze(1).await.unwrap();
            tokio::time::sleep(Duration::from_millis(800)).await;
            fixture.cluster.thaw(frozen).await.unwrap();
        };
        holds(fixture, wrong("offset", "1s", Target::Leader, 500), freeze).await;
    });
}

pub fn monotonic_takes_effect() {
    play("part_timekeeper", async |fixture| {
        let planned = wrong("monotonic-drift", "100%", Target::All, 500);
        let records = holds(fixture, planned, async {}).await;
        let effective = records.evidence(FaultStep::Effective);
        assert!(
            effective.contains("accurate) and the monotonic clock"),
            "{effective}"
        );
        assert!(effective.contains(" s ahead"), "{effective}");
    });
}

pub fn restored_by_another() {
    play("part_timekeeper", async |fixture| {
        let restore = async { fixture.cluster.restore_clocks(1).await.unwrap() };
        let planned = wrong("swing", "5s", Target::Leader, LONG);
        let reason = lost(fixture, planned.clone(), restore).await;
        let expected = "the fault lost its effect: the clocks of n2 should be skewed, but it uses the host's clocks";
        assert_eq!(reason, expected);
        let end = async {
            fixture.cluster.kill(1).await.unwrap();
        };
        let reason = lost(fixture, planned.clone(), end).await;
        let exit_text = format!("it is not running ({})", Ending::Signal(9));
        assert!(reason.contains(&exit_text), "{reason}");
        fixture.cluster.kill(1).await.unwrap();
        let reason = never(fixture, planned).await;
        assert!(
            reason.starts_with("cannot change the clocks of n2"),
            "{reason}"
        );
    });
}

pub fn bypassed_by_raw_syscalls() {
    play("part_asker", async |fixture| {
        let planned = wrong("offset", "1s", Target::Leader, LONG);
        let reason = never(fixture, planned).await;
        assert!(
            reason.starts_with("n2 did not read an intercepted clock within 5 s"),
            "{reason}"
        );
    });
}
