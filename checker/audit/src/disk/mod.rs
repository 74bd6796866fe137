//! The files of a node, read and never written: tables, log, snapshots.
//!
//! The rest of the auditor uses [`DiskContents`], whichever store wrote the files. `reference` and
//! `elastickv` know the layout of each store; `database` reads the reference store's engine,
//! `pebble` and `etcd` read elastickv's.

mod bytes;
pub(crate) mod command;
mod database;
mod elastickv;
mod entry;
mod etcd;
mod groups;
mod journal;
pub(crate) mod key_entry;
mod pebble;
mod reference;
pub(crate) mod registry;
mod snapshot;
pub(crate) mod sparse;

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use keyquake_judge::Place;
use thiserror::Error;

pub(crate) use entry::Data;
pub(crate) use groups::{DEFAULT_GROUP, GROUP, groups};
pub(crate) use pebble::listed::EngineState;
pub(crate) use reference::entry as parse_entry;
pub(crate) use registry::Registered;

/// Why something on a disk could not be looked at.
#[derive(Debug, Error)]
pub enum DiskError {
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    /// The storage engine could not open a copy of these files.
    #[error("{path}: the storage engine can't read a copy of it: {source}")]
    Engine {
        /// The database's folder.
        path: PathBuf,
        source: fjall::Error,
    },
    /// The bytes do not have the form that the store writes.
    #[error("{path}: {what}")]
    Form { path: PathBuf, what: String },
}

impl DiskError {
    /// For `map_err`: what the operating system said of a path.
    pub(crate) fn io(path: &Path) -> impl FnOnce(io::Error) -> DiskError + use<> {
        let path = path.to_owned();
        move |source| DiskError::Io { path, source }
    }
}

pub(crate) struct Row {
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
    /// Where the value begins in its file; in a compressed block, where the block begins.
    pub(crate) offset: Option<u64>,
    /// The engine's sequence number of the write, if it is known: higher is newer.
    pub(crate) seq: u64,
}

pub(crate) struct Table {
    /// The database's folder, or the file.
    pub(crate) path: PathBuf,
    pub(crate) rows: Vec<Row>,
    /// The number of deletions, which have no value.
    pub(crate) bare: u64,
    /// Whether it is part of the state; if not, the engine has not removed it yet.
    pub(crate) live: bool,
    /// Its compressed blocks, decompressed: a scan of the file's bytes can't see into them.
    pub(crate) inflated: Vec<Inflated>,
}

impl Table {
    fn at(path: &Path, live: bool) -> Table {
        Table {
            path: path.to_owned(),
            rows: Vec::new(),
            bare: 0,
            live,
            inflated: Vec::new(),
        }
    }
}

/// A compressed block, decompressed.
pub(crate) struct Inflated {
    /// Where it lies in its file.
    pub(crate) offset: u64,
    pub(crate) bytes: Vec<u8>,
}

/// An entry of the Raft log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) index: u64,
    /// The term of the leader that proposed it; 0 if that is not known.
    pub(crate) term: u64,
    pub(crate) data: Data,
    /// Where it lies in its file, if that is known.
    pub(crate) offset: Option<u64>,
    /// A later entry of the same log replaced it, so it was never committed.
    pub(crate) overwritten: bool,
}

/// One generation of a Raft log, or one segment.
pub(crate) struct Log {
    pub(crate) path: PathBuf,
    pub(crate) entries: Vec<Entry>,
}

/// A key and its value, as a database has them.
pub(crate) type KeyValue = (Vec<u8>, Vec<u8>);

/// Rows that a database's journal still holds, though they were deleted or replaced.
pub(crate) struct DeletedRows {
    /// The database's folder.
    pub(crate) path: PathBuf,
    /// Whether it is a Raft log.
    pub(crate) of_log: bool,
    pub(crate) rows: Vec<KeyValue>,
}

/// Bytes that are not what was written: a checksum does not match.
pub(crate) struct Damage {
    pub(crate) place: Place,
    pub(crate) path: PathBuf,
    pub(crate) offset: u64,
    pub(crate) what: String,
}

/// The meaning of a row's stamp: the last eight bytes of its key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Stamps {
    /// The log index of the write.
    #[default]
    Indexes,
    /// The time of the cluster's clock; the log has the same times.
    Clock,
}

pub(crate) struct Snapshot {
    /// The log index it stands for.
    pub(crate) index: u64,
    pub(crate) version: u8,
    /// The raft cutover that its header names, 0 if none.
    pub(crate) cutover: u64,
    pub(crate) checksum_fits: bool,
    pub(crate) table: Table,
    /// Further damage in it: where, and what.
    pub(crate) damage: Vec<(u64, String)>,
}

/// Everything that could be read of a node's files, and what could not.
#[derive(Default)]
pub(crate) struct DiskContents {
    pub(crate) tables: Vec<Table>,
    /// The write-ahead logs of tables, if they are read on their own.
    pub(crate) table_logs: Vec<Table>,
    pub(crate) logs: Vec<Log>,
    pub(crate) snapshots: Vec<Snapshot>,
    /// Snapshots that were being made or received when the node ended.
    pub(crate) half_snapshots: Vec<Table>,
    /// Deleted and replaced rows that journals still hold.
    pub(crate) deleted_rows: Vec<DeletedRows>,
    /// The writer registry in the live state: the newest row of each writer.
    pub(crate) registry: Vec<Registered>,
    /// The meaning of the rows' stamps.
    pub(crate) stamps: Stamps,
    /// Prefixes of rows that each process writes by itself, so that they differ between nodes.
    pub(crate) unlogged: &'static [&'static [u8]],
    pub(crate) damage: Vec<Damage>,
    /// Undamaged tables that do not match the engine's manifest, and how they differ.
    pub(crate) other_tables: Vec<(PathBuf, String)>,
    /// The engine's record of its own files, if it can be read.
    pub(crate) engine_states: Vec<EngineState>,
    /// The index of the snapshot that the Raft log begins behind; 0 if none.
    pub(crate) log_begins_behind: u64,
    /// Where a file ends in the middle of a record, as kills and power losses leave it.
    pub(crate) cuts: Vec<String>,
    pub(crate) gaps: Vec<DiskError>,
}

impl DiskContents {
    /// The sorted paths in a folder; none if it can't be read, which is a gap.
    fn paths_in(&mut self, folder: &Path) -> Vec<PathBuf> {
        entries(folder).unwrap_or_else(|error| {
            self.gaps.push(error);
            Vec::new()
        })
    }

    /// The bytes of a file; `None` if it can't be read, which is a gap.
    fn file(&mut self, path: &Path) -> Option<Vec<u8>> {
        read_file(path).map_err(|error| self.gaps.push(error)).ok()
    }

    /// All tables but those of whole snapshots, with their places.
    pub(crate) fn placed_tables(&self) -> impl Iterator<Item = (Place, &Table)> {
        let tables = self.tables.iter().map(|table| (Place::Tables, table));
        let logs = self
            .table_logs
            .iter()
            .map(|table| (Place::TableLogs, table));
        let half = self.half_snapshots.iter();
        tables
            .chain(logs)
            .chain(half.map(|table| (Place::Snapshots, table)))
    }
}

/// Begins to read the data directory of a node of either store. Of elastickv this reads the Raft
/// log, which is needed to place its rows.
pub(crate) fn begin(data_dir: &Path) -> DiskContents {
    match elastickv::is_its(data_dir) {
        true => elastickv::read_logs(data_dir),
        false => DiskContents::default(),
    }
}

/// Reads the rest of a data directory.
pub(crate) fn read_on(data_dir: &Path, begun: DiskContents) -> DiskContents {
    let mut found = match elastickv::is_its(data_dir) {
        true => elastickv::read_rest(data_dir, begun),
        false => reference::read(data_dir),
    };
    found.registry = registry::newest(found.tables.iter().chain(&found.table_logs));
    found
}

/// Reads a whole data directory.
pub(crate) fn read(data_dir: &Path) -> DiskContents {
    read_on(data_dir, begin(data_dir))
}

/// A whole file, without the hole at its end: logs are allocated before they are written.
pub(super) fn read_file(path: &Path) -> Result<Vec<u8>, DiskError> {
    let read = || {
        let file = File::open(path)?;
        let mut bytes = Vec::new();
        for range in sparse::data(&file)? {
            let end = usize::try_from(range.end).map_err(io::Error::other)?;
            let begin = usize::try_from(range.start).map_err(io::Error::other)?;
            bytes.resize(end, 0);
            file.read_exact_at(&mut bytes[begin..], range.start)?;
        }
        Ok(bytes)
    };
    read().map_err(DiskError::io(path))
}

/// The paths in a folder, sorted, so that an audit of the same disk gives the same result.
pub(crate) fn entries(folder: &Path) -> Result<Vec<PathBuf>, DiskError> {
    let listed = fs::read_dir(folder).and_then(|entries| {
        entries
            .map(|entry| entry.map(|entry| entry.path()))
            .collect::<io::Result<Vec<_>>>()
    });
    let mut paths = listed.map_err(DiskError::io(folder))?;
    paths.sort_unstable();
    Ok(paths)
}

/// Every file in a folder and below it, sorted. Links are not followed.
pub(crate) fn files(folder: &Path) -> Result<Vec<PathBuf>, DiskError> {
    let mut found = Vec::new();
    for path in entries(folder)? {
        if path.is_symlink() {
            continue;
        }
        if path.is_dir() {
            found.append(&mut files(&path)?);
        } else if path.is_file() {
            found.push(path);
        }
    }
    Ok(found)
}
