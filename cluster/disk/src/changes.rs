//! Changes of folders that a loss of power takes back: every entry made, renamed or removed since
//! the folder was synced.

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
    pub fn new(folder: &Arc<Node>, name: &OsStr) -> Self {
        Self {
            folder: folder.clone(),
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

/// A removed entry. Its file is held in a separate folder until the removal is durable.
#[derive(Debug)]
pub struct Removed {
    holder: PathBuf,
    /// The number of a removed folder. Earlier changes inside it go with it.
    folder: Option<u64>,
    /// `None` if the kernel doesn't know the file.
    node: Option<Arc<Node>>,
}

/// One change that may not be durable.
#[derive(Debug)]
pub enum Change {
    Made(Slot),
    Removed(Slot, Removed),
    /// Two entries have changed places.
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
                match fs::symlink_metadata(&path)?.is_dir() {
                    true => fs::remove_dir_all(path),
                    false => fs::remove_file(path),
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

    /// Whether the change only removes an entry.
    fn is_removal(&self) -> bool {
        matches!(self, Change::Removed(..))
    }

    /// Whether the change keeps a file that has no name any more.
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
    /// Moves the file at this path to the held ones.
    pub fn take(path: &Path, holder: PathBuf, node: Option<Arc<Node>>) -> io::Result<Self> {
        let metadata = fs::symlink_metadata(path)?;
        fs::rename(path, &holder)?;
        Ok(Self::held(&metadata, holder, node))
    }

    /// Holds the file at this path, which is about to be replaced: it is never missing there.
    pub fn hold(path: &Path, holder: PathBuf, node: Option<Arc<Node>>) -> io::Result<Self> {
        let metadata = fs::symlink_metadata(path)?;
        match metadata.is_dir() {
            true => fs::rename(path, &holder)?,
            false => fs::hard_link(path, &holder)?,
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
        self.let_go();
        Ok(())
    }

    /// Removes the held file for good.
    fn settle(mut self, nodes: &Nodes) -> io::Result<()> {
        match self.folder {
            Some(_) => fs::remove_dir_all(&self.holder)?,
            None => fs::remove_file(&self.holder)?,
        }
        if let Some(node) = self.let_go() {
            nodes.let_go(&node);
        }
        Ok(())
    }

    fn let_go(&mut self) -> Option<Arc<Node>> {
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
    /// The change's number in the journal.
    number: u64,
    /// The number of the file or folder that the entry leads to.
    file: u64,
    /// Whether that file or folder was synced since. Its folder may not have been.
    is_synced: bool,
}

/// The changes that are not durable, oldest first.
#[derive(Debug)]
pub struct Changes {
    nodes: Arc<Nodes>,
    list: Vec<Entry>,
    /// The journal's number up to which removed files have given back their space.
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

    /// Adds a change of an entry that leads to `file`; `number` is the change's in the journal.
    pub fn add(&mut self, change: Change, file: u64, number: u64) {
        self.list.push(Entry {
            change,
            number,
            file,
            is_synced: false,
        });
    }

    /// Gives back the space of files that were removed until this change, which is on the disk on
    /// each file system.
    pub fn free_until(&mut self, written: u64) -> io::Result<()> {
        if written <= self.freed {
            return Ok(());
        }
        self.freed = written;
        self.settle(false, |entry| {
            entry.change.is_removal() && entry.number <= written
        })
    }

    /// Gives back the space of all files that were removed or replaced; `false` if there was none.
    pub fn free_all(&mut self) -> io::Result<bool> {
        let is_freed = |entry: &Entry| entry.change.holds_file();
        let is_any = self.list.iter().any(is_freed);
        self.settle(false, is_freed)?;
        Ok(is_any)
    }

    /// Settles the changes of a folder that was synced, and the earlier changes that they rest on.
    pub fn sync_folder(&mut self, folder: u64) -> io::Result<()> {
        self.settle(false, |entry| {
            let slots = entry.change.slots();
            slots.iter().any(|slot| slot.folder.id == folder)
        })
    }

    /// Notes that a file or folder was synced. Some file systems keep its names then.
    pub fn synced(&mut self, file: u64) {
        for entry in self.list.iter_mut().filter(|entry| entry.file == file) {
            entry.is_synced = true;
        }
    }

    /// Makes these changes durable, and the earlier ones that they rest on; if asked for also the
    /// folders that they are in.
    fn settle(
        &mut self,
        with_folders: bool,
        is_durable: impl Fn(&Entry) -> bool,
    ) -> io::Result<()> {
        let (mut rest, mut result) = (Vec::new(), Ok(()));
        let (mut durable, mut gone_folders) = (BTreeSet::new(), BTreeSet::new());
        let mut folders = BTreeSet::new();
        for entry in std::mem::take(&mut self.list).into_iter().rev() {
            let slots: Vec<_> = entry.change.slots().into_iter().map(Slot::key).collect();
            let is_needed =
                |slot: &(u64, OsString)| durable.contains(slot) || gone_folders.contains(&slot.0);
            if !is_durable(&entry) && !slots.iter().any(is_needed) && !folders.contains(&entry.file)
            {
                rest.push(entry);
                continue;
            }
            if with_folders {
                folders.extend(slots.iter().map(|(folder, _)| *folder));
            }
            durable.extend(slots);
            if let Some(removed) = entry.change.removed() {
                gone_folders.extend(removed.folder);
                result = result.and(removed.settle(&self.nodes));
            }
        }
        rest.reverse();
        self.list = rest;
        result
    }

    /// Takes all changes back, the newest first.
    pub fn lose(&mut self) -> io::Result<()> {
        self.lose_after(0)
    }

    /// The numbers of all changes in the journal.
    pub fn numbers(&self) -> impl Iterator<Item = u64> + '_ {
        self.list.iter().map(|entry| entry.number)
    }

    /// Makes the names of synced files durable, for a file system that keeps them.
    pub fn keep_synced(&mut self) -> io::Result<()> {
        self.settle(true, |entry| entry.is_synced)
    }

    /// Takes back the changes after this one in the journal.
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
