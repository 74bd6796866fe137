//! Tests of which states a power loss can and cannot leave on each file system.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use forgetful_disk::{FileSystem, Loss};

use super::Bench;

const PAGE: usize = 4096;
/// The minimum number of power losses needed to conclude that no other state occurs.
const ROUNDS: u64 = 15;
/// The maximum number of power losses to wait for every state, including rare ones.
const ROUNDS_MAX: u64 = 500;

fn sync(path: &Path) {
    File::open(path).unwrap().sync_all().unwrap();
}

/// Overwrites a part of a file, as databases do.
fn write_at(path: &Path, at: usize, bytes: &[u8]) {
    let file = OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(bytes, at as u64).unwrap();
}

/// Returns one character per page: the byte that fills it, or `?` for mixed content.
fn pages(path: &Path) -> String {
    let Ok(content) = fs::read(path) else {
        return "none".to_owned();
    };
    let letter = |page: &[u8]| match page.iter().all(|byte| *byte == page[0]) {
        true if page[0] == 0 => '0',
        true => char::from(page[0]),
        false => '?',
    };
    content.chunks(PAGE).map(letter).collect()
}

/// Yields the states after repeated power losses. Before each, `work` runs in a new directory in which the file `a`
/// has four durable pages of `A`.
fn losses(
    file_system: FileSystem,
    work: impl Fn(&Path),
    look: impl Fn(&Path) -> String,
) -> impl Iterator<Item = String> {
    let bench = Bench::new();
    (0..ROUNDS_MAX).scan(bench, move |bench, seed| {
        let folder = bench.at.join(seed.to_string());
        fs::create_dir(&folder).unwrap();
        fs::write(folder.join("a"), [b'A'; 4 * PAGE]).unwrap();
        for path in [&folder.join("a"), &folder, &bench.at] {
            sync(path);
        }
        work(&folder);
        bench.lose_power(Loss::Like(file_system, seed));
        Some(look(&folder))
    })
}

/// Asserts that each of these states occurs eventually, and that no other state does.
fn leaves(
    file_system: FileSystem,
    work: impl Fn(&Path),
    look: impl Fn(&Path) -> String,
    states: &[&str],
) {
    let mut seen = BTreeSet::new();
    for (round, state) in (1..).zip(losses(file_system, work, look)) {
        assert!(
            states.contains(&&*state),
            "{file_system} left the unexpected state {state:?}"
        );
        seen.insert(state);
        if seen.len() == states.len() && round >= ROUNDS {
            return;
        }
    }
    assert!(seen.is_empty(), "{file_system} only left {seen:?}");
}

#[test]
fn rewrite_never_mixes_old_and_new_pages() {
    for file_system in FileSystem::ALL {
        let rewrite = |folder: &Path| fs::write(folder.join("a"), [b'B'; 3 * PAGE]).unwrap();
        let look = |folder: &Path| pages(&folder.join("a"));
        for state in losses(file_system, rewrite, look).take(ROUNDS as usize) {
            let is_old = state == "AAAA";
            assert!(is_old || !state.contains('A'), "{file_system}: {state}");
        }
    }
}

#[test]
fn syncing_another_file_commits_truncation() {
    for file_system in [FileSystem::Ext4, FileSystem::Xfs] {
        let cut = |folder: &Path| {
            let file = OpenOptions::new().write(true).open(folder.join("a"));
            file.unwrap().set_len(PAGE as u64).unwrap();
            fs::write(folder.join("other"), "x").unwrap();
            sync(&folder.join("other"));
        };
        let look = |folder: &Path| pages(&folder.join("a"));
        leaves(file_system, cut, look, &["A"]);
    }
}

#[test]
fn unsynced_replacement_can_be_zeroed_or_empty() {
    let replace = |folder: &Path| {
        fs::write(folder.join("new"), [b'B'; PAGE]).unwrap();
        fs::rename(folder.join("new"), folder.join("a")).unwrap();
        sync(folder);
    };
    let look = |folder: &Path| pages(&folder.join("a"));
    leaves(FileSystem::Ext4, replace, look, &["0", "B"]);
    // XFS does not update the size of a file until its data is written.
    leaves(FileSystem::Xfs, replace, look, &["", "B"]);
}

#[test]
fn fdatasync_of_overwrite_does_not_commit_renames() {
    for file_system in [FileSystem::Ext4, FileSystem::Xfs] {
        let rename = |folder: &Path| {
            fs::write(folder.join("x"), "x").unwrap();
            sync(&folder.join("x"));
            fs::rename(folder.join("x"), folder.join("y")).unwrap();
            write_at(&folder.join("a"), PAGE, &[b'B'; PAGE]);
            File::open(folder.join("a")).unwrap().sync_data().unwrap();
        };
        let look = |folder: &Path| {
            let data = pages(&folder.join("a"));
            format!("{data} {}", folder.join("y").exists())
        };
        leaves(file_system, rename, look, &["ABAA false", "ABAA true"]);
    }
}

#[test]
fn btrfs_sync_does_not_commit_earlier_files() {
    let make = |folder: &Path| {
        fs::create_dir(folder.join("d")).unwrap();
        for name in ["first", "d/second"] {
            File::create(folder.join(name)).unwrap();
        }
        sync(&folder.join("d/second"));
    };
    let look = |folder: &Path| {
        let exists = |name: &str| folder.join(name).exists();
        format!("{} {}", exists("first"), exists("d/second"))
    };
    leaves(FileSystem::Btrfs, make, look, &["false true", "true true"]);
    for file_system in [FileSystem::Ext4, FileSystem::Xfs] {
        leaves(file_system, make, look, &["true true"]);
    }
}

#[test]
fn overwritten_page_can_be_torn() {
    let write = |folder: &Path| write_at(&folder.join("a"), PAGE, &[b'B'; PAGE]);
    let look = |folder: &Path| pages(&folder.join("a"));
    for file_system in [FileSystem::Ext4, FileSystem::Xfs] {
        leaves(file_system, write, look, &["AAAA", "ABAA", "A?AA"]);
    }
    leaves(FileSystem::Btrfs, write, look, &["AAAA", "ABAA"]);
}
