//! Tests of which states a power loss can and cannot leave on each file system.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use forgetful_disk::{FileSystem, Loss};

use super::Bench;

const PAGE: usize = 4096;
/// The minimum number of power losses to simulate before concluding that only the expected states occur.
const ROUNDS: u64 = 15;
/// The maximum number of power losses to simulate while waiting for every expected state to occur, including rare ones.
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
    let page_char = |page: &[u8]| match page.iter().all(|byte| *byte == page[0]) {
        true if page[0] == 0 => '0',
        true => char::from(page[0]),
        false => '?',
    };
    content.chunks(PAGE).map(page_char).collect()
}

/// Yields the states after repeated power losses. Before each power loss, `work` runs in a new directory that contains
/// a file `a` with four durable pages of `A`.
fn losses(
    file_system: FileSystem,
    work: impl Fn(&Path),
    inspect: impl Fn(&Path) -> String,
) -> impl Iterator<Item = String> {
    let bench = Bench::new();
    (0..ROUNDS_MAX).scan(bench, move |bench, seed| {
        let dir = bench.at.join(seed.to_string());
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join("a"), [b'A'; 4 * PAGE]).unwrap();
        for path in [&dir.join("a"), &dir, &bench.at] {
            sync(path);
        }
        work(&dir);
        bench.lose_power(Loss::Like(file_system, seed));
        Some(inspect(&dir))
    })
}

/// Simulates repeated power losses after `work`. Asserts that `inspect` eventually returns each of `states`, and never
/// anything else.
fn leaves(
    file_system: FileSystem,
    work: impl Fn(&Path),
    inspect: impl Fn(&Path) -> String,
    states: &[&str],
) {
    let mut seen = BTreeSet::new();
    for (round, state) in (1..).zip(losses(file_system, work, inspect)) {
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
        let rewrite = |dir: &Path| fs::write(dir.join("a"), [b'B'; 3 * PAGE]).unwrap();
        let inspect = |dir: &Path| pages(&dir.join("a"));
        for state in losses(file_system, rewrite, inspect).take(ROUNDS as usize) {
            let is_old = state == "AAAA";
            assert!(is_old || !state.contains('A'), "{file_system}: {state}");
        }
    }
}

#[test]
fn syncing_another_file_commits_truncation() {
    for file_system in [FileSystem::Ext4, FileSystem::Xfs] {
        let cut = |dir: &Path| {
            let file = OpenOptions::new().write(true).open(dir.join("a"));
            file.unwrap().set_len(PAGE as u64).unwrap();
            fs::write(dir.join("other"), "x").unwrap();
            sync(&dir.join("other"));
        };
        let inspect = |dir: &Path| pages(&dir.join("a"));
        leaves(file_system, cut, inspect, &["A"]);
    }
}

#[test]
fn unsynced_replacement_can_be_zeroed_or_empty() {
    let replace = |dir: &Path| {
        fs::write(dir.join("new"), [b'B'; PAGE]).unwrap();
        fs::rename(dir.join("new"), dir.join("a")).unwrap();
        sync(dir);
    };
    let inspect = |dir: &Path| pages(&dir.join("a"));
    leaves(FileSystem::Ext4, replace, inspect, &["0", "B"]);
    // XFS does not update the size of a file until its data is written.
    leaves(FileSystem::Xfs, replace, inspect, &["", "B"]);
}

#[test]
fn fdatasync_of_overwrite_does_not_commit_renames() {
    for file_system in [FileSystem::Ext4, FileSystem::Xfs] {
        let rename = |dir: &Path| {
            fs::write(dir.join("x"), "x").unwrap();
            sync(&dir.join("x"));
            fs::rename(dir.join("x"), dir.join("y")).unwrap();
            write_at(&dir.join("a"), PAGE, &[b'B'; PAGE]);
            File::open(dir.join("a")).unwrap().sync_data().unwrap();
        };
        let inspect = |dir: &Path| {
            let data = pages(&dir.join("a"));
            format!("{data} {}", dir.join("y").exists())
        };
        leaves(file_system, rename, inspect, &["ABAA false", "ABAA true"]);
    }
}

#[test]
fn btrfs_sync_does_not_commit_earlier_files() {
    let make = |dir: &Path| {
        fs::create_dir(dir.join("d")).unwrap();
        for name in ["first", "d/second"] {
            File::create(dir.join(name)).unwrap();
        }
        sync(&dir.join("d/second"));
    };
    let inspect = |dir: &Path| {
        let exists = |name: &str| dir.join(name).exists();
        format!("{} {}", exists("first"), exists("d/second"))
    };
    leaves(
        FileSystem::Btrfs,
        make,
        inspect,
        &["false true", "true true"],
    );
    for file_system in [FileSystem::Ext4, FileSystem::Xfs] {
        leaves(file_system, make, inspect, &["true true"]);
    }
}

#[test]
fn btrfs_can_lose_every_rename_that_no_sync_has_logged() {
    let make = |dir: &Path| {
        for name in ["first", "second"] {
            let temporary = dir.join(name).with_extension("tmp");
            File::create(&temporary).unwrap().sync_all().unwrap();
            fs::rename(temporary, dir.join(name)).unwrap();
        }
    };
    let inspect = |dir: &Path| {
        format!(
            "{} {}",
            dir.join("first").exists(),
            dir.join("second").exists()
        )
    };
    leaves(
        FileSystem::Btrfs,
        make,
        inspect,
        &["false false", "true false", "true true"],
    );
}

#[test]
fn overwritten_page_can_be_torn() {
    let write = |dir: &Path| write_at(&dir.join("a"), PAGE, &[b'B'; PAGE]);
    let inspect = |dir: &Path| pages(&dir.join("a"));
    for file_system in [FileSystem::Ext4, FileSystem::Xfs] {
        leaves(file_system, write, inspect, &["AAAA", "ABAA", "A?AA"]);
    }
    leaves(FileSystem::Btrfs, write, inspect, &["AAAA", "ABAA"]);
}

#[test]
fn a_seed_selects_the_same_damage_on_every_disk() {
    let damage = |mut bench: Bench| {
        let files = Vec::from_iter((0..9).map(|number| bench.at.join(number.to_string())));
        for file in &files {
            fs::write(file, [b'A'; 4 * PAGE]).unwrap();
            sync(file);
        }
        files
            .iter()
            .for_each(|file| write_at(file, 0, &[b'B'; 4 * PAGE]));
        bench.lose_power(Loss::Like(FileSystem::Ext4, 7));
        Vec::from_iter(files.iter().map(|file| pages(file)))
    };
    let [one, other] = [Bench::new(), Bench::new()].map(damage);
    assert_eq!(one, other);
}
