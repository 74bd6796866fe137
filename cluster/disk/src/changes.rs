//! Directory changes that a power loss reverts: every entry created, renamed or removed since the directory was last
//! synced.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::{fs, io};

use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};

use crate::node::{Node, Nodes};

#[derive(Clone, Debug)]
pub struct Slot {
    pub folder: Arc<Node>,
    pub name: OsString,
}

impl Slot {
    pub fn new(dir: &Arc<Node>, name: &OsStr) -> Self {
        Self {
            folder: dir.clone(),
            name: name.to_owned(),
        }
    }

    pub fn path(&self) -> PathBuf {
        self.folder.entry(&self.name)
    }

    fn key(&self) -> (u64, OsString) {
        (self.folder.id, self.name.clone())
    }
}

/// A removed entry. Its file is kept in a holding directory until the removal is durable.
#[derive(Debug)]
pub struct Removed {
    holder: PathBuf,
    /// The inode number, if the entry was a directory. Once the removal is durable, so are the earlier changes inside
    /// that directory.
    folder: Option<u64>,
    /// The inode of the removed file, or `None` if the kernel holds no reference to it.
    node: Option<Arc<Node>>,
}

/// A directory change that may not be durable yet.
#[derive(Debug)]
pub enum Change {
    Made(Slot),
    Removed(Slot, Removed),
    /// Two entries were swapped.
    Exchanged(Slot, Slot),
    Renamed {
        from: Slot,
        to: Slot,
        replaced: Option<Removed>,
    },
}

impl Change {
    fn slots(&self) -> Vec<&Slot> {
        match self {
            Change::Made(slot) | Change::Removed(slot, _) => vec![slot],
            Change::Renamed { from, to, .. } | Change::Exchanged(from, to) => vec![from, to],
        }
    }

    fn undo(self) -> io::Result<()> {
        match self {
            Change::Made(slot) => {
                let path = slot.path();
                if fs::symlink_metadata(&path)?.is_dir() {
                    fs::remove_dir_all(path)
                } else {
                    fs::remove_file(path)
                }
            }
            Change::Removed(slot, what) => what.put_back(&slot.path()),
            Change::Exchanged(one, other) => exchange(&one.path(), &other.path()),
            Change::Renamed { from, to, replaced } => {
                fs::rename(to.path(), from.path())?;
                replaced.map_or(Ok(()), |what| what.put_back(&to.path()))
            }
        }
    }

    /// Returns whether the change only removes an entry.
    fn is_removal(&self) -> bool {
        matches!(self, Change::Removed(..))
    }

    /// Returns whether the change keeps an unlinked file alive.
    fn holds_file(&self) -> bool {
        let is_replacement = matches!(
            self,
            Change::Renamed {
                replaced: Some(_),
                ..
            }
        );
        is_replacement || self.is_removal()
    }

    fn removed(self) -> Option<Removed> {
        match self {
            Change::Made(_) | Change::Exchanged(..) => None,
            Change::Removed(_, removed) => Some(removed),
            Change::Renamed { replaced, .. } => replaced,
        }
    }
}

impl Removed {
    /// Moves the file at `path` to the holding directory.
    pub fn take(path: &Path, holder: PathBuf, node: Option<Arc<Node>>) -> io::Result<Self> {
        let metadata = fs::symlink_metadata(path)?;
        fs::rename(path, &holder)?;
        Ok(Self::held(&metadata, holder, node))
    }

    /// Preserves the file at `path`, which is about to be replaced. Files are hard-linked so that `path` always
    /// exists.
    pub fn hold(path: &Path, holder: PathBuf, node: Option<Arc<Node>>) -> io::Result<Self> {
        let metadata = fs::symlink_metadata(path)?;
        if metadata.is_dir() {
            fs::rename(path, &holder)?
        } else {
            fs::hard_link(path, &holder)?
        }
        Ok(Self::held(&metadata, holder, node))
    }

    fn held(metadata: &fs::Metadata, holder: PathBuf, node: Option<Arc<Node>>) -> Self {
        if let Some(node) = &node {
            node.holders.fetch_add(1, Ordering::Relaxed);
        }
        Self {
            holder,
            folder: metadata.is_dir().then(|| metadata.ino()),
            node,
        }
    }

    pub fn put_back(mut self, path: &Path) -> io::Result<()> {
        fs::rename(&self.holder, path)?;
        self.release_node();
        Ok(())
    }

    /// Permanently deletes the removed file from the holding directory.
    fn settle(mut self, nodes: &Nodes) -> io::Result<()> {
        match self.folder {
            Some(_) => fs::remove_dir_all(&self.holder)?,
            None => fs::remove_file(&self.holder)?,
        }
        if let Some(node) = self.release_node() {
            nodes.release_node(&node);
        }
        Ok(())
    }

    fn release_node(&mut self) -> Option<Arc<Node>> {
        let node = self.node.take()?;
        node.holders.fetch_sub(1, Ordering::Relaxed);
        Some(node)
    }
}

pub fn exchange(one: &Path, other: &Path) -> io::Result<()> {
    let flags = RenameFlags::RENAME_EXCHANGE;
    renameat2(AT_FDCWD, one, AT_FDCWD, other, flags)?;
    Ok(())
}

#[derive(Debug)]
struct Entry {
    change: Change,
    /// The journal sequence number of the change.
    number: u64,
    /// The inode number of the file or directory that the entry refers to.
    file: u64,
    /// Whether the inode `file` has been synced since the change. Its parent directory may still be unsynced.
    is_synced: bool,
}

/// The directory changes that are not durable yet, oldest first.
#[derive(Debug)]
pub struct Changes {
    nodes: Arc<Nodes>,
    list: Vec<Entry>,
    /// The space of removed files has been freed for all removals up to this journal sequence number.
    freed: u64,
}

impl Changes {
    pub fn new(nodes: Arc<Nodes>) -> Self {
        let (list, freed) = (Vec::new(), 0);
        Self { nodes, list, freed }
    }

    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// Records a change to an entry that refers to inode `file`. `number` is its journal sequence number.
    pub fn add(&mut self, change: Change, file: u64, number: u64) {
        self.list.push(Entry {
            change,
            number,
            file,
            is_synced: false,
        });
    }

    /// Frees the space of the files whose removal has a journal sequence number of at most `written`. The caller must
    /// ensure that every modeled file system would have committed the journal that far.
    pub fn free_until(&mut self, written: u64) -> io::Result<()> {
        if written <= self.freed {
            return Ok(());
        }
        self.freed = written;
        self.settle(false, |entry| {
            entry.change.is_removal() && entry.number <= written
        })
    }

    /// Frees the space of all removed or replaced files. Returns `false` if there were none.
    pub fn free_all(&mut self) -> io::Result<bool> {
        let is_freed = |entry: &Entry| entry.change.holds_file();
        let is_any = self.list.iter().any(is_freed);
        self.settle(false, is_freed)?;
        Ok(is_any)
    }

    /// Makes the changes in a synced directory durable, along with any earlier changes that they depend on.
    pub fn sync_directory(&mut self, dir: u64) -> io::Result<()> {
        self.settle(false, |entry| {
            let slots = entry.change.slots();
            slots.iter().any(|slot| slot.folder.id == dir)
        })
    }

    /// Records that a file or directory was synced. On some file systems, this also makes the directory entries that
    /// refer to it durable.
    pub fn synced(&mut self, file: u64) {
        for entry in self.list.iter_mut().filter(|entry| entry.file == file) {
            entry.is_synced = true;
        }
    }

    /// Makes every change that matches `is_durable` durable, along with the earlier changes that it depends on. If
    /// `with_dirs` is set, the changes that created or renamed its parent directories become durable too.
    fn settle(&mut self, with_dirs: bool, is_durable: impl Fn(&Entry) -> bool) -> io::Result<()> {
        let (mut rest, mut result) = (Vec::new(), Ok(()));
        let (mut durable, mut removed_dirs) = (BTreeSet::new(), BTreeSet::new());
        let mut dirs = BTreeSet::new();
        // Walk from newest to oldest, so that the dependencies of a durable change are known by the time they are
        // visited.
        for entry in std::mem::take(&mut self.list).into_iter().rev() {
            let slots: Vec<_> = entry.change.slots().into_iter().map(Slot::key).collect();
            let is_needed =
                |slot: &(u64, OsString)| durable.contains(slot) || removed_dirs.contains(&slot.0);
            if !is_durable(&entry) && !slots.iter().any(is_needed) && !dirs.contains(&entry.file) {
                rest.push(entry);
                continue;
            }
            if with_dirs {
                dirs.extend(slots.iter().map(|(dir, _)| *dir));
            }
            durable.extend(slots);
            if let Some(removed) = entry.change.removed() {
                removed_dirs.extend(removed.folder);
                result = result.and(removed.settle(&self.nodes));
            }
        }
        rest.reverse();
        self.list = rest;
        result
    }

    /// Reverts all changes, newest first.
    pub fn lose(&mut self) -> io::Result<()> {
        self.lose_after(0)
    }

    /// Returns the journal sequence numbers of all changes.
    pub fn numbers(&self) -> impl Iterator<Item = u64> + '_ {
        self.list.iter().map(|entry| entry.number)
    }

    /// Makes the directory entries of synced files durable, for file systems that guarantee this.
    pub fn keep_synced(&mut self) -> io::Result<()> {
        self.settle(true, |entry| entry.is_synced)
    }

    /// Reverts the changes with a journal sequence number greater than `number`.
    pub fn lose_after(&mut self, number: u64) -> io::Result<()> {
        while let Some(entry) = self.list.pop_if(|entry| entry.number > number) {
            entry.change.undo()?;
        }
        Ok(())
    }

    /// Makes all remaining changes durable.
    pub fn keep_all(&mut self) -> io::Result<()> {
        self.settle(false, |_| true)
    }
}
