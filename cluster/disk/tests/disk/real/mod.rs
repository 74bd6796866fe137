//! The disk beside real file systems: the same random calls must have the same results, and the
//! remains after a loss of power must be among those that the disk can leave.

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

use self::calls::{Call, Program, tree};
use self::file_system::RealDisk;
use super::Bench;

fn is_slow() -> bool {
    std::env::var_os("KEYQUAKE_SLOW").is_some()
}

/// How long each test goes on with new sequences.
fn duration() -> Duration {
    Duration::from_secs(if is_slow() { 120 } else { 4 })
}

/// Sequences in which a real file system once left a state that the model did not allow.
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

/// Numbers for sequences, until the time is over. `KEYQUAKE_SEED` is the first one.
fn seeds() -> impl Iterator<Item = u64> {
    let first = std::env::var("KEYQUAKE_SEED").ok();
    let first = first.map_or(0, |seed| seed.parse().expect("KEYQUAKE_SEED is a number"));
    let begun = Instant::now();
    // The same seeds on each machine, however fast it is.
    let last = first + if is_slow() { 3000 } else { 60 };
    let known = REGRESSIONS.into_iter();
    known
        .chain((first..last).filter(|seed| !REGRESSIONS.contains(seed)))
        .take_while(move |_| begun.elapsed() < duration())
}

struct Pair {
    bench: Bench,
    ours: Program,
    theirs: Program,
    random: ChaCha8Rng,
    log: Vec<String>,
    unsynced: Unsynced,
}

/// Files that have changed since their last sync, by their numbers on the disk, and such folders.
#[derive(Default)]
struct Unsynced {
    files: BTreeSet<u64>,
    folders: BTreeSet<PathBuf>,
}

impl Pair {
    fn new(their_root: &Path, seed: u64) -> Self {
        let bench = Bench::new();
        Self {
            ours: Program::new(&bench.at),
            theirs: Program::new(their_root),
            bench,
            random: ChaCha8Rng::seed_from_u64(seed),
            log: vec![format!("seed {seed}")],
            unsynced: Unsynced::default(),
        }
    }

    fn draw(&mut self) {
        let call = Call::draw(&mut self.random);
        self.call(&call);
    }

    /// Makes a call on both, which must answer the same.
    fn call(&mut self, call: &Call) {
        let is_new = match call {
            Call::Open { name, .. } => !self.bench.at.join(name).exists(),
            _ => false,
        };
        let ours = self.ours.call(call);
        let theirs = self.theirs.call(call);
        // Failed calls change nothing.
        let is_same =
            ours == theirs || (ours == Err(libc::ENOTEMPTY) && theirs == Err(libc::EEXIST));
        if ours.is_ok() || !is_same {
            self.log.push(format!("{call:?}: {theirs:?}"));
        }
        assert!(
            is_same,
            "the disk answers {ours:?}, the real one {theirs:?}\n{}",
            self.log.join("\n")
        );
        if ours.is_ok() {
            self.note(call, is_new);
        }
    }

    /// Records the files that a successful call has changed or synced.
    fn note(&mut self, call: &Call, is_new: bool) {
        let number = |slot| Some(self.ours.file(slot).ok()?.metadata().ok()?.ino());
        let folder = |name: &str| Path::new(name).parent().unwrap_or(Path::new("")).to_owned();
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
                self.unsynced.folders.remove(Path::new(name));
            }
            Call::Open { slot, name, flags } => {
                if is_new || flags & libc::O_TRUNC != 0 {
                    self.unsynced.files.extend(number(slot));
                }
                if is_new {
                    self.unsynced.folders.insert(folder(name));
                }
            }
            Call::MakeFolder(name) => {
                self.unsynced.folders.extend([folder(name), name.into()]);
            }
            Call::Rename { from, to, .. } => {
                // A moved folder may have taken others with it.
                let both = [folder(from), folder(to), from.into(), to.into()];
                let below = ["d", "d/e"].map(PathBuf::from);
                self.unsynced.folders.extend(both.into_iter().chain(below));
            }
            Call::MakePipe(name)
            | Call::Link(_, name)
            | Call::SymbolicLink(_, name)
            | Call::Remove(name)
            | Call::RemoveFolder(name) => {
                self.unsynced.folders.insert(folder(name));
            }
            Call::Close(_) | Call::Read { .. } | Call::Look(_) => {}
        }
    }

    /// The paths that must be there after a loss of power, with their contents: all synced files in
    /// synced folders.
    fn promised(&self) -> Vec<(PathBuf, String)> {
        let is_synced = |path: &Path| {
            let mut folders = path.ancestors().skip(1);
            let metadata = fs::symlink_metadata(self.bench.at.join(path)).unwrap();
            !metadata.is_dir()
                && !self.unsynced.files.contains(&metadata.ino())
                && folders.all(|folder| !self.unsynced.folders.contains(folder))
        };
        let all = tree(&self.bench.at).into_iter();
        all.filter(|(path, _)| is_synced(path))
            .map(|(path, seen)| (path, seen.content))
            .collect()
    }

    /// Opens files, and makes so many more calls.
    fn begin(&mut self, more: usize) {
        Call::first().iter().for_each(|call| self.call(call));
        (0..more).for_each(|_| self.draw());
    }

    /// Makes calls before a loss of power; returns the files that must survive it.
    fn calls(&mut self, sync_all: impl FnOnce()) -> Vec<(PathBuf, String)> {
        let (before, after) = (
            self.random.random_range(0..30),
            self.random.random_range(1..20),
        );
        self.begin(before);
        self.close_all();
        // All files are durable before the next calls.
        if self.random.random_bool(0.7) {
            sync_all();
            self.bench.disk.sync().unwrap();
            self.unsynced = Unsynced::default();
            self.log.push("all is durable".to_owned());
        }
        self.begin(after);
        self.close_all();
        self.promised()
    }

    /// Checks the files after a loss of power.
    fn check(&self, file_system: FileSystem, left: &Path, promised: &[(PathBuf, String)]) {
        let (seen, log) = (tree(left), self.log.join("\n"));
        for (path, content) in promised {
            let found = seen.get(path).map(|seen| &seen.content);
            assert_eq!(
                found,
                Some(content),
                "{path:?} was synced; {file_system} leaves {seen:#?}\n{log}"
            );
        }
        if let Err(reasons) = self.bench.disk.may_leave(file_system, left).unwrap() {
            panic!("{file_system} leaves what the disk does not: {seen:#?}\n{reasons}{log}");
        }
    }

    fn close_all(&mut self) {
        self.ours.close_all();
        self.theirs.close_all();
    }
}

#[test]
fn calls_have_the_same_results_as_on_ext4() {
    let real = RealDisk::new(FileSystem::Ext4);
    let mut count = 0;
    for seed in seeds() {
        let mut pair = Pair::new(&real.folder(seed), seed);
        pair.begin(200);
        let log = pair.log.join("\n");
        assert_eq!(tree(&pair.ours.root), tree(&pair.theirs.root), "{log}");
        pair.close_all();
        fs::remove_dir_all(&pair.theirs.root).unwrap();
        count += 1;
    }
    println!("{count} sequences of 200 calls");
}

/// A real file system's remains are among those that the disk can leave, and synced files are
/// there.
fn cut(file_system: FileSystem) {
    let real = RealDisk::new(file_system);
    let (mut count, mut promises) = (0, 0);
    for seed in seeds() {
        let mut pair = Pair::new(&real.folder(seed), seed);
        let promised = pair.calls(|| real.sync());
        real.lose_power();
        pair.bench.unmount();
        pair.check(file_system, &pair.theirs.root, &promised);
        count += 1;
        promises += promised.len();
    }
    println!("{count} losses of power, {promises} files that were synced");
}

#[test]
fn ext4_leaves_what_the_disk_can_leave() {
    cut(FileSystem::Ext4);
}

#[test]
fn xfs_leaves_what_the_disk_can_leave() {
    cut(FileSystem::Xfs);
}

/// The disk's remains are among those that it claims to be possible, and synced files are there.
#[test]
fn what_was_synced_is_left_as_on_a_real_file_system() {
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
