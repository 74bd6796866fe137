//! Tests that fill the nodes' disks, free the space again and remove the disks.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use keyquake_cluster::journal::Journal;
use keyquake_cluster::{
    DiskKind, Disks, FileSystem, Loss, NetworkMode, OwnMounts, SyncCalls, enter_own_mounts,
    enter_own_network, heal,
};

use crate::stage::{Fixture, block_on, launch_shell, open_tempdir, part, until};

const SIZE: u64 = 4 << 20;
const SMALL: DiskKind = DiskKind {
    bytes: Some(SIZE),
    has_power: false,
};

fn enter() {
    enter_own_network(NetworkMode::Loopback).unwrap();
    enter_own_mounts().unwrap();
}

fn mounted_in(dir: &Path) -> usize {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    mounts.matches(&*dir.to_string_lossy()).count()
}

pub fn full() {
    enter();
    let dir = tempfile::tempdir().unwrap();
    let journal = Journal::open(&dir.path().join("journal"), "test").unwrap();
    let disks = Disks::make(&journal, Arc::new(OwnMounts), dir.path(), 2, SMALL).unwrap();
    let write = |name: &str| fs::write(dir.path().join("nodes").join(name), [7; 8192]);
    let disk = disks.of(0).unwrap();
    assert!(!disk.is_used() && disks.of(2).is_none());
    write("n1/data").unwrap();
    assert!(disk.is_used());
    let full = disk.fill().unwrap();
    assert!(full.ballast > SIZE / 2 && full.ballast < SIZE, "{full:?}");
    for name in ["n1/more", "n1.keys/sidecar"] {
        assert_eq!(write(name).unwrap_err().kind(), ErrorKind::StorageFull);
    }
    write("n2/data").unwrap();
    assert_eq!(disk.still_full(full.ballast).unwrap().added, 0);
    // If the node frees any space, that space is filled again.
    fs::remove_file(dir.path().join("nodes/n1/data")).unwrap();
    let fuller = disk.still_full(full.ballast).unwrap();
    assert!(fuller.added >= 8192, "{fuller:?}");
    // Removal of ballast by another process is detected.
    let ballast = dir.path().join("disks/n1/ballast");
    fs::write(&ballast, [0; 100]).unwrap();
    let error = disk.still_full(fuller.ballast).unwrap_err().to_string();
    assert!(error.contains("has shrunk to 100 bytes"), "{error}");
    disk.relieve().unwrap();
    write("n1/more").unwrap();
    // The space is freed even if the ballast is still open elsewhere.
    disk.fill().unwrap();
    let open = fs::File::open(&ballast).unwrap();
    disk.relieve().unwrap();
    drop(open);
    disks.clear(&journal).unwrap();
    journal.finish().unwrap();
}

pub fn copied_back() {
    enter();
    let dir = tempfile::tempdir().unwrap();
    let journal = Journal::open(&dir.path().join("journal"), "test").unwrap();
    let disks = Disks::make(&journal, Arc::new(OwnMounts), dir.path(), 2, SMALL).unwrap();
    assert_eq!(mounted_in(dir.path()), 6);
    let data = dir.path().join("nodes/n1");
    fs::create_dir_all(data.join("raft/wal")).unwrap();
    fs::write(data.join("raft/wal/1"), "entry").unwrap();
    fs::write(dir.path().join("nodes/n1.keys/sidecar.json"), "{}").unwrap();
    disks.clear(&journal).unwrap();
    disks.clear(&journal).unwrap();
    assert_eq!(mounted_in(dir.path()), 0);
    let read = |name: &str| fs::read_to_string(dir.path().join("nodes").join(name)).unwrap();
    assert_eq!(read("n1/raft/wal/1"), "entry");
    assert_eq!(read("n1.keys/sidecar.json"), "{}");
    assert!(!dir.path().join("nodes/n2.keys").exists());
    assert!(!dir.path().join("disks").exists());
    journal.finish().unwrap();
}

/// A node's data directory is on its disk, at the usual path.
pub fn node() {
    let kind = enter_own_network(NetworkMode::Loopback).unwrap();
    enter_own_mounts().unwrap();
    block_on(async {
        let launch =
            launch_shell("echo hello > $KEYQUAKE_TEST_DATA/notes; echo up; exec sleep 1000");
        let fixture = Fixture::on_disks(&kind, 1, launch, SMALL).await;
        fixture.cluster.start(0).await.unwrap();
        until("it is up", || fixture.log(0).contains("out up")).await;
        assert!(fixture.cluster.disk(0).unwrap().is_used());
        let kept = fixture.dir.path().join("disks/n1/data/notes");
        assert_eq!(fs::read_to_string(kept).unwrap(), "hello\n");
        fixture.end().await;
    });
}

/// Acts as keyquake, mounts disks in the host's namespace, and then dies.
pub fn part_disk_suite() {
    let dir = PathBuf::from(std::env::var("KEYQUAKE_TEST_DIR").unwrap());
    let journal = Journal::open(&dir.join("journal"), "test").unwrap();
    let disks = Disks::make(&journal, Arc::new(OwnMounts), &dir, 2, SMALL).unwrap();
    fs::write(dir.join("nodes/n1/notes"), "kept").unwrap();
    std::mem::forget(disks);
    nix::sys::signal::raise(nix::sys::signal::Signal::SIGKILL).unwrap();
}

pub fn killed_suite() {
    let dir = open_tempdir();
    let binary = std::env::current_exe().unwrap();
    let mut suite = part(&binary, "part_disk_suite");
    suite.env("KEYQUAKE_TEST_DIR", dir.path());
    assert!(!suite.status().unwrap().success());
    assert_eq!(mounted_in(dir.path()), 6);
    let report = heal(&dir.path().join("journal"), &[]).unwrap();
    assert!(report.is_clean(), "{report}");
    // Six mounts, and the directory of the disks.
    assert_eq!(report.dead[0].undone.len(), 7, "{report}");
    let notes = fs::read_to_string(dir.path().join("nodes/n1/notes"));
    assert_eq!(notes.unwrap(), "kept");
    assert_eq!(mounted_in(dir.path()), 0);
    assert!(!dir.path().join("disks").exists());
}

/// Without permission to mount, the error explains what is required.
pub fn refused() {
    if nix::unistd::geteuid().is_root() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let journal = Journal::open(&dir.path().join("journal"), "test").unwrap();
    let result = Disks::make(&journal, Arc::new(OwnMounts), dir.path(), 2, SMALL);
    let error = result.err().unwrap().to_string();
    assert!(
        error.contains("failed to mount") && error.contains("requires root"),
        "{error}"
    );
    assert!(!dir.path().join("disks").exists());
    journal.finish().unwrap();
}

/// Cutting the power does not wait for a process that still uses the disk. That process gets errors.
pub fn in_use() {
    enter();
    let dir = tempfile::tempdir().unwrap();
    let journal = Journal::open(&dir.path().join("journal"), "test").unwrap();
    let kind = DiskKind {
        bytes: None,
        has_power: true,
    };
    let disks = Disks::make(&journal, Arc::new(OwnMounts), dir.path(), 2, kind).unwrap();
    let notes = dir.path().join("nodes/n1/notes");
    fs::write(&notes, "written").unwrap();
    let open = File::open(&notes).unwrap();
    assert_eq!(disks.cut_power(0, Loss::Unsynced).unwrap().files, 1);
    assert!(!notes.exists());
    assert!(open.sync_all().is_err());
    disks.clear(&journal).unwrap();
    journal.finish().unwrap();
}

pub fn power() {
    enter();
    for bytes in [None, Some(SIZE)] {
        let dir = tempfile::tempdir().unwrap();
        let journal = Journal::open(&dir.path().join("journal"), "test").unwrap();
        let kind = DiskKind {
            bytes,
            has_power: true,
        };
        let disks = Disks::make(&journal, Arc::new(OwnMounts), dir.path(), 2, kind).unwrap();
        let data = dir.path().join("nodes/n1");
        for name in ["synced", "written"] {
            let file = File::create(data.join(name)).unwrap();
            file.sync_all().unwrap();
            File::open(&data).unwrap().sync_all().unwrap();
            fs::write(data.join(name), name).unwrap();
        }
        File::open(data.join("synced")).unwrap().sync_all().unwrap();
        fs::write(dir.path().join("nodes/n1.keys/sidecar"), "{}").unwrap();
        let lost = disks.cut_power(0, Loss::Unsynced).unwrap();
        assert_eq!((lost.files, lost.entries), (2, 1));
        let read = |name: &str| fs::read_to_string(dir.path().join("nodes").join(name));
        assert_eq!(read("n1/synced").unwrap(), "synced");
        assert_eq!(read("n1/written").unwrap(), "");
        assert!(read("n1.keys/sidecar").is_err());
        fs::write(data.join("written"), "again").unwrap();
        disks.clear(&journal).unwrap();
        assert_eq!(mounted_in(dir.path()), 0);
        assert_eq!(read("n1/written").unwrap(), "again");
        assert!(!dir.path().join("disks").exists());
        journal.finish().unwrap();
    }
}

/// Linux does not forward `sync` and `syncfs` to the disk, so they have to be intercepted.
pub fn sync_calls() {
    enter();
    let dir = tempfile::tempdir().unwrap();
    let journal = Journal::open(&dir.path().join("journal"), "test").unwrap();
    let kind = DiskKind {
        bytes: None,
        has_power: true,
    };
    let disks = Disks::make(&journal, Arc::new(OwnMounts), dir.path(), 2, kind).unwrap();
    let notes = dir.path().join("nodes/n1/notes");
    let other = dir.path().to_owned();
    for (synced, is_kept) in [(None, true), (Some(&notes), true), (Some(&other), false)] {
        fs::write(&notes, "written").unwrap();
        let mut command = std::process::Command::new("sync");
        command.args(
            synced
                .iter()
                .flat_map(|path| [OsStr::new("-f"), path.as_os_str()]),
        );
        let inbox = SyncCalls::install(&mut command).unwrap();
        let mut child = command.spawn().unwrap();
        let listener = inbox.listener().unwrap();
        disks
            .sync_calls(0)
            .unwrap()
            .respond(listener, |line| panic!("{line}"))
            .unwrap();
        assert!(child.wait().unwrap().success());
        disks.cut_power(0, Loss::Unsynced).unwrap();
        assert_eq!(notes.exists(), is_kept, "{synced:?}");
        let _ = fs::remove_file(&notes);
        disks.cut_power(0, Loss::Like(FileSystem::Ext4, 0)).unwrap();
        let _ = fs::remove_file(&notes);
    }
    disks.clear(&journal).unwrap();
    journal.finish().unwrap();
}
