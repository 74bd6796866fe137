//! Tests of the file access patterns that a disk must support, such as mmap, direct I/O, sparse files and renames over
//! open files.

use std::fs::{self, File, OpenOptions};
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _, symlink};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;

use forgetful_disk::Loss;

use super::Bench;

fn open(path: &std::path::Path) -> File {
    let mut options = OpenOptions::new();
    options
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)
        .unwrap()
}

/// Writes through a shared mapping, and calls `msync` if `sync` is set.
///
/// A child does this, as a node would. `munmap` waits for the disk's server while it holds the lock of the address
/// space, which is a deadlock if the server shares that space and needs memory.
fn write_mapped(file: &File, at: usize, bytes: &[u8], sync: bool) {
    let length = 8192;
    let protection = libc::PROT_READ | libc::PROT_WRITE;
    let (anywhere, descriptor) = (std::ptr::null_mut(), file.as_raw_fd());
    let mut status = 0;
    // SAFETY: the child only makes system calls and writes to the mapping, which has the same length as the file.
    unsafe {
        let child = libc::fork();
        if child == 0 {
            let map = libc::mmap(
                anywhere,
                length,
                protection,
                libc::MAP_SHARED,
                descriptor,
                0,
            );
            std::ptr::copy_nonoverlapping(bytes.as_ptr(), map.cast::<u8>().add(at), bytes.len());
            let synced = if sync {
                libc::msync(map, length, libc::MS_SYNC)
            } else {
                0
            };
            libc::_exit(synced | libc::munmap(map, length));
        }
        assert!(child > 0);
        assert_eq!(libc::waitpid(child, &raw mut status, 0), child);
    }
    assert_eq!(status, 0);
}

#[test]
fn mapped_pages_are_durable_after_msync() {
    let mut bench = Bench::new();
    let path = bench.at.join("map");
    let file = open(&path);
    file.set_len(8192).unwrap();
    file.sync_all().unwrap();
    File::open(&bench.at).unwrap().sync_all().unwrap();
    write_mapped(&file, 10, b"synced", true);
    write_mapped(&file, 5000, b"not synced", false);
    drop(file);
    bench.lose_power(Loss::Unsynced);
    let content = fs::read(&path).unwrap();
    assert_eq!(&content[10..16], b"synced");
    assert_eq!(&content[5000..5010], &[0; 10]);
}

#[test]
fn direct_writes_need_a_sync_too() {
    let mut bench = Bench::new();
    let path = bench.at.join("direct");
    let mut options = OpenOptions::new();
    options
        .write(true)
        .create(true)
        .custom_flags(libc::O_DIRECT);
    let file = options.open(&path).unwrap();
    #[repr(align(4096))]
    struct Aligned([u8; 4096]);
    file.write_all_at(&Aligned([1; 4096]).0, 0).unwrap();
    file.sync_all().unwrap();
    File::open(&bench.at).unwrap().sync_all().unwrap();
    file.write_all_at(&Aligned([2; 4096]).0, 4096).unwrap();
    drop(file);
    bench.lose_power(Loss::Unsynced);
    assert_eq!(fs::read(&path).unwrap(), [1; 4096]);
}

#[test]
fn sparse_files_stay_sparse() {
    let mut bench = Bench::new();
    let path = bench.at.join("sparse");
    let file = open(&path);
    file.write_all_at(b"end", 100 << 20).unwrap();
    file.sync_all().unwrap();
    File::open(&bench.at).unwrap().sync_all().unwrap();
    assert!(file.metadata().unwrap().blocks() < 1000);
    // SAFETY: the file is open, and the call takes no pointers.
    let hole = unsafe { libc::lseek(file.as_raw_fd(), 0, libc::SEEK_DATA) };
    assert_eq!(hole, 100 << 20);
    file.write_all_at(b"lost", 50 << 20).unwrap();
    drop(file);
    bench.lose_power(Loss::Unsynced);
    let mut file = File::open(&path).unwrap();
    let mut found = [7; 4];
    file.read_exact_at(&mut found, 50 << 20).unwrap();
    assert_eq!(found, [0; 4]);
    file.seek(SeekFrom::Start(100 << 20)).unwrap();
    let mut end = String::new();
    file.read_to_string(&mut end).unwrap();
    assert_eq!(end, "end");
}

#[test]
fn replaced_file_stays_usable_while_open() {
    let mut bench = Bench::new();
    let (path, new) = (bench.at.join("state"), bench.at.join("state.new"));
    fs::write(&path, "old").unwrap();
    let old = open(&path);
    old.sync_all().unwrap();
    File::open(&bench.at).unwrap().sync_all().unwrap();
    fs::write(&new, "new").unwrap();
    fs::rename(&new, &path).unwrap();
    old.write_all_at(b"more", 3).unwrap();
    let mut content = [0; 7];
    old.read_exact_at(&mut content, 0).unwrap();
    assert_eq!(&content, b"oldmore");
    assert_eq!(fs::read(&path).unwrap(), b"new");
    drop(old);
    bench.lose_power(Loss::Unsynced);
    assert_eq!(fs::read(&path).unwrap(), b"old");
    assert!(!new.exists());
}

#[test]
fn cross_directory_rename_is_atomic() {
    for synced in ["from", "to"] {
        let mut bench = Bench::new();
        let (from, to) = (bench.at.join("from"), bench.at.join("to"));
        fs::create_dir(&from).unwrap();
        fs::create_dir(&to).unwrap();
        // `from/old` is replaced and then moved, so making the move durable must make the replacement durable too.
        fs::write(from.join("old"), "old").unwrap();
        open(&from.join("old")).sync_all().unwrap();
        for dir in [&from, &bench.at] {
            File::open(dir).unwrap().sync_all().unwrap();
        }
        fs::write(to.join("new"), "new").unwrap();
        open(&to.join("new")).sync_all().unwrap();
        fs::rename(to.join("new"), from.join("old")).unwrap();
        fs::rename(from.join("old"), to.join("moved")).unwrap();
        File::open(bench.at.join(synced))
            .unwrap()
            .sync_all()
            .unwrap();
        bench.lose_power(Loss::Unsynced);
        assert_eq!(fs::read(to.join("moved")).unwrap(), b"new", "{synced}");
        assert!(!from.join("old").exists() && !to.join("new").exists());
    }
}

#[test]
fn directory_removal_is_reverted_with_its_files() {
    for is_synced in [false, true] {
        let mut bench = Bench::new();
        let dir = bench.at.join("folder");
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join("file"), "text").unwrap();
        open(&dir.join("file")).sync_all().unwrap();
        for dir in [&dir, &bench.at] {
            File::open(dir).unwrap().sync_all().unwrap();
        }
        fs::remove_file(dir.join("file")).unwrap();
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
        fs::remove_dir(&dir).unwrap();
        if is_synced {
            File::open(&bench.at).unwrap().sync_all().unwrap();
        }
        bench.lose_power(Loss::Unsynced);
        assert_eq!(dir.exists(), !is_synced);
        if !is_synced {
            assert_eq!(fs::read(dir.join("file")).unwrap(), b"text");
        }
    }
}

#[test]
fn hard_links_survive_name_changes() {
    let mut bench = Bench::new();
    let path = |name: &str| bench.at.join(name);
    fs::write(path("a"), "a").unwrap();
    fs::write(path("other"), "other").unwrap();
    fs::hard_link(path("a"), path("b")).unwrap();
    fs::remove_file(path("b")).unwrap();
    fs::hard_link(path("a"), path("c")).unwrap();
    fs::rename(path("other"), path("c")).unwrap();
    fs::hard_link(path("a"), path("d")).unwrap();
    assert_eq!(fs::read(path("d")).unwrap(), b"a");
    assert_eq!(fs::metadata(path("a")).unwrap().nlink(), 2);
    symlink("a", path("link")).unwrap();
    fs::hard_link(path("link"), path("same")).unwrap();
    fs::remove_file(path("same")).unwrap();
    assert_eq!(fs::read_link(path("link")).unwrap(), Path::new("a"));
    File::open(&bench.at).unwrap().sync_all().unwrap();
    File::open(path("a")).unwrap().sync_all().unwrap();
    let path = bench.at.join("d");
    bench.lose_power(Loss::Unsynced);
    assert_eq!(fs::read(path).unwrap(), b"a");
}

#[test]
fn directory_can_be_emptied_while_listed() {
    let bench = Bench::new();
    for count in [1000, 3000] {
        let dir = bench.at.join("folder");
        fs::create_dir(&dir).unwrap();
        for number in 0..count {
            File::create(dir.join(number.to_string())).unwrap();
        }
        fs::remove_dir_all(&dir).unwrap();
        assert!(!dir.exists());
    }
}

#[test]
fn supports_sockets_and_pipes() {
    let bench = Bench::new();
    let socket = bench.at.join("socket");
    let listener = UnixListener::bind(&socket).unwrap();
    UnixStream::connect(&socket)
        .unwrap()
        .write_all(b"x")
        .unwrap();
    let mut received = String::new();
    listener
        .accept()
        .unwrap()
        .0
        .read_to_string(&mut received)
        .unwrap();
    assert_eq!(received, "x");
    let pipe = bench.at.join("pipe");
    nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let mut both = open(&pipe);
    both.write_all(b"text").unwrap();
    let mut read = [0; 4];
    both.read_exact(&mut read).unwrap();
    assert_eq!(&read, b"text");
}
