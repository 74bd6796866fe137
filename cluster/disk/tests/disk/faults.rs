//! Tests of how each fault appears to an application and how it affects durable data.

use std::fs::{self, File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex};

use forgetful_disk::{Action, DiskResponse, Loss, Place, Watcher};
use nix::fcntl::{FallocateFlags, fallocate};
use nix::mount::{MntFlags, MsFlags, mount, umount2};

use crate::{Bench, own_mounts};

/// A predicate for the expected action, and the fault to inject into it.
type Planned = (fn(Action) -> bool, DiskResponse);

/// Injects a fault into the next matching action on `file`, and records all actions.
#[derive(Default)]
struct Once {
    next: Mutex<Option<Planned>>,
    seen: Mutex<Vec<String>>,
}

impl Once {
    fn set(&self, which: fn(Action) -> bool, response: DiskResponse) {
        *self.next.lock().unwrap() = Some((which, response));
    }
}

impl Watcher for Once {
    fn before(&self, action: Action, location: &Place<'_>) -> DiskResponse {
        let mut next = self.next.lock().unwrap();
        if location.ends_with(Path::new("file")) && next.is_some_and(|(which, _)| which(action)) {
            return next
                .take()
                .map_or(DiskResponse::Do, |(_, response)| response);
        }
        DiskResponse::Do
    }

    fn after(&self, action: Action, location: &Place<'_>) {
        let text = format!("{action:?} {}", location.path().display());
        self.seen.lock().unwrap().push(text);
    }
}

fn bench() -> (Bench, Arc<Once>) {
    let once = Arc::new(Once::default());
    (Bench::watched(once.clone()), once)
}

fn is_write(action: Action) -> bool {
    matches!(action, Action::Write(_))
}

#[test]
fn injects_failed_and_short_writes() {
    let (bench, once) = bench();
    let file = File::create(bench.at.join("file")).unwrap();
    once.set(is_write, DiskResponse::Fail(libc::ENOSPC));
    let error = file.write_at(b"text", 0).unwrap_err();
    assert_eq!(error.raw_os_error(), Some(libc::ENOSPC));
    once.set(is_write, DiskResponse::Shorten(3));
    assert_eq!(file.write_at(b"text", 0).unwrap(), 3);
    assert_eq!(file.write_at(b"text", 0).unwrap(), 4);
}

#[test]
fn injects_bit_flip() {
    let (bench, once) = bench();
    let file = File::create(bench.at.join("file")).unwrap();
    once.set(is_write, DiskResponse::FlipBit(8));
    file.write_at(b"aa", 0).unwrap();
    assert_eq!(fs::read(bench.files.join("file")).unwrap(), b"a`");
}

#[test]
fn fake_sync_is_not_durable() {
    let (mut bench, once) = bench();
    let path = bench.at.join("file");
    File::create(&path).unwrap();
    File::open(&bench.at).unwrap().sync_all().unwrap();
    fs::write(&path, "lost").unwrap();
    once.set(|action| action == Action::Sync, DiskResponse::Lie);
    File::open(&path).unwrap().sync_all().unwrap();
    bench.lose_power(Loss::Unsynced);
    assert_eq!(fs::read(&path).unwrap(), b"");
}

#[test]
fn retrying_failed_sync_does_not_recover_data() {
    let (mut bench, once) = bench();
    let path = bench.at.join("file");
    let mut file = File::create(&path).unwrap();
    File::open(&bench.at).unwrap().sync_all().unwrap();
    file.write_all(b"lost").unwrap();
    once.set(
        |action| action == Action::Sync,
        DiskResponse::Fail(libc::EIO),
    );
    assert!(file.sync_all().is_err());
    file.sync_all().unwrap();
    drop(file);
    bench.lose_power(Loss::Unsynced);
    assert_eq!(fs::read(&path).unwrap(), [0; 4]);
}

#[test]
fn each_handle_reports_failed_sync_once() {
    let (bench, once) = bench();
    let path = bench.at.join("file");
    let mut one = File::create(&path).unwrap();
    let other = File::open(&path).unwrap();
    one.write_all(b"lost").unwrap();
    once.set(
        |action| action == Action::Sync,
        DiskResponse::Fail(libc::EIO),
    );
    let later = |file: &File| file.sync_all().map_err(|error| error.raw_os_error());
    assert_eq!(later(&one), Err(Some(libc::EIO)));
    let opened_after = File::open(&path).unwrap();
    assert_eq!(later(&other), Err(Some(libc::EIO)));
    for file in [&one, &other, &opened_after] {
        assert_eq!(later(file), Ok(()));
    }
}

struct Full;

impl Watcher for Full {
    fn before(&self, action: Action, location: &Place<'_>) -> DiskResponse {
        let is_refused = match action {
            Action::Write(_) | Action::Reserve => location.needs_space(),
            _ => false,
        };
        if is_refused {
            DiskResponse::Fail(libc::ENOSPC)
        } else {
            DiskResponse::Do
        }
    }
}

#[test]
fn reserved_space_can_be_written_on_a_full_disk() {
    let bench = Bench::watched(Arc::new(Full));
    // Reserve the space directly in the backing file, as if the disk had not been full yet.
    let below = File::create(bench.files.join("log")).unwrap();
    let reserve = |file: &File, at| fallocate(file, FallocateFlags::empty(), at, 8192);
    reserve(&below, 0).unwrap();
    let log = OpenOptions::new()
        .write(true)
        .open(bench.at.join("log"))
        .unwrap();
    log.write_all_at(&[1; 8192], 0).unwrap();
    log.write_all_at(&[2; 100], 5000).unwrap();
    reserve(&log, 0).unwrap();
    let error = log.write_at(&[3; 10], 8192).unwrap_err();
    assert_eq!(error.raw_os_error(), Some(libc::ENOSPC));
    assert_eq!(reserve(&log, 8192), Err(nix::errno::Errno::ENOSPC));
    assert_eq!(log.metadata().unwrap().len(), 8192);
}

#[test]
fn removing_files_frees_space() {
    own_mounts().unwrap();
    let small = tempfile::tempdir().unwrap();
    mount(
        None::<&str>,
        small.path(),
        Some("tmpfs"),
        MsFlags::empty(),
        Some("size=8m"),
    )
    .unwrap();
    let bench = Bench::on(small.path(), Arc::new(forgetful_disk::Faultless));
    for name in ["first", "second", "third"] {
        fs::write(bench.at.join(name), vec![1; 5 << 20]).unwrap();
        fs::remove_file(bench.at.join(name)).unwrap();
    }
    // While the disk is not full, the space of removed files is freed only after the longest commit interval.
    if std::env::var_os("KEYQUAKE_SLOW").is_some() {
        std::thread::sleep(std::time::Duration::from_secs(32));
        let space = nix::sys::statvfs::statvfs(&bench.at).unwrap();
        assert!(space.blocks_free() * space.fragment_size() > 7 << 20);
    }
    drop(bench);
    umount2(small.path(), MntFlags::MNT_DETACH).unwrap();
}

#[test]
fn watcher_sees_every_operation() {
    let (bench, once) = bench();
    fs::create_dir(bench.at.join("d")).unwrap();
    let mut file = File::create(bench.at.join("d/new")).unwrap();
    file.write_all(b"text").unwrap();
    file.sync_all().unwrap();
    fs::rename(bench.at.join("d/new"), bench.at.join("d/file")).unwrap();
    File::open(bench.at.join("d")).unwrap().sync_all().unwrap();
    fs::remove_file(bench.at.join("d/file")).unwrap();
    assert_eq!(
        *once.seen.lock().unwrap(),
        [
            "Make d",
            "Make d/new",
            "Write(4) d/new",
            "Sync d/new",
            "Rename d/file",
            "SyncFolder d",
            "Remove d/file"
        ]
    );
}

/// A watcher that closes the given files when the first sync starts.
#[derive(Default)]
struct CloseOnSync(Mutex<Vec<File>>);

impl Watcher for CloseOnSync {
    fn before(&self, action: Action, _: &Place<'_>) -> DiskResponse {
        if action == Action::Sync {
            self.0.lock().unwrap().clear();
            // Wait for the kernel to release the inodes, which it does asynchronously.
            std::thread::sleep(std::time::Duration::from_millis(200));
        }
        DiskResponse::Do
    }
}

#[test]
fn disk_sync_tolerates_concurrent_close_of_deleted_files() {
    let watcher = Arc::new(CloseOnSync::default());
    let bench = Bench::watched(watcher.clone());
    for name in ["a", "b"] {
        let path = bench.at.join(name);
        let mut file = File::create(&path).unwrap();
        file.write_all(b"unsynced").unwrap();
        File::open(&bench.at).unwrap().sync_all().unwrap();
        fs::remove_file(&path).unwrap();
        File::open(&bench.at).unwrap().sync_all().unwrap();
        watcher.0.lock().unwrap().push(file);
    }
    bench.disk.sync().unwrap();
    assert!(watcher.0.lock().unwrap().is_empty(), "no file was synced");
}
