//! Differential tests against real file systems. The same random calls must have the same results, and the real state
//! after a power loss must be one that the model allows.

mod calls;
mod file_system;

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use forgetful_disk::{FileSystem, Loss};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use self::calls::{Call, Executor, tree};
use self::file_system::RealDisk;
use super::Bench;

fn is_slow() -> bool {
    std::env::var_os("KEYQUAKE_SLOW").is_some()
}

/// Returns how long each test keeps generating sequences.
fn duration() -> Duration {
    Duration::from_secs(if is_slow() { 120 } else { 4 })
}

/// Seeds of sequences for which a real file system once left a state that the model did not allow.
const REGRESSIONS: [u64; 8] = [
    10163, // ext4 does not journal data in reserved blocks,
    20490, // a hole beyond the end of the file,
    20876, // or a truncation to the size before the last writes.
    333,   // XFS zeroes the last page in place if a hole ends inside it.
    719,   // `fallocate` leaves nothing for ext4 to flush on close.
    1188,  // Unsynced data reappears if its truncation is lost: after a rename,
    1193,  // on XFS,
    1972,  // and on ext4.
];

/// Yields seeds until the time is up. `KEYQUAKE_SEED` sets the first generated seed.
fn seeds() -> impl Iterator<Item = u64> {
    let first = std::env::var("KEYQUAKE_SEED").ok().map_or(0, |seed| {
        seed.parse().expect("KEYQUAKE_SEED must be a number")
    });
    let started = Instant::now();
    // Cap the number of seeds, so that a fast host does not reach seeds that slower hosts never test.
    let last = first + if is_slow() { 3000 } else { 60 };
    let known = REGRESSIONS.into_iter();
    known
        .chain((first..last).filter(|seed| !REGRESSIONS.contains(seed)))
        .take_while(move |_| started.elapsed() < duration())
}

struct Pair {
    bench: Bench,
    ours: Executor,
    reference: Executor,
    random: ChaCha8Rng,
    log: Vec<String>,
    unsynced: Unsynced,
}

/// The files (by inode number) and directories that have changed since their last sync.
#[derive(Default)]
struct Unsynced {
    files: BTreeSet<u64>,
    dirs: BTreeSet<PathBuf>,
}

impl Pair {
    fn new(their_root: &Path, seed: u64) -> Self {
        let bench = Bench::new();
        Self {
            ours: Executor::new(&bench.at),
            reference: Executor::new(their_root),
            bench,
            random: ChaCha8Rng::seed_from_u64(seed),
            log: vec![format!("seed {seed}")],
            unsynced: Unsynced::default(),
        }
    }

    fn generate(&mut self) {
        let call = Call::generate(&mut self.random);
        self.call(&call);
    }

    /// Executes a call on both file systems and asserts that the results match.
    fn call(&mut self, call: &Call) {
        let is_new = match call {
            Call::Open { name, .. } => !self.bench.at.join(name).exists(),
            _ => false,
        };
        let ours = self.ours.call(call);
        let expected = self.reference.call(call);
        // Failed calls change nothing.
        let is_same =
            ours == expected || (ours == Err(libc::ENOTEMPTY) && expected == Err(libc::EEXIST));
        if ours.is_ok() || !is_same {
            self.log.push(format!("{call:?}: {expected:?}"));
        }
        assert!(
            is_same,
            "the disk returned {ours:?}, but the real file system returned {expected:?}\n{}",
            self.log.join("\n")
        );
        if ours.is_ok() {
            self.note(call, is_new);
        }
    }

    /// Records the files that a successful call has changed or synced.
    fn note(&mut self, call: &Call, is_new: bool) {
        let number = |slot| Some(self.ours.file(slot).ok()?.metadata().ok()?.ino());
        let dir = |name: &str| Path::new(name).parent().unwrap_or(Path::new("")).to_owned();
        match *call {
            Call::Write { slot, .. } | Call::Resize { slot, .. } | Call::Allocate { slot, .. } => {
                self.unsynced.files.extend(number(slot));
            }
            Call::Sync { slot, .. } => {
                if let Some(number) = number(slot) {
                    self.unsynced.files.remove(&number);
                }
            }
            Call::SyncFolder(name) => {
                let name = if name == "." { "" } else { name };
                self.unsynced.dirs.remove(Path::new(name));
            }
            Call::Open { slot, name, flags } => {
                if is_new || flags & libc::O_TRUNC != 0 {
                    self.unsynced.files.extend(number(slot));
                }
                if is_new {
                    self.unsynced.dirs.insert(dir(name));
                }
            }
            Call::MakeDir(name) => {
                self.unsynced.dirs.extend([dir(name), name.into()]);
            }
            Call::Rename { from, to, .. } => {
                // Moving a directory may have moved its subdirectories too.
                let both = [dir(from), dir(to), from.into(), to.into()];
                let below = ["d", "d/e"].map(PathBuf::from);
                self.unsynced.dirs.extend(both.into_iter().chain(below));
            }
            Call::MakePipe(name)
            | Call::Link(_, name)
            | Call::SymbolicLink(_, name)
            | Call::Remove(name)
            | Call::RemoveDir(name) => {
                self.unsynced.dirs.insert(dir(name));
            }
            Call::Close(_) | Call::Read { .. } | Call::Stat(_) => {}
        }
    }

    /// Returns the paths and contents that must survive a power loss, which are all synced files in synced
    /// directories.
    fn promised(&self) -> Vec<(PathBuf, String)> {
        let is_synced = |path: &Path| {
            let mut dirs = path.ancestors().skip(1);
            let metadata = fs::symlink_metadata(self.bench.at.join(path)).unwrap();
            !metadata.is_dir()
                && !self.unsynced.files.contains(&metadata.ino())
                && dirs.all(|dir| !self.unsynced.dirs.contains(dir))
        };
        let all = tree(&self.bench.at).into_iter();
        all.filter(|(path, _)| is_synced(path))
            .map(|(path, seen)| (path, seen.content))
            .collect()
    }

    /// Opens some files and then executes `more` random calls.
    fn init(&mut self, more: usize) {
        Call::first().iter().for_each(|call| self.call(call));
        (0..more).for_each(|_| self.generate());
    }

    /// Executes the calls that precede a power loss, and returns the files that must survive it.
    fn calls(&mut self, sync_all: impl FnOnce()) -> Vec<(PathBuf, String)> {
        let (before, after) = (
            self.random.random_range(0..30),
            self.random.random_range(1..20),
        );
        self.init(before);
        self.close_all();
        // In most sequences, sync everything before making the remaining calls.
        if self.random.random_bool(0.7) {
            sync_all();
            self.bench.disk.sync().unwrap();
            self.unsynced = Unsynced::default();
            self.log.push("sync everything".to_owned());
        }
        self.init(after);
        self.close_all();
        self.promised()
    }

    /// Asserts that the tree at `left`, which a power loss has left, contains the `promised` files and is a state that
    /// the model allows.
    fn check(&self, file_system: FileSystem, left: &Path, promised: &[(PathBuf, String)]) {
        let (seen, log) = (tree(left), self.log.join("\n"));
        for (path, content) in promised {
            let found = seen.get(path).map(|seen| &seen.content);
            assert_eq!(
                found,
                Some(content),
                "{path:?} was synced, but {file_system} left {seen:#?}\n{log}"
            );
        }
        if let Err(reasons) = self.bench.disk.may_leave(file_system, left).unwrap() {
            panic!(
                "{file_system} left a state that the model does not allow: {seen:#?}\n{reasons}{log}"
            );
        }
    }

    fn close_all(&mut self) {
        self.ours.close_all();
        self.reference.close_all();
    }
}

#[test]
fn call_results_match_ext4() {
    let real = RealDisk::new(FileSystem::Ext4);
    let mut count = 0;
    for seed in seeds() {
        let mut pair = Pair::new(&real.folder(seed), seed);
        pair.init(200);
        let log = pair.log.join("\n");
        assert_eq!(tree(&pair.ours.root), tree(&pair.reference.root), "{log}");
        pair.close_all();
        fs::remove_dir_all(&pair.reference.root).unwrap();
        count += 1;
    }
    println!("{count} sequences of 200 calls");
}

/// Checks that a power loss on a real file system leaves a state that the model allows, and that synced files
/// survive.
fn cut(file_system: FileSystem) {
    let real = RealDisk::new(file_system);
    let (mut count, mut promises) = (0, 0);
    for seed in seeds() {
        let mut pair = Pair::new(&real.folder(seed), seed);
        let promised = pair.calls(|| real.sync());
        real.lose_power();
        pair.bench.unmount();
        pair.check(file_system, &pair.reference.root, &promised);
        count += 1;
        promises += promised.len();
    }
    println!("{count} power losses, {promises} synced files");
}

#[test]
fn model_allows_ext4_crash_states() {
    cut(FileSystem::Ext4);
}

#[test]
fn model_allows_xfs_crash_states() {
    cut(FileSystem::Xfs);
}

/// The simulated power loss must leave a state that the model allows, and synced files must survive.
#[test]
fn model_allows_own_crash_states() {
    for seed in seeds() {
        let file_system = FileSystem::ALL[seed as usize % FileSystem::ALL.len()];
        let mut other = Bench::new();
        let mut pair = Pair::new(&other.at.clone(), seed);
        let promised = pair.calls(|| other.disk.sync().unwrap());
        pair.bench.unmount();
        other.lose_power(Loss::Like(file_system, seed));
        pair.check(file_system, &other.at, &promised);
    }
}
