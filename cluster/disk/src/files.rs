//! Implements each file operation and tracks what it makes durable.

use std::borrow::Cow;
use std::ffi::OsStr;
use std::os::unix::fs::{DirEntryExt as _, FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, UNIX_EPOCH};
use std::{fs, io};

use fuser::{FileAttr, FileType, INodeNo, RenameFlags};
use nix::fcntl::{FallocateFlags, fallocate};

use crate::changes::{self, Change, Changes, Removed, Slot};
use crate::journal::Journal;
use crate::lock::lock;
use crate::node::{Node, Nodes, ROOT};
use crate::open::{Listed, Open};
use crate::unsynced::Unsynced;
use crate::watch::{Action, DiskResponse, Place, Watcher};

/// How long the kernel may take to release the space of removed files.
const FREED_WITHIN: Duration = Duration::from_millis(100);

pub struct Files {
    pub nodes: Arc<Nodes>,
    pub open: Open,
    pub changes: Mutex<Changes>,
    pub journal: Journal,
    pub held: PathBuf,
    next_holder: AtomicU64,
    watcher: Arc<dyn Watcher>,
}

impl Files {
    pub fn open(dir: &Path, held: PathBuf, watcher: Arc<dyn Watcher>) -> io::Result<Self> {
        let nodes = Arc::new(Nodes::new(Node::root(dir)?));
        Ok(Self {
            changes: Mutex::new(Changes::new(nodes.clone())),
            nodes,
            open: Open::default(),
            journal: Journal::default(),
            held,
            next_holder: AtomicU64::new(0),
            watcher,
        })
    }

    /// Runs the file operation `work` and notifies the watcher before and after it. If the watcher injects an error,
    /// `work` is skipped. A sync is the exception, because its `work` has to record the failure.
    fn watched<T>(
        &self,
        action: Action,
        (before, after): (Place<'_>, Place<'_>),
        work: impl FnOnce(DiskResponse) -> io::Result<T>,
    ) -> io::Result<T> {
        let done = match self.watcher.before(action, &before) {
            DiskResponse::Fail(error) if action != Action::Sync => {
                return Err(io::Error::from_raw_os_error(error));
            }
            response => work(response)?,
        };
        self.watcher.after(action, &after);
        Ok(done)
    }

    fn holder(&self) -> PathBuf {
        let number = self.next_holder.fetch_add(1, Ordering::Relaxed);
        self.held.join(number.to_string())
    }

    /// Resets the state after an unmount, when the kernel no longer references any inode.
    pub fn unmounted(&self) {
        self.open.clear();
        self.nodes.forget_all();
    }

    /// Runs `work`. If the disk is full, frees the space of removed files and retries.
    fn with_space<T>(&self, work: impl Fn() -> io::Result<T>) -> io::Result<T> {
        let is_full = |done: &io::Result<T>| {
            let error = done.as_ref().err().map(io::Error::kind);
            error == Some(io::ErrorKind::StorageFull)
        };
        let mut done = work();
        if is_full(&done) && lock(&self.changes).free_all()? {
            self.journal.write(self.journal.latest());
            let started = Instant::now();
            // The kernel reports the last close of a file with a short delay.
            while is_full(&done) && started.elapsed() < FREED_WITHIN {
                std::thread::sleep(Duration::from_millis(1));
                done = work();
            }
        }
        done
    }

    /// Frees the space of files that were removed so long ago that the journal must have committed the removal.
    pub fn free_old(&self) -> io::Result<()> {
        let written = self.journal.written_by_time();
        lock(&self.changes).free_until(written)
    }

    /// Allocates blocks for all of a file's unsynced data, as ext4 does when the file is renamed over another file.
    fn flush(&self, node: &Node) {
        let mut unsynced = lock(&node.unsynced);
        if unsynced.allocates() {
            unsynced.flush(self.journal.add());
            lock(&node.latest).data(&self.journal);
        }
    }

    /// Records that a process has closed a file.
    pub fn closed(&self, id: u64) -> io::Result<()> {
        let node = self.nodes.get(id)?;
        if lock(&node.unsynced).closed(|| self.journal.add()) {
            lock(&node.latest).data(&self.journal);
        }
        Ok(())
    }

    pub fn attributes(&self, node: &Node) -> io::Result<FileAttr> {
        let metadata = node.metadata()?;
        let time = |seconds: i64, nanos: i64| {
            let seconds = Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
            UNIX_EPOCH + seconds + Duration::from_nanos(u64::try_from(nanos).unwrap_or(0))
        };
        let holders = node.holders.load(Ordering::Relaxed);
        let is_root = node.id == self.nodes.root.id;
        Ok(FileAttr {
            ino: INodeNo(if is_root { ROOT } else { node.id }),
            size: metadata.len(),
            blocks: metadata.blocks(),
            atime: time(metadata.atime(), metadata.atime_nsec()),
            mtime: time(metadata.mtime(), metadata.mtime_nsec()),
            ctime: time(metadata.ctime(), metadata.ctime_nsec()),
            crtime: UNIX_EPOCH,
            kind: FileType::from_std(metadata.file_type()).ok_or(io::ErrorKind::Unsupported)?,
            perm: (metadata.mode() & 0o7777) as u16,
            nlink: (metadata.nlink() as u32).saturating_sub(holders),
            uid: metadata.uid(),
            gid: metadata.gid(),
            rdev: metadata.rdev() as u32,
            blksize: 4096,
            flags: 0,
        })
    }

    /// Opens a file and returns its handle.
    pub fn opened(&self, id: u64) -> io::Result<u64> {
        let failures = &self.nodes.get(id)?.failed_syncs;
        Ok(self.open.file(failures.load(Ordering::Relaxed)))
    }

    /// Records a change to the mode, owner or timestamps of a file.
    pub fn attributes_changed(&self, node: &Node) {
        lock(&node.latest).attributes(&self.journal);
    }

    /// Lists the entries of a directory, including `.` and `..`.
    pub fn entries(&self, id: u64) -> io::Result<Vec<Listed>> {
        let dir = self.nodes.get(id)?;
        let own = |name: &str| (id, FileType::Directory, name.into());
        let mut entries = vec![own("."), own("..")];
        for entry in fs::read_dir(dir.own_path())? {
            let entry = entry?;
            let kind = FileType::from_std(entry.file_type()?).ok_or(io::ErrorKind::Unsupported)?;
            entries.push((entry.ino(), kind, entry.file_name()));
        }
        Ok(entries)
    }

    /// Creates a directory entry and returns its attributes for the kernel.
    pub fn make(
        &self,
        dir: u64,
        name: &OsStr,
        is_file: bool,
        make: impl Fn(&Path) -> io::Result<()>,
    ) -> io::Result<FileAttr> {
        let dir = self.nodes.get(dir)?;
        let path = dir.entry(name);
        self.watched(
            Action::Make,
            (entry_location(&dir, name), entry_location(&dir, name)),
            |_| {
                self.with_space(|| make(&path))?;
                let mut changes = lock(&self.changes);
                let node = self.nodes.look_up(&dir, name)?;
                if is_file {
                    *lock(&node.unsynced) = Unsynced::new_file();
                }
                let change = Change::Made(Slot::new(&dir, name));
                self.changed(&mut changes, change, &dir, Some(&node))?;
                if is_file {
                    lock(&node.latest).data(&self.journal);
                }
                self.attributes(&node)
            },
        )
    }

    /// Records a change to an entry of `dir` that refers to `node`.
    fn changed(
        &self,
        changes: &mut Changes,
        change: Change,
        dir: &Node,
        node: Option<&Arc<Node>>,
    ) -> io::Result<()> {
        let id = node.map_or(0, |node| node.id);
        changes.add(change, id, self.journal.add());
        changes.free_until(self.journal.written_by_time())?;
        lock(&dir.latest).data(&self.journal);
        if let Some(node) = node {
            lock(&node.latest).names(&self.journal);
        }
        Ok(())
    }

    pub fn remove(&self, dir: u64, name: &OsStr) -> io::Result<()> {
        let dir = self.nodes.get(dir)?;
        self.watched(
            Action::Remove,
            (entry_location(&dir, name), entry_location(&dir, name)),
            |_| {
                let mut changes = lock(&self.changes);
                let node = self.nodes.known(&dir, name);
                let removed = Removed::take(&dir.entry(name), self.holder(), node.clone())?;
                if let Some(node) = &node {
                    node.lost_name(&dir, name);
                }
                let change = Change::Removed(Slot::new(&dir, name), removed);
                self.changed(&mut changes, change, &dir, node.as_ref())
            },
        )
    }

    pub fn remove_directory(&self, dir: u64, name: &OsStr) -> io::Result<()> {
        let path = self.nodes.get(dir)?.entry(name);
        if fs::read_dir(path)?.next().is_some() {
            return Err(io::Error::from_raw_os_error(libc::ENOTEMPTY));
        }
        self.remove(dir, name)
    }

    pub fn rename(
        &self,
        from: (u64, &OsStr),
        to: (u64, &OsStr),
        flags: RenameFlags,
    ) -> io::Result<()> {
        let from = Slot::new(&self.nodes.get(from.0)?, from.1);
        let to = Slot::new(&self.nodes.get(to.0)?, to.1);
        let locations = (
            entry_location(&from.folder, &from.name),
            entry_location(&to.folder, &to.name),
        );
        self.watched(Action::Rename, locations, |_| {
            self.rename_slot(from.clone(), to.clone(), flags)
        })
    }

    fn rename_slot(&self, from: Slot, to: Slot, flags: RenameFlags) -> io::Result<()> {
        let (from_path, to_path) = (from.folder.entry(&from.name), to.folder.entry(&to.name));
        let mut changes = lock(&self.changes);
        let node = self.nodes.known(&from.folder, &from.name);
        if flags.contains(RenameFlags::RENAME_EXCHANGE) {
            return self.exchange(&mut changes, from, to);
        }
        let replaced = match fs::symlink_metadata(&to_path) {
            Ok(_) if flags.contains(RenameFlags::RENAME_NOREPLACE) => {
                return Err(io::Error::from_raw_os_error(libc::EEXIST));
            }
            Ok(there) if there.ino() == fs::symlink_metadata(&from_path)?.ino() => return Ok(()),
            Ok(there) if there.is_dir() && fs::read_dir(&to_path)?.next().is_some() => {
                return Err(io::Error::from_raw_os_error(libc::ENOTEMPTY));
            }
            Ok(_) => {
                if let Some(node) = &node {
                    self.flush(node);
                }
                let there = self.nodes.known(&to.folder, &to.name);
                if let Some(there) = &there {
                    there.lost_name(&to.folder, &to.name);
                }
                Some(Removed::hold(&to_path, self.holder(), there)?)
            }
            Err(_) => None,
        };
        if let Err(error) = fs::rename(&from_path, &to_path) {
            if let Some(replaced) = replaced {
                replaced.put_back(&to_path)?;
            }
            return Err(error);
        }
        if let Some(node) = &node {
            node.named(&to.folder, &to.name);
            node.lost_name(&from.folder, &from.name);
        }
        let dirs = [from.folder.clone(), to.folder.clone()];
        let change = Change::Renamed { from, to, replaced };
        self.changed(&mut changes, change, &dirs[0], node.as_ref())?;
        lock(&dirs[1].latest).data(&self.journal);
        Ok(())
    }

    fn exchange(&self, changes: &mut Changes, one: Slot, other: Slot) -> io::Result<()> {
        let nodes = [&one, &other].map(|slot| self.nodes.known(&slot.folder, &slot.name));
        changes::exchange(&one.path(), &other.path())?;
        let slots = [other.clone(), one.clone()];
        for (node, slot) in nodes.iter().zip(&slots) {
            if let Some(node) = node {
                node.named(&slot.folder, &slot.name);
            }
        }
        let change = Change::Exchanged(one, other);
        self.changed(changes, change, &slots[0].folder, nodes[0].as_ref())?;
        for node in [&slots[1].folder].into_iter().chain(&nodes[1]) {
            lock(&node.latest).names(&self.journal);
        }
        Ok(())
    }

    pub fn write(&self, id: u64, at: u64, data: &[u8]) -> io::Result<u32> {
        let node = self.nodes.get(id)?;
        let locations = part(&node, at, data.len() as u64);
        self.watched(Action::Write(data.len() as u32), locations, |response| {
            let mut data = Cow::Borrowed(data);
            match response {
                DiskResponse::Shorten(length) => data.to_mut().truncate(length as usize),
                DiskResponse::FlipBit(bit) => flip(data.to_mut(), bit),
                _ => {}
            }
            let file = node.file()?;
            self.with_space(|| {
                let mut unsynced = lock(&node.unsynced);
                let change = self.journal.latest();
                let grows = unsynced.before_write(file, change, at, data.len() as u64)?;
                if let Err(error) = file.write_all_at(&data, at) {
                    unsynced.write_failed(file)?;
                    return Err(error);
                }
                let mut latest = lock(&node.latest);
                if grows {
                    latest.data(&self.journal)
                } else {
                    latest.written(&self.journal)
                }
                Ok(())
            })?;
            Ok(data.len() as u32)
        })
    }

    pub fn read(&self, id: u64, at: u64, size: u32) -> io::Result<Vec<u8>> {
        let node = self.nodes.get(id)?;
        self.watched(Action::Read(size), full_range(&node), |response| {
            let (mut bytes, mut length) = (vec![0; size as usize], 0);
            while length < bytes.len() {
                match node
                    .file()?
                    .read_at(&mut bytes[length..], at + length as u64)?
                {
                    0 => break,
                    more => length += more,
                }
            }
            bytes.truncate(length);
            if let DiskResponse::FlipBit(bit) = response {
                flip(&mut bytes, bit);
            }
            Ok(bytes)
        })
    }

    pub fn resize(&self, node: &Node, size: u64) -> io::Result<()> {
        self.watched(Action::Resize, full_range(node), |_| {
            let file = node.file()?;
            let mut unsynced = lock(&node.unsynced);
            let changes_size = unsynced.before_resize(file, self.journal.add(), size)?;
            file.set_len(size)?;
            let mut latest = lock(&node.latest);
            if changes_size {
                latest.data(&self.journal)
            } else {
                latest.attributes(&self.journal)
            }
            Ok(())
        })
    }

    /// Implements `fallocate`: reserves space for a range, punches a hole or zeroes the range.
    pub fn allocate(&self, id: u64, at: u64, length: u64, mode: i32) -> io::Result<()> {
        let node = self.nodes.get(id)?;
        let known = FallocateFlags::FALLOC_FL_KEEP_SIZE
            | FallocateFlags::FALLOC_FL_PUNCH_HOLE
            | FallocateFlags::FALLOC_FL_ZERO_RANGE;
        // Some real file systems do not support collapsing a range either.
        let mode = FallocateFlags::from_bits(mode)
            .filter(|mode| known.contains(*mode))
            .ok_or_else(|| io::Error::from_raw_os_error(libc::EOPNOTSUPP))?;
        let action = if mode.contains(FallocateFlags::FALLOC_FL_PUNCH_HOLE) {
            Action::Resize
        } else {
            Action::Reserve
        };
        self.watched(action, part(&node, at, length), |_| {
            self.with_space(|| self.allocate_in(&node, at, length, mode))
        })
    }

    fn allocate_in(
        &self,
        node: &Node,
        at: u64,
        length: u64,
        mode: FallocateFlags,
    ) -> io::Result<()> {
        let file = node.file()?;
        let signed = |number: u64| i64::try_from(number).map_err(io::Error::other);
        let mut unsynced = lock(&node.unsynced);
        unsynced.prepare_change(file)?;
        let (keep_size, hole) = (
            FallocateFlags::FALLOC_FL_KEEP_SIZE,
            FallocateFlags::FALLOC_FL_PUNCH_HOLE,
        );
        let (end, part) = (at + length, (signed(at)?, signed(length)?));
        // A hole past the end of the file changes nothing, so a later sync need not commit the journal.
        if mode.contains(hole) && at >= file.metadata()?.len() {
            return fallocate(file, mode, part.0, part.1).map_err(Into::into);
        }
        if mode.intersects(hole | FallocateFlags::FALLOC_FL_ZERO_RANGE) {
            unsynced.before_hole(file, self.journal.add(), at..end)?;
            fallocate(file, hole | keep_size, part.0, part.1)?;
        }
        // Zeroing is emulated by punching a hole and reallocating it, because not every backing file system can zero
        // a range directly.
        if !mode.contains(hole) {
            fallocate(file, mode & keep_size, part.0, part.1)?;
        }
        unsynced.reserved(self.journal.add(), at..end, !mode.contains(keep_size));
        lock(&node.latest).data(&self.journal);
        Ok(())
    }

    /// Records a sync. The backing file system is not synced, since only this simulated disk loses power. A failed sync
    /// is reported once on each open handle.
    pub fn sync(&self, id: u64, open: u64, data_only: bool) -> io::Result<()> {
        self.sync_node(&self.nodes.get(id)?, open, data_only)
    }

    fn sync_node(&self, node: &Arc<Node>, open: u64, data_only: bool) -> io::Result<()> {
        self.watched(Action::Sync, full_range(node), |response| {
            match response {
                DiskResponse::Lie => return Ok(()),
                DiskResponse::Fail(error) => {
                    lock(&node.unsynced).sync_failed();
                    let failures = node.failed_syncs.fetch_add(1, Ordering::Relaxed) + 1;
                    self.open.take_sync_error(open, failures);
                    return Err(io::Error::from_raw_os_error(error));
                }
                _ => {}
            }
            let failures = node.failed_syncs.load(Ordering::Relaxed);
            if self.open.take_sync_error(open, failures) {
                return Err(io::Error::from_raw_os_error(libc::EIO));
            }
            let mut unsynced = lock(&node.unsynced);
            let allocates = unsynced.allocates();
            unsynced.synced(node.file()?)?;
            drop(unsynced);
            self.synced(node, allocates, data_only);
            Ok(())
        })
    }

    /// Updates the journal after a file or directory was synced.
    fn synced(&self, node: &Node, allocates: bool, data_only: bool) {
        let mut latest = lock(&node.latest);
        self.journal.write(if allocates {
            self.journal.latest()
        } else {
            latest.needed(data_only)
        });
        let has_new_names = latest.synced();
        drop(latest);
        if has_new_names {
            lock(&self.changes).synced(node.id);
        }
    }

    /// Makes all files and directories durable.
    pub fn sync_all(&self) -> io::Result<()> {
        for node in self.nodes.all() {
            if !lock(&node.unsynced).is_empty() {
                // Sync the node directly. A lookup by ID could fail, because the kernel may have forgotten the inode of
                // a deleted file since this loop started.
                self.sync_node(&node, 0, false)?;
            }
        }
        let root = &self.nodes.root;
        self.watched(Action::SyncFolder, full_range(root), |response| {
            if response != DiskResponse::Lie {
                lock(&self.changes).keep_all()?;
                self.journal.write(self.journal.latest());
            }
            Ok(())
        })
    }

    pub fn sync_directory(&self, id: u64) -> io::Result<()> {
        let dir = self.nodes.get(id)?;
        self.watched(Action::SyncFolder, full_range(&dir), |response| {
            if response == DiskResponse::Lie {
                return Ok(());
            }
            lock(&self.changes).sync_directory(dir.id)?;
            self.synced(&dir, false, false);
            Ok(())
        })
    }
}

fn entry_location<'a>(dir: &'a Node, name: &'a OsStr) -> Place<'a> {
    Place {
        name: Some(name),
        ..Place::of(dir)
    }
}

fn full_range(node: &Node) -> (Place<'_>, Place<'_>) {
    (Place::of(node), Place::of(node))
}

fn part(node: &Node, at: u64, length: u64) -> (Place<'_>, Place<'_>) {
    let location = || Place {
        part: Some((at, length)),
        ..Place::of(node)
    };
    (location(), location())
}

fn flip(bytes: &mut [u8], bit: u64) {
    let length = bytes.len() as u64;
    if let Some(byte) = (bit / 8).checked_rem(length) {
        bytes[byte as usize] ^= 1 << (bit % 8);
    }
}
