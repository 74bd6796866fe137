//! The layout of the reference store's data directory. The tables and the log are fjall databases, and snapshots are
//! plain files.

use std::path::Path;

use prost::Message;

use super::{
    DeletedRows, DiskContents, DiskError, Entry, KeyValue, Log, Row, Table, database, entry::parse,
};

/// The first key byte of a log entry's row. All other rows hold the node's metadata.
const ENTRY_ROW: u8 = b'e';
/// The key of the row that describes the snapshot preceding the log.
const SNAPSHOT: &[u8] = b"m/snapshot";

/// The part of `eraftpb.SnapshotMetadata` that the audit needs.
#[derive(Clone, PartialEq, Message)]
struct SnapshotMetadata {
    #[prost(uint64, tag = "2")]
    index: u64,
}

/// Reads all of a node's files. Errors for unreadable files are collected in `gaps`.
pub(super) fn read(data_dir: &Path) -> DiskContents {
    let mut found = DiskContents::default();
    for path in found.paths_in(data_dir) {
        let name = path.file_name().and_then(|name| name.to_str());
        match name.unwrap_or_default() {
            // This also matches `fsm.db-aside`, a database that the store has renamed and may have partly removed.
            name if name.starts_with("fsm.db") && path.is_dir() => found.database(&path),
            "wal" => found.generations(&path),
            "fsm-snap" => found.snapshots(&path),
            _ => {}
        }
    }
    found
}

impl DiskContents {
    fn database(&mut self, path: &Path) {
        match self.rows(path, false) {
            Ok(rows) => self.tables.push(Table {
                rows: rows
                    .into_iter()
                    .map(|(key, value)| Row {
                        encoded_key: None,
                        key,
                        value,
                        offset: None,
                        seq: 0,
                    })
                    .collect(),
                // Only `fsm.db` itself is part of the state. A renamed database is obsolete.
                ..Table::at(path, path.ends_with("fsm.db"))
            }),
            Err(error) => self.gap(path, error),
        }
    }

    /// Returns the live rows of a database, and adds its deleted rows to `deleted_rows`.
    fn rows(&mut self, path: &Path, of_log: bool) -> Result<Vec<KeyValue>, DiskError> {
        let rows = database::read(path);
        match rows.deleted {
            Ok(rows) => self.deleted_rows.push(DeletedRows {
                path: path.to_owned(),
                of_log,
                rows,
            }),
            Err(error) => self.gap(path, error),
        }
        rows.live
    }

    /// Adds a read error to `gaps`, unless the database is temporary (`.tmp`) or obsolete (`-aside`). A killed node may
    /// leave such a database incomplete. Its bytes are still scanned.
    fn gap(&mut self, path: &Path, error: DiskError) {
        let name = path.to_string_lossy();
        if !name.ends_with(".tmp") && !name.ends_with("-aside") {
            self.gaps.push(error);
        }
    }

    fn generations(&mut self, wal: &Path) {
        let paths = self.paths_in(wal);
        let mut complete = paths.iter().filter(|path| path.extension().is_none());
        let newest = complete.next_back();
        for path in paths.iter().filter(|path| path.is_dir()) {
            match self.rows(path, true) {
                Ok(rows) => self.log(path, rows),
                Err(error) if Some(path) == newest => self.gap(path, error),
                // An older log database may be unreadable because the node was deleting it. Its raw bytes are still
                // scanned.
                Err(_) => {}
            }
        }
    }

    fn log(&mut self, path: &Path, rows: Vec<KeyValue>) {
        let mut log = Log {
            path: path.to_owned(),
            entries: Vec::new(),
        };
        for (key, value) in rows {
            if key == SNAPSHOT
                && let Ok(snapshot) = SnapshotMetadata::decode(&value[..])
            {
                self.log_starts_after = self.log_starts_after.max(snapshot.index);
            }
            let Some(entry) = entry(&key, &value) else {
                continue;
            };
            match entry {
                Ok(entry) => log.entries.push(entry),
                Err(what) => self.gaps.push(DiskError::Form {
                    path: path.to_owned(),
                    what,
                }),
            }
        }
        self.logs.push(log);
    }
}

/// Parses a row of the log database as an entry. Returns `None` for a metadata row.
pub(crate) fn entry(key: &[u8], value: &[u8]) -> Option<Result<Entry, String>> {
    let (&ENTRY_ROW, index) = key.split_first()? else {
        return None;
    };
    let index = <[u8; 8]>::try_from(index).map(u64::from_be_bytes);
    let index = index.map_err(|_| format!("invalid log entry key {key:02x?}"));
    Some(index.and_then(|index| parse(index, value)))
}
