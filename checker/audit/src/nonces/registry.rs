//! The nonce registry, a file that holds the nonces of an entire campaign.
//!
//! The file is a redb database. Each audit is added in one transaction, which is synced before [`NonceRegistry::add`]
//! returns. If the process is killed earlier, nothing is added. The file is locked while a process has it open.

use std::io;
use std::path::{Path, PathBuf};

use redb::{
    Database, DatabaseError, ReadableDatabase, ReadableTable, ReadableTableMetadata, StorageError,
    Table, TableHandle, WriteTransaction,
};
use thiserror::Error;

use super::block::{self, Entry, ROW_BYTES, Taken};
use super::names::Names;
use super::occurrence::{Added, Reuse};
use super::pair::KeyFingerprint;
use super::set::NonceSet;
use super::tables::{ABOUT, KEYS, REUSED, ROWS, RegistryFailure, SOURCE_NUMBERS, SOURCES};
use crate::envelope::Nonce;

/// The size of the database's page cache.
const CACHE_BYTES: usize = 128 << 20;

const FORMAT: &str = "format";
const FORMAT_NOW: u64 = 1;
const PAIRS: &str = "pairs";

/// An error opening, reading or updating a registry.
#[derive(Debug, Error)]
pub enum RegistryError {
    #[error(
        "the nonce registry {path} is in use by another process; wait for it to finish, or specify a different file"
    )]
    Locked { path: PathBuf },
    #[error("{path} is not a nonce registry ({found}); specify an existing registry or a new file")]
    NotARegistry { path: PathBuf, found: String },
    /// The file could not be opened or created.
    #[error("failed to open the nonce registry {path}: {source}")]
    Open {
        path: PathBuf,
        source: Box<redb::Error>,
    },
    /// The file could not be read or written. An audit is added either completely or not at all.
    #[error(
        "failed to access the nonce registry {path}: {source}; fix the cause and repeat the audit (existing nonces \
         are not added twice)"
    )]
    Failed {
        path: PathBuf,
        source: Box<redb::Error>,
    },
    /// The registry contains an invalid row.
    #[error("the nonce registry {path} is corrupt: {what}; start a new registry")]
    Damaged { path: PathBuf, what: String },
}

/// A file that holds all nonces of a campaign.
pub struct NonceRegistry {
    path: PathBuf,
    database: Database,
}

/// A GCM tag from an audit that is about to be added to a row of the registry.
struct IncomingTag {
    row: [u8; ROW_BYTES],
    entry: Entry,
}

impl NonceRegistry {
    /// Opens the registry at `path`, creating it if it does not exist.
    pub fn open(path: &Path) -> Result<NonceRegistry, RegistryError> {
        let other = |found: &str| RegistryError::NotARegistry {
            path: path.to_owned(),
            found: found.to_owned(),
        };
        if path.is_dir() {
            return Err(other("it is a directory"));
        }
        let opened = Database::builder().set_cache_size(CACHE_BYTES).create(path);
        let database = opened.map_err(|error| match error {
            DatabaseError::DatabaseAlreadyOpen => RegistryError::Locked {
                path: path.to_owned(),
            },
            DatabaseError::Storage(StorageError::Io(error))
                if error.kind() == io::ErrorKind::InvalidData =>
            {
                other(&error.to_string())
            }
            DatabaseError::UpgradeRequired(_) => other(&error.to_string()),
            error => RegistryError::Open {
                path: path.to_owned(),
                source: Box::new(error.into()),
            },
        })?;
        let path = path.to_owned();
        let registry = NonceRegistry { path, database };
        match registry
            .initialize()
            .map_err(|failure| registry.error(failure))?
        {
            Ok(()) => Ok(registry),
            Err(found) => Err(other(&found)),
        }
    }

    /// Initializes an empty database as a registry. The inner error describes a database that is not a registry.
    fn initialize(&self) -> Result<Result<(), String>, RegistryFailure> {
        let reading = self.database.begin_read()?;
        let names: Vec<String> = reading
            .list_tables()?
            .map(|t| t.name().to_owned())
            .collect();
        if !names.is_empty() {
            if !names.iter().any(|name| name == ABOUT.name()) {
                return Ok(Err(format!("its tables are {}", names.join(", "))));
            }
            let format = reading.open_table(ABOUT)?.get(FORMAT)?.map(|it| it.value());
            return Ok(match format {
                Some(FORMAT_NOW) => Ok(()),
                Some(format) => Err(format!(
                    "its format version is {format}, but this version of keyquake requires {FORMAT_NOW}"
                )),
                None => Err("it has no format version".to_owned()),
            });
        }
        let writing = self.database.begin_write()?;
        {
            writing.open_table(ABOUT)?.insert(FORMAT, FORMAT_NOW)?;
            writing.open_table(KEYS)?;
            writing.open_table(SOURCES)?;
            writing.open_table(SOURCE_NUMBERS)?;
            writing.open_table(ROWS)?;
            writing.open_table(REUSED)?;
        }
        writing.commit()?;
        Ok(Ok(()))
    }

    /// Returns the number of distinct (key, nonce) pairs in the registry.
    pub fn pairs(&self) -> Result<u64, RegistryError> {
        let read = || -> Result<u64, RegistryFailure> {
            let reading = self.database.begin_read()?;
            let about = reading.open_table(ABOUT)?;
            Ok(about.get(PAIRS)?.map_or(0, |pairs| pairs.value()))
        };
        read().map_err(|failure| self.error(failure))
    }

    /// Atomically adds the nonces that the audits of a run found.
    pub fn add(&mut self, run: &str, set: &NonceSet) -> Result<Added, RegistryError> {
        self.try_add(run, set)
            .map_err(|failure| self.error(failure))
    }

    fn try_add(&self, run: &str, set: &NonceSet) -> Result<Added, RegistryFailure> {
        let mut writing = self.database.begin_write()?;
        // redb's quick-repair mode lets even a large registry reopen immediately after a crash.
        writing.set_quick_repair(true);
        let incoming = incoming(&writing, run, set)?;
        let mut added = Added::default();
        let mut reused = Vec::new();
        {
            let mut rows = writing.open_table(ROWS)?;
            let mut marks = writing.open_table(REUSED)?;
            for row in incoming.chunk_by(|one, other| one.row == other.row) {
                take_row(&mut rows, &mut marks, row, &mut added, &mut reused)?;
            }
            let mut about = writing.open_table(ABOUT)?;
            let before = about.get(PAIRS)?.map_or(0, |pairs| pairs.value());
            about.insert(PAIRS, before + added.new)?;
        }
        writing.commit()?;
        if reused.is_empty() {
            return Ok(added);
        }
        let names = Names::of(&self.database.begin_read()?)?;
        let reuse = |(row, seen): &([u8; ROW_BYTES], Vec<Entry>)| names.reuse(row, seen);
        added.reuses = reused.iter().map(reuse).collect::<Result<_, _>>()?;
        Ok(added)
    }

    /// Returns every nonce reuse under the given keys in any run. This covers the entire lifetime of the clusters that
    /// use these keys.
    pub fn reuses_under(
        &self,
        keys: impl IntoIterator<Item = KeyFingerprint>,
    ) -> Result<Vec<Reuse>, RegistryError> {
        let read = |wanted: Vec<KeyFingerprint>| -> Result<Vec<Reuse>, RegistryFailure> {
            let reading = self.database.begin_read()?;
            let numbers = reading.open_table(KEYS)?;
            let (marks, rows) = (reading.open_table(REUSED)?, reading.open_table(ROWS)?);
            let names = Names::of(&reading)?;
            let mut reuses = Vec::new();
            for print in wanted {
                let Some(number) = numbers.get(&print.0[..])?.map(|key| key.value().0) else {
                    continue;
                };
                let (from, to) = (number.to_be_bytes(), number.saturating_add(1).to_be_bytes());
                for mark in marks.range(&from[..]..&to[..])? {
                    reuses.push(marked(mark?.0.value(), &rows, &names)?);
                }
            }
            Ok(reuses)
        };
        read(keys.into_iter().collect()).map_err(|failure| self.error(failure))
    }

    /// Returns every reuse in the registry.
    pub fn reuses(&self) -> Result<Vec<Reuse>, RegistryError> {
        let read = || -> Result<Vec<Reuse>, RegistryFailure> {
            let reading = self.database.begin_read()?;
            let (marks, rows) = (reading.open_table(REUSED)?, reading.open_table(ROWS)?);
            let names = Names::of(&reading)?;
            let all = marks.iter()?;
            all.map(|mark| marked(mark?.0.value(), &rows, &names))
                .collect()
        };
        read().map_err(|failure| self.error(failure))
    }

    fn error(&self, failure: RegistryFailure) -> RegistryError {
        let path = self.path.clone();
        match failure {
            RegistryFailure::Database(source) => RegistryError::Failed { path, source },
            RegistryFailure::Damaged(what) => RegistryError::Damaged { path, what },
        }
    }
}

/// Returns the GCM tags in a nonce set, sorted by registry row. The set's numeric IDs for keys and locations are
/// translated to the registry's IDs.
fn incoming(
    writing: &WriteTransaction,
    run: &str,
    set: &NonceSet,
) -> Result<Vec<IncomingTag>, RegistryFailure> {
    let mut keys = writing.open_table(KEYS)?;
    let mut key_numbers = Vec::new();
    for (print, id) in set.numbered_keys() {
        let known = keys.get(&print.0[..])?.map(|key| key.value().0);
        key_numbers.push(match known {
            Some(number) => number,
            None => {
                let number = next(keys.len()?)?;
                keys.insert(&print.0[..], (number, *id))?;
                number
            }
        });
    }
    let mut sources = writing.open_table(SOURCES)?;
    let mut numbers = writing.open_table(SOURCE_NUMBERS)?;
    let mut source_numbers = Vec::new();
    for (node, place, path) in set.sources() {
        let place = place.to_string();
        let fields = (run, node.as_str(), place.as_str(), path.as_str());
        let known = numbers.get(fields)?.map(|number| number.value());
        source_numbers.push(match known {
            Some(number) => number,
            None => {
                let number = next(numbers.len()?)?;
                numbers.insert(fields, number)?;
                sources.insert(number, fields)?;
                number
            }
        });
    }
    let one = |(key, nonce, seen): (u32, Nonce, super::set::SeenTag)| {
        let (row, low) = block::row_of(key_numbers[key as usize], nonce);
        let entry = Entry {
            low,
            tag: seen.tag,
            source: source_numbers[seen.source as usize],
        };
        IncomingTag { row, entry }
    };
    let mut incoming: Vec<IncomingTag> = set.seen().map(one).collect();
    // The sort must be stable, so that the tags of each (key, nonce) pair stay in the order of their discovery.
    incoming.sort_by_key(|one| (one.row, one.entry.low));
    Ok(incoming)
}

fn next(len: u64) -> Result<u32, RegistryFailure> {
    u32::try_from(len)
        .map_err(|_| RegistryFailure::Damaged(format!("a table has too many entries ({len})")))
}

/// Adds GCM tags from an audit to the registry row that they all belong to.
fn take_row(
    rows: &mut Table<'_, &'static [u8], &'static [u8]>,
    marks: &mut Table<'_, &'static [u8], ()>,
    incoming: &[IncomingTag],
    added: &mut Added,
    reused: &mut Vec<([u8; ROW_BYTES], Vec<Entry>)>,
) -> Result<(), RegistryFailure> {
    let Some(IncomingTag { row, .. }) = incoming.first() else {
        return Ok(());
    };
    let mut entries = match rows.get(&row[..])? {
        Some(value) => read_row(value.value())?,
        None => Vec::new(),
    };
    let mut changed = false;
    let mut broken = Vec::new();
    for IncomingTag { entry, .. } in incoming {
        match block::take(&mut entries, *entry) {
            Taken::New => {
                added.new += 1;
                changed = true;
            }
            Taken::Known => added.known += 1,
            Taken::Reused { kept } => {
                changed |= kept;
                broken.push(entry.low);
            }
        }
    }
    if changed {
        rows.insert(&row[..], &block::value(&entries)[..])?;
    }
    broken.dedup();
    for low in broken {
        marks.insert(&mark(row, low)[..], ())?;
        let seen = entries.iter().filter(|entry| entry.low == low);
        reused.push((*row, seen.copied().collect()));
    }
    Ok(())
}

fn mark(row: &[u8; ROW_BYTES], low: u8) -> [u8; ROW_BYTES + 1] {
    let mut mark = [low; ROW_BYTES + 1];
    mark[..ROW_BYTES].copy_from_slice(row);
    mark
}

fn read_row(value: &[u8]) -> Result<Vec<Entry>, RegistryFailure> {
    block::entries(value).ok_or_else(|| {
        RegistryFailure::Damaged(format!("a row has an invalid length of {}", value.len()))
    })
}

fn marked(
    mark: &[u8],
    rows: &impl ReadableTable<&'static [u8], &'static [u8]>,
    names: &Names,
) -> Result<Reuse, RegistryFailure> {
    let damaged =
        || RegistryFailure::Damaged("a recorded nonce reuse has no matching row".to_owned());
    let (row, low) = mark.split_first_chunk::<ROW_BYTES>().ok_or_else(damaged)?;
    let low = *low.first().ok_or_else(damaged)?;
    let mut entries = match rows.get(&row[..])? {
        Some(value) => read_row(value.value())?,
        None => return Err(damaged()),
    };
    entries.retain(|entry| entry.low == low);
    names.reuse(row, &entries)
}
