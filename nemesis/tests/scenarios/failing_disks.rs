//! Tests disk failures: errors, slow syncs and flipped bits.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use keyquake_cluster::{DiskKind, Ending, enter_own_mounts};
use keyquake_nemesis::{
    BIT_FLIP, DISK_ERROR, DISK_SLOW, FaultKind, FaultStep, PlannedFault, Target,
};
use nix::fcntl::{FallocateFlags, fallocate};

use crate::actors::{fault, up};
use crate::loopback;
use crate::outcomes::{LONG, holds, lost, never};
use crate::stage::{DATA, Fixture, block_on, launch_part};

const BYTE: u8 = 7;
/// The exit code of a test node that finds corrupt data in its file.
const WRONG_BOOK: i32 = 9;

/// Repeatedly reads its whole file, appends a page and syncs it. Exits with the errno of the first error.
pub fn part_bookkeeper() {
    let path = PathBuf::from(std::env::var(DATA).unwrap()).join("book");
    let end = |error: std::io::Error| -> ! { std::process::exit(error.raw_os_error().unwrap()) };
    let mut announced = false;
    loop {
        let book = fs::read(&path).unwrap_or_else(|error| match error.kind() {
            std::io::ErrorKind::NotFound => Vec::new(),
            _ => end(error),
        });
        if book.iter().any(|byte| *byte != BYTE) {
            std::process::exit(WRONG_BOOK);
        }
        let mut file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&path)
            .unwrap_or_else(|error| end(error));
        let written = file.write_all(&[BYTE; 4096]);
        let synced = written.and_then(|()| file.sync_all());
        synced.unwrap_or_else(|error| end(error));
        if !announced {
            println!("serving");
            std::io::stdout().flush().unwrap();
            announced = true;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Repeatedly writes a page. After an error, it keeps running but stops writing.
pub fn part_silent() {
    let path = PathBuf::from(std::env::var(DATA).unwrap()).join("book");
    println!("serving");
    while fs::write(&path, [BYTE; 4096]).is_ok() {
        std::thread::sleep(Duration::from_millis(5));
    }
    println!("silent");
    loop {
        std::thread::park();
    }
}

/// Writes into preallocated space and preallocates more. Exits with the errno of the first failed allocation.
pub fn part_reserver() {
    const PAGE: i64 = 4096;
    let path = PathBuf::from(std::env::var(DATA).unwrap()).join("book");
    let file = fs::File::create(path).unwrap();
    let reserve = |at| fallocate(&file, FallocateFlags::empty(), at, PAGE);
    reserve(0).unwrap();
    println!("serving");
    for page in 1.. {
        if file.write_all_at(&[BYTE; PAGE as usize], 0).is_err() {
            std::process::exit(WRONG_BOOK);
        }
        if let Err(error) = reserve(page * PAGE) {
            std::process::exit(error as i32);
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Runs each scenario with two new nodes on disks that can fail.
fn play_each<S: AsyncFnOnce(&Fixture)>(part: &str, scenes: impl IntoIterator<Item = S>) {
    let kind = loopback::enter();
    enter_own_mounts().unwrap();
    for scene in scenes {
        let disk = DiskKind {
            bytes: None,
            has_power: true,
        };
        block_on(async {
            let fixture = up(Fixture::on_disks(&kind, 2, launch_part(part), disk).await).await;
            scene(&fixture).await;
            fixture.end().await;
        });
    }
}

fn play(part: &str, scene: impl AsyncFnOnce(&Fixture)) {
    play_each(part, [scene]);
}

/// Returns a fault on the leader with these fields.
fn planned(kind: &'static FaultKind, hold_ms: u64, fields: &str) -> PlannedFault {
    PlannedFault {
        details: toml::from_str(fields).unwrap(),
        ..fault(kind, Target::Leader, hold_ms)
    }
}

pub fn errors() {
    let errors = [
        ("sync-fails", libc::EIO),
        ("write-fails", libc::EIO),
        ("read-fails", libc::EIO),
        ("no-space", libc::ENOSPC),
    ];
    let ends = errors.map(|(error, code)| {
        async move |fixture: &Fixture| {
            let assert_exited = async {
                let exit_status = fixture.cluster.wait_exit(1).await.unwrap();
                assert_eq!(exit_status, Ending::Code(code), "{error}");
            };
            let fields = format!("error = \"{error}\"\nfile = \"book\"");
            let records = holds(fixture, planned(&DISK_ERROR, 500, &fields), assert_exited).await;
            let healed = records.evidence(FaultStep::Healed);
            assert!(
                healed.contains("the disk of n2 works again; n2 was restarted"),
                "{healed}"
            );
        }
    });
    play_each("part_bookkeeper", ends);
}

/// A process continues after a short write, and does not notice a sync that had no effect.
pub fn survived() {
    let lives = ["short-write", "sync-lies"].map(|error| {
        async move |fixture: &Fixture| {
            let failing = planned(&DISK_ERROR, 200, &format!("error = \"{error}\""));
            holds(fixture, failing, async {}).await;
            assert!(fixture.cluster.status(1).is_up());
        }
    });
    play_each("part_bookkeeper", lives);
}

/// A full disk rejects new allocations, but accepts writes into preallocated space.
pub fn reserved() {
    play("part_reserver", async |fixture| {
        let assert_exited = async {
            let exit_status = fixture.cluster.wait_exit(1).await.unwrap();
            assert_eq!(exit_status, Ending::Code(libc::ENOSPC));
        };
        let failing = planned(&DISK_ERROR, 500, "error = \"no-space\"");
        holds(fixture, failing, assert_exited).await;
    });
}

/// A node that stops serving requests but does not exit is restarted.
pub fn silence() {
    play("part_silent", async |fixture| {
        let failing = planned(&DISK_ERROR, 200, "error = \"no-space\"");
        let records = holds(fixture, failing, async {}).await;
        let healed = records.evidence(FaultStep::Healed);
        assert!(
            healed.contains("n2 had stopped serving requests"),
            "{healed}"
        );
    });
}

pub fn slow() {
    play("part_bookkeeper", async |fixture| {
        let book = fixture.dir.path().join("nodes/n2/book");
        let length = || fs::metadata(&book).unwrap().len();
        let assert_stalled = async {
            tokio::time::sleep(Duration::from_millis(300)).await;
            let before = length();
            tokio::time::sleep(Duration::from_millis(300)).await;
            assert_eq!(length(), before);
        };
        let hangs = planned(&DISK_SLOW, 1_500, "delay = \"1h\"");
        let started = Instant::now();
        holds(fixture, hangs, assert_stalled).await;
        assert!(started.elapsed() < Duration::from_secs(60));
    });
}

pub fn flipped_bit() {
    play("part_bookkeeper", async |fixture| {
        let assert_exited = async {
            // The fault first kills and restarts the node, which then reads the flipped bit and exits on its own.
            fixture.cluster.wait_exit(1).await.unwrap();
        };
        let flip = planned(&BIT_FLIP, 1_000, "file = \"book\"\ndraw = 11");
        let records = holds(fixture, flip, assert_exited).await;
        let effective = records.evidence(FaultStep::Effective);
        assert!(
            effective.contains("reads with a flipped bit in `book` on n2: 1 "),
            "{effective}"
        );
        let healed = records.evidence(FaultStep::Healed);
        assert!(healed.contains("n2 was restarted"), "{healed}");
    });
}

pub fn unmet() {
    play("part_bookkeeper", async |fixture| {
        let reason = never(fixture, planned(&DISK_ERROR, LONG, "file = \"ledger\"")).await;
        assert!(
            reason.contains("there were no syncs that failed in `ledger`")
                && reason.contains("set `file` to a file that the node uses"),
            "{reason}"
        );
    });
}

pub fn repaired() {
    play("part_bookkeeper", async |fixture| {
        let mend = async { fixture.cluster.fail_disk(1, None).unwrap() };
        let failing = planned(&DISK_ERROR, LONG, "error = \"sync-lies\"");
        let reason = lost(fixture, failing, mend).await;
        assert_eq!(
            reason,
            "the fault lost its effect: the disk of n2 should be failing, but is working normally"
        );
    });
}
