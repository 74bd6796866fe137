//! Tests the `full-disk` fault.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use keyquake_cluster::{DiskKind, Ending, NodeStatus, enter_own_mounts};
use keyquake_nemesis::{FULL_DISK, FaultStep, Target};

use crate::actors::{fault, pid, up};
use crate::loopback;
use crate::outcomes::{LONG, holds, lost, never};
use crate::stage::{DATA, Fixture, block_on, launch_part};

/// The test nodes write 200 KiB per second, and must not fill their disks by themselves, even if a test takes minutes.
const SIZE: u64 = 64 << 20;
/// The exit code of a test node whose write fails.
const CANT_WRITE: i32 = 28;

/// Periodically writes a page, and exits on the first error.
pub fn part_scribe() {
    scribe(|| std::process::exit(CANT_WRITE));
}

/// Periodically writes a page, and ignores errors.
pub fn part_stubborn_scribe() {
    scribe(|| {});
}

fn scribe(on_error: impl Fn()) {
    let path = PathBuf::from(std::env::var(DATA).unwrap()).join("notes");
    let mut file = OpenOptions::new()
        .create(true)
        .append(true)
        .open(path)
        .unwrap();
    let mut announced = false;
    loop {
        if file.write_all(&[7; 4096]).is_err() {
            on_error();
        }
        if !announced {
            println!("serving");
            std::io::stdout().flush().unwrap();
            announced = true;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Runs a scenario with two nodes on small disks.
fn play(part: &str, scene: impl AsyncFnOnce(&Fixture)) {
    let kind = loopback::enter();
    enter_own_mounts().unwrap();
    let disk = DiskKind {
        bytes: Some(SIZE),
        has_power: false,
    };
    block_on(async {
        let fixture = up(Fixture::on_disks(&kind, 2, launch_part(part), disk).await).await;
        scene(&fixture).await;
        fixture.end().await;
    });
}

fn notes(fixture: &Fixture) -> u64 {
    let path = fixture.dir.path().join("nodes/n2/notes");
    fs::metadata(path).unwrap().len()
}

pub fn full_disk() {
    play("part_stubborn_scribe", async |fixture| {
        let before = pid(fixture, 1);
        let assert_stalled = async {
            let written = notes(fixture);
            tokio::time::sleep(Duration::from_millis(100)).await;
            assert_eq!(notes(fixture), written);
        };
        let full = fault(&FULL_DISK, Target::Leader, 700);
        let records = holds(fixture, full, assert_stalled).await;
        let effective = records.evidence(FaultStep::Effective);
        assert!(
            effective.starts_with("the disk of n2 was filled with ")
                && effective
                    .contains("failed with ENOSPC; the disk of n2 is full (node status: running"),
            "{effective}"
        );
        let healed = records.evidence(FaultStep::Healed);
        assert!(
            healed.contains("the disk of n2 accepts writes again; n2 is running"),
            "{healed}"
        );
        assert_eq!(pid(fixture, 1), before);
        assert!(!fixture.dir.path().join("disks/n2/ballast").exists());
    });
}

pub fn full_disk_ends() {
    play("part_scribe", async |fixture| {
        let assert_exited = async {
            for node in 0..2 {
                let exit_status = fixture.cluster.wait_exit(node).await.unwrap();
                assert_eq!(exit_status, Ending::Code(CANT_WRITE));
            }
        };
        let records = holds(fixture, fault(&FULL_DISK, Target::All, 700), assert_exited).await;
        let healed = records.evidence(FaultStep::Healed);
        assert!(
            healed.contains("the disk of n2 is full (node status: exited with code 28)")
                && healed.contains("n2 was restarted"),
            "{healed}"
        );
        let status = fixture.cluster.status(1);
        assert!(matches!(status, NodeStatus::Running { .. }), "{status}");
    });
}

pub fn full_disk_emptied() {
    play("part_stubborn_scribe", async |fixture| {
        let ballast = fixture.dir.path().join("disks/n2/ballast");
        let empty = async { fs::remove_file(ballast).unwrap() };
        let reason = lost(fixture, fault(&FULL_DISK, Target::Leader, LONG), empty).await;
        assert!(reason.contains("has shrunk to 0 bytes from "), "{reason}");
    });
}

pub fn no_disk() {
    loopback::play(2, async |fixture| {
        let reason = never(fixture, fault(&FULL_DISK, Target::Leader, LONG)).await;
        let wanted = "n2 has no disk of its own; set `disk` in the plan's [cluster]";
        assert_eq!(reason, wanted);
    });
}

pub fn no_file() {
    play("part_idle", async |fixture| {
        let reason = never(fixture, fault(&FULL_DISK, Target::Leader, LONG)).await;
        assert_eq!(reason, "n2 has no files on its disk");
    });
}
