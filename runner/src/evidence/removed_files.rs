//! Keeps the files that a node removes soon after it has created them, which no copy of its disk would contain.
//!
//! A new file is opened as soon as the kernel reports it. Once it has no name and has stopped changing, it is copied to
//! `evidence/removed/NODE/NUMBER/PATH`.

use std::collections::{BTreeSet, HashMap};
use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, TryRecvError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use keyquake_record::{Skip, Skips};
use nix::fcntl::OFlag;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, InotifyEvent, WatchDescriptor};

/// How long a removed file must stay unchanged before it is copied.
const SETTLED: Duration = Duration::from_secs(2);
const POLL_INTERVAL_MS: u8 = 100;
/// The most files that are kept open. The oldest ones have been in a copy of their disk.
const OPEN_MAX: usize = 128;
/// The limits on the copies. Data directories have their own, because compactions remove files all the time.
const DATA_BYTES_MAX: u64 = 16 << 20;
const SCRATCH_BYTES_MAX: u64 = 64 << 20;

/// A directory in which a node creates files.
pub struct WatchedDir {
    pub node: u16,
    pub path: PathBuf,
    /// The directory for the node's removed files.
    pub copies: PathBuf,
    pub is_scratch: bool,
}

/// Watches until it is finished or dropped.
pub struct RemovedFiles {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<Skips>,
}

impl RemovedFiles {
    /// `pid_of` returns the current process of a node.
    pub fn watch(
        roots: Vec<WatchedDir>,
        pid_of: impl Fn(u16) -> Option<u32> + Send + 'static,
    ) -> io::Result<RemovedFiles> {
        let mut watcher = Watcher {
            inotify: Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC)?,
            roots,
            pid_of: Box::new(pid_of),
            dirs: HashMap::new(),
            open: Vec::new(),
            missed: BTreeSet::new(),
            bytes_left: [DATA_BYTES_MAX, SCRATCH_BYTES_MAX],
            copies: 0,
            skips: Skips::default(),
        };
        watcher.add_roots();
        let (stop, stopped) = mpsc::channel();
        let thread = thread::Builder::new().spawn(move || watcher.run(&stopped))?;
        Ok(RemovedFiles { stop, thread })
    }

    /// Copies the remaining files, and returns how many were missed. Blocks on disk I/O.
    pub fn finish(self) -> Skips {
        drop(self.stop);
        (self.thread.join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

struct OpenFile {
    root: usize,
    path: PathBuf,
    file: File,
    /// The length and modification time of a removed file, and since when it has had them.
    settling: Option<((u64, i64, i64), Instant)>,
}

struct Watcher {
    inotify: Inotify,
    roots: Vec<WatchedDir>,
    pid_of: Box<dyn Fn(u16) -> Option<u32> + Send>,
    /// Each watched directory, with the position of its root.
    dirs: HashMap<WatchDescriptor, (usize, PathBuf)>,
    open: Vec<OpenFile>,
    missed: BTreeSet<PathBuf>,
    /// Indexed by `is_scratch`.
    bytes_left: [u64; 2],
    copies: u32,
    skips: Skips,
}

impl Watcher {
    fn run(mut self, stopped: &mpsc::Receiver<()>) -> Skips {
        let mut checked = Instant::now();
        loop {
            let is_last = stopped.try_recv() != Err(TryRecvError::Empty);
            while let Ok(events) = self.inotify.read_events() {
                events.iter().for_each(|event| self.handle(event));
            }
            if is_last {
                self.copy_removed(Duration::ZERO);
                self.skips
                    .add(Skip::FileRemovedAtOnce, self.missed.len() as u64);
                return self.skips;
            }
            if checked.elapsed().as_millis() >= POLL_INTERVAL_MS.into() {
                checked = Instant::now();
                // A spare's directories appear when it starts, and tampering replaces a data directory.
                self.add_roots();
                self.copy_removed(SETTLED);
            }
            let events = PollFd::new(self.inotify.as_fd(), PollFlags::POLLIN);
            let _ = poll(&mut [events], POLL_INTERVAL_MS);
        }
    }

    fn add_roots(&mut self) {
        for root in 0..self.roots.len() {
            self.add_dir(root, self.roots[root].path.clone());
        }
    }

    fn add_dir(&mut self, root: usize, dir: PathBuf) {
        let mut events = AddWatchFlags::IN_CREATE
            | AddWatchFlags::IN_MOVE
            | AddWatchFlags::IN_DONT_FOLLOW
            | AddWatchFlags::IN_ONLYDIR;
        if self.roots[root].is_scratch {
            // A file from `O_TMPFILE` is reported only when it is written.
            events |= AddWatchFlags::IN_MODIFY;
        }
        let Ok(watch) = self.inotify.add_watch(&dir, events) else {
            return;
        };
        let entry = (root, dir);
        if self.dirs.get(&watch) == Some(&entry) {
            return;
        }
        let entries = fs::read_dir(&entry.1).into_iter().flatten().flatten();
        self.dirs.insert(watch, entry);
        for entry in entries {
            match entry.file_type() {
                Ok(kind) if kind.is_dir() => self.add_dir(root, entry.path()),
                _ => self.add_file(root, entry.path()),
            }
        }
    }

    fn handle(&mut self, event: &InotifyEvent) {
        if event.mask.contains(AddWatchFlags::IN_Q_OVERFLOW) {
            self.skips.add(Skip::FileRemovedAtOnce, 1);
        }
        let (Some((root, dir)), Some(name)) = (self.dirs.get(&event.wd), &event.name) else {
            return;
        };
        let (root, path) = (*root, dir.join(name));
        if event.mask.contains(AddWatchFlags::IN_MOVED_FROM) {
            self.missed.remove(&path);
        } else if event.mask.contains(AddWatchFlags::IN_ISDIR) {
            self.add_dir(root, path);
        } else if !event.mask.contains(AddWatchFlags::IN_MODIFY)
            || !self.missed.contains(&path) && self.open.iter().all(|one| one.path != path)
        {
            self.add_file(root, path);
        }
    }

    fn add_file(&mut self, root: usize, path: PathBuf) {
        let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
        let file = match File::options()
            .read(true)
            .custom_flags(flags.bits())
            .open(&path)
        {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let pid = (self.pid_of)(self.roots[root].node);
                let Some(file) = pid.and_then(|pid| open_removed(pid, &path)) else {
                    self.missed.insert(path);
                    return;
                };
                file
            }
            Ok(file) => file,
            Err(_) => return,
        };
        let Some(inode) = file
            .metadata()
            .ok()
            .filter(Metadata::is_file)
            .map(|about| about.ino())
        else {
            return;
        };
        // A renamed file is reported again.
        let about = |one: &OpenFile| one.file.metadata().ok();
        self.open
            .retain(|one| one.root != root || about(one).is_none_or(|other| other.ino() != inode));
        if self.open.len() >= OPEN_MAX {
            let is_removed = |one: &OpenFile| about(one).is_some_and(|about| about.nlink() == 0);
            let oldest = self
                .open
                .remove(self.open.iter().position(is_removed).unwrap_or(0));
            if is_removed(&oldest) {
                self.copy(&oldest);
            }
        }
        self.open.push(OpenFile {
            root,
            path,
            file,
            settling: None,
        });
    }

    /// Copies and closes the removed files that have not changed for `settled`.
    fn copy_removed(&mut self, settled: Duration) {
        let is_due = |one: &mut OpenFile| {
            let Some(about) = one.file.metadata().ok().filter(|about| about.nlink() == 0) else {
                return false;
            };
            let version = (about.len(), about.mtime(), about.mtime_nsec());
            one.settling.take_if(|(known, _)| *known != version);
            one.settling
                .get_or_insert((version, Instant::now()))
                .1
                .elapsed()
                >= settled
        };
        for one in Vec::from_iter(self.open.extract_if(.., is_due)) {
            self.copy(&one);
        }
    }

    fn copy(&mut self, one: &OpenFile) {
        let root = &self.roots[one.root];
        let bytes_left = &mut self.bytes_left[usize::from(root.is_scratch)];
        let bytes = one
            .file
            .metadata()
            .map_or(0, |about| about.len().min(about.blocks() * 512));
        if bytes == 0 {
            return;
        }
        let below = one.path.strip_prefix(&root.path).unwrap_or(&one.path);
        let target = root.copies.join(self.copies.to_string()).join(below);
        let source = PathBuf::from(format!("/proc/self/fd/{}", one.file.as_raw_fd()));
        let copy = || {
            fs::create_dir_all(target.parent().unwrap_or(&root.copies))?;
            keyquake_audit::copy_sparse(&source, &target)
        };
        match (bytes <= *bytes_left).then(copy) {
            Some(Ok(copied)) => {
                *bytes_left = bytes_left.saturating_sub(copied);
                self.copies += 1;
            }
            _ => self.skips.add(Skip::FileOverLimit, 1),
        }
    }
}

/// Opens a file that a process has removed but not closed.
fn open_removed(pid: u32, path: &Path) -> Option<File> {
    let name = PathBuf::from(format!("{} (deleted)", path.display()));
    let links = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten();
    let mut links = links.map(|entry| entry.path());
    File::open(links.find(|link| fs::read_link(link).is_ok_and(|target| target == name))?).ok()
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn keeps_only_the_files_that_were_removed() {
        let dir = tempfile::tempdir().unwrap();
        let [path, copies] = ["tmp", "copies"].map(|name| dir.path().join(name));
        fs::create_dir(&path).unwrap();
        let root = WatchedDir {
            node: 0,
            path: path.clone(),
            copies: copies.clone(),
            is_scratch: true,
        };
        let watch = RemovedFiles::watch(vec![root], |_| Some(std::process::id())).unwrap();
        fs::write(path.join("kept.tmp"), "kept").unwrap();
        fs::rename(path.join("kept.tmp"), path.join("kept")).unwrap();
        let mut unlinked = File::create(path.join("sort")).unwrap();
        fs::remove_file(path.join("sort")).unwrap();
        unlinked.write_all(b"sorted rows").unwrap();
        let mut anonymous = tempfile::tempfile_in(&path).unwrap();
        anonymous.write_all(b"no name").unwrap();

        assert_eq!(watch.finish(), Skips::default());
        let files = keyquake_audit::files_below(&copies).unwrap();
        let texts = BTreeSet::from_iter(files.iter().map(|file| fs::read_to_string(file).unwrap()));
        assert_eq!(Vec::from_iter(texts), ["no name", "sorted rows"]);
    }
}
