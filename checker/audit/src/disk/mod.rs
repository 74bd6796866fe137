//! Read-only access to a node's tables, Raft log and snapshots.
//!
//! The rest of the audit uses [`DiskContents`], which is the same for every store. `reference` and `elastickv`
//! implement each store's directory layout. `database` reads the reference store's engine, and `pebble` and `etcd`
//! read elastickv's. `vault` and `vault_keys` list only ciphertexts and keys, with the help of `bbolt` and `msgpack`.
//! All of them read through `sparse`, which uses a run's `layout` to undo what `pack` has changed.

mod bbolt;
mod bytes;
pub(crate) mod command;
mod database;
mod elastickv;
mod entry;
mod etcd;
mod groups;
mod journal;
pub(crate) mod key_entry;
mod layout;
mod msgpack;
pub(crate) mod pack;
mod pebble;
mod reference;
pub(crate) mod registry;
mod row_keys;
mod snapshot;
pub(crate) mod sparse;
pub(crate) mod vault;
pub(crate) mod vault_keys;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use keyquake_record::Place;
use thiserror::Error;

pub(crate) use entry::{Data, LEGACY_TAGS, unknown_opcode};
pub(crate) use groups::{DEFAULT_GROUP, GROUP, TIMESTAMP_GROUP, groups};
pub(crate) use pebble::listed::EngineState;
pub(crate) use reference::entry as parse_entry;
pub(crate) use registry::Registered;
pub(crate) use row_keys::STAMP_BYTES;

/// An error reading a node's files.
#[derive(Debug, Error)]
pub enum DiskError {
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    /// The storage engine could not open a copy of these files.
    #[error("{path}: the storage engine failed to read a copy of this database: {source}")]
    Engine {
        /// The database directory.
        path: PathBuf,
        source: fjall::Error,
    },
    /// The file is not in the format that the store writes.
    #[error("{path}: {what}")]
    Form { path: PathBuf, what: String },
}

impl DiskError {
    /// Returns a `map_err` adapter that attaches `path` to an I/O error.
    pub(crate) fn io(path: &Path) -> impl FnOnce(io::Error) -> DiskError + use<> {
        let path = path.to_owned();
        move |source| DiskError::Io { path, source }
    }
}

pub(crate) struct Row {
    pub(crate) key: Vec<u8>,
    /// The key on disk, if it differs from `key`.
    pub(crate) encoded_key: Option<Vec<u8>>,
    pub(crate) value: Vec<u8>,
    /// The file offset of the value, or of its block if the block is compressed.
    pub(crate) offset: Option<u64>,
    /// The engine's sequence number of the write, if known. Higher is newer.
    pub(crate) seq: u64,
}

pub(crate) struct Table {
    /// The database directory or the table file.
    pub(crate) path: PathBuf,
    pub(crate) rows: Vec<Row>,
    /// The number of tombstones, which have no value.
    pub(crate) bare: u64,
    /// Whether the table is part of the state, as opposed to an obsolete file that the engine has not yet removed.
    pub(crate) live: bool,
    /// The decompressed contents of the compressed blocks, which a scan of the raw file would miss.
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

/// The decompressed contents of a block.
pub(crate) struct Inflated {
    /// The file offset of the block.
    pub(crate) offset: u64,
    pub(crate) bytes: Vec<u8>,
}

/// An entry of the Raft log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) index: u64,
    /// The term of the leader that proposed the entry, or 0 if unknown.
    pub(crate) term: u64,
    pub(crate) data: Data,
    /// The file offset of the entry, if known.
    pub(crate) offset: Option<u64>,
    /// Whether a later entry in the same log replaced this one, which means that this one was never committed.
    pub(crate) overwritten: bool,
}

/// One part of a Raft log: a log database (generation) of the reference store, or a WAL segment of elastickv.
pub(crate) struct Log {
    pub(crate) path: PathBuf,
    pub(crate) entries: Vec<Entry>,
}

/// A raw key and value from a database.
pub(crate) type KeyValue = (Vec<u8>, Vec<u8>);

/// Deleted or overwritten rows that remain in a database's journal.
pub(crate) struct DeletedRows {
    /// The database directory.
    pub(crate) path: PathBuf,
    /// Whether the database is a Raft log.
    pub(crate) of_log: bool,
    pub(crate) rows: Vec<KeyValue>,
}

/// Corruption in a file, such as a checksum mismatch.
pub(crate) struct Damage {
    pub(crate) place: Place,
    pub(crate) path: PathBuf,
    pub(crate) offset: u64,
    pub(crate) what: String,
}

/// How to interpret a row's stamp, which is the last eight bytes of its key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Stamps {
    /// The log index of the write.
    #[default]
    Indexes,
    /// A timestamp from the cluster's clock. Log entries carry the same timestamps.
    Clock,
}

pub(crate) struct Snapshot {
    /// The last log index that the snapshot covers.
    pub(crate) index: u64,
    pub(crate) version: u8,
    /// The log index at which Raft log encryption was enabled according to the snapshot's header, or 0 if the header
    /// records none.
    pub(crate) cutover: u64,
    pub(crate) checksum_matches: bool,
    pub(crate) table: Table,
    /// The offset and description of any other corruption in the snapshot.
    pub(crate) damage: Vec<(u64, String)>,
}

/// The parsed contents of a node's files, and the errors encountered while reading them.
#[derive(Default)]
pub(crate) struct DiskContents {
    pub(crate) tables: Vec<Table>,
    /// The storage engine's write-ahead logs, if they are read separately from its tables.
    pub(crate) table_logs: Vec<Table>,
    pub(crate) logs: Vec<Log>,
    pub(crate) snapshots: Vec<Snapshot>,
    /// Snapshots that were still being written or received when the node stopped.
    pub(crate) partial_snapshots: Vec<Table>,
    /// Deleted and overwritten rows that remain in journals.
    pub(crate) deleted_rows: Vec<DeletedRows>,
    /// The newest row of each writer in the live state's writer registry.
    pub(crate) registry: Vec<Registered>,
    /// Whether the rows' keys end in a log index or a timestamp.
    pub(crate) stamps: Stamps,
    /// The key prefixes of rows that each process writes locally, and that therefore differ between nodes.
    pub(crate) unlogged: &'static [&'static [u8]],
    /// The live database, if its manifest specifies that its [keys](row_keys) are not encoded.
    pub(crate) in_first_key_format: Option<PathBuf>,
    pub(crate) damage: Vec<Damage>,
    /// Intact tables that do not match the engine's manifest, each with a description of the mismatch.
    pub(crate) mismatched_tables: Vec<(PathBuf, String)>,
    /// The contents of the engine's manifests, where they are readable.
    pub(crate) engine_states: Vec<EngineState>,
    /// The index of the snapshot that precedes the Raft log, or 0 if there is none.
    pub(crate) log_starts_after: u64,
    /// Descriptions of files that end in a torn record, as is normal after a kill or a power loss.
    pub(crate) cuts: Vec<String>,
    pub(crate) gaps: Vec<DiskError>,
}

impl DiskContents {
    /// Returns the sorted paths in a directory. If it is unreadable, adds the error to `gaps` and returns no paths.
    fn paths_in(&mut self, dir: &Path) -> Vec<PathBuf> {
        entries(dir).unwrap_or_else(|error| {
            self.gaps.push(error);
            Vec::new()
        })
    }

    /// Returns the contents of a file. If it is unreadable, adds the error to `gaps` and returns `None`.
    fn file(&mut self, path: &Path) -> Option<Vec<u8>> {
        read_file(path).map_err(|error| self.gaps.push(error)).ok()
    }

    /// Returns every table with its [`Place`], except for the tables of complete snapshots.
    pub(crate) fn tables_with_places(&self) -> impl Iterator<Item = (Place, &Table)> {
        let tables = self.tables.iter().map(|table| (Place::Tables, table));
        let logs = self
            .table_logs
            .iter()
            .map(|table| (Place::TableLogs, table));
        let half = self.partial_snapshots.iter();
        tables
            .chain(logs)
            .chain(half.map(|table| (Place::Snapshots, table)))
    }
}

/// Starts reading a data directory of either store. For elastickv this reads the Raft log, which is needed to map
/// rows to log indexes.
pub(crate) fn read_initial(data_dir: &Path) -> DiskContents {
    if elastickv::is_elastickv(data_dir) {
        elastickv::read_logs(data_dir)
    } else {
        DiskContents::default()
    }
}

/// Reads the part of a data directory that [`read_initial`] skipped.
pub(crate) fn read_on(data_dir: &Path, partial: DiskContents) -> DiskContents {
    let mut found = if elastickv::is_elastickv(data_dir) {
        elastickv::read_rest(data_dir, partial)
    } else {
        reference::read(data_dir)
    };
    found.registry = registry::newest(found.tables.iter().chain(&found.table_logs));
    found
}

/// Reads an entire data directory.
pub(crate) fn read(data_dir: &Path) -> DiskContents {
    read_on(data_dir, read_initial(data_dir))
}

/// Reads a file, omitting most of the trailing hole of a preallocated log.
pub(super) fn read_file(path: &Path) -> Result<Vec<u8>, DiskError> {
    /// The last record may end with zeros, which a copy stores as part of the hole.
    const KEPT_ZEROS: u64 = 64 << 10;
    let read = || {
        let file = sparse::SparseFile::open(path)?;
        let mut bytes = Vec::new();
        for range in file.data() {
            let end = usize::try_from(range.end).map_err(io::Error::other)?;
            let start = usize::try_from(range.start).map_err(io::Error::other)?;
            bytes.resize(end, 0);
            file.read_exact_at(&mut bytes[start..], range.start)?;
        }
        if !bytes.is_empty() {
            let hole = file.length().saturating_sub(bytes.len() as u64);
            bytes.resize(bytes.len() + hole.min(KEPT_ZEROS) as usize, 0);
        }
        Ok(bytes)
    };
    read().map_err(DiskError::io(path))
}

/// Returns the paths in a directory, sorted so that audits are deterministic.
pub(crate) fn entries(dir: &Path) -> Result<Vec<PathBuf>, DiskError> {
    let listed = fs::read_dir(dir).and_then(|entries| {
        entries
            .map(|entry| entry.map(|entry| entry.path()))
            .collect::<io::Result<Vec<_>>>()
    });
    let mut paths = listed.map_err(DiskError::io(dir))?;
    paths.sort_unstable();
    Ok(paths)
}

/// Returns all files under a directory recursively, in sorted order. Skips symbolic links.
pub fn files(dir: &Path) -> Result<Vec<PathBuf>, DiskError> {
    let mut found = Vec::new();
    for path in entries(dir)? {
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
