//! Parses `MANIFEST-*` files, following Pebble's `internal/manifest/version_edit.go`.
//!
//! A manifest is a log of version edits that determines which tables and logs in a directory are live. The remaining
//! files are obsolete, but the engine has not yet removed them.

use std::collections::{BTreeMap, BTreeSet};

use super::records;
use crate::disk::bytes::{Cursor, Read};
use crate::disk::pebble::listed::ListedTable;

const COMPARATOR: u64 = 1;
const LOG_NUMBER: u64 = 2;
const NEXT_FILE: u64 = 3;
const LAST_SEQUENCE: u64 = 4;
const COMPACTED_TO: u64 = 5;
const DELETED_TABLE: u64 = 6;
const NEW_TABLE: [u64; 5] = [7, 100, 102, 103, 104];
const PREVIOUS_LOG: u64 = 9;
const NEW_BACKING: u64 = 105;
const REMOVED_BACKING: u64 = 106;
const NEW_BLOB_FILE: u64 = 107;
const DELETED_BLOB_FILE: u64 = 108;
/// The four record types with which a version edit adds a table. `PLAIN` has no sequence numbers, `WITH_PATH` has an
/// unused path field, `TAGGED` has optional tagged fields, and `RANGED` also supports range keys.
const PLAIN: u64 = 7;
const WITH_PATH: u64 = 102;
const TAGGED: u64 = 103;
const RANGED: u64 = 104;
const HAS_POINTS: u8 = 1;
/// The tags of the optional fields that follow the description of a new table.
const END: u64 = 1;
const CREATED: u64 = 6;
const VIRTUAL: u64 = 66;
const IN_BLOB_FILES: u64 = 69;

/// The live files according to a manifest.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Live {
    /// The tables, keyed by table number and level.
    tables: BTreeMap<(u64, u64), ListedTable>,
    /// Maps the number of each virtual table to its backing file.
    backing: BTreeMap<u64, u64>,
    /// Logs below this number have already been flushed to tables.
    first_log: u64,
    /// The name of the order of keys, which identifies their format.
    pub(super) comparator: Option<Vec<u8>>,
    /// The highest next file number and the highest sequence number.
    pub(super) reached: (u64, u64),
}

impl Live {
    /// Returns a set in which no file is live.
    pub(super) fn none() -> Live {
        Live {
            first_log: u64::MAX,
            ..Live::default()
        }
    }

    pub(super) fn has_table(&self, file: u64) -> bool {
        let numbers = self.tables.keys().map(|(number, _)| number);
        let mut files = numbers.map(|number| self.backing.get(number).unwrap_or(number));
        files.any(|of| *of == file)
    }

    /// Returns the manifest's description of the table in this file, unless the table is virtual.
    pub(super) fn listed(&self, file: u64) -> Option<&ListedTable> {
        let of_it = |((number, _), _): &(&(u64, u64), _)| {
            *number == file && !self.backing.contains_key(number)
        };
        self.tables.iter().find(of_it).map(|(_, listed)| listed)
    }

    pub(super) fn has_log(&self, number: u64) -> bool {
        number >= self.first_log
    }

    /// Returns the numbers of the table files that the manifest lists.
    pub(super) fn tables(&self) -> BTreeSet<u64> {
        let numbers = self.tables.keys().map(|(number, _)| number);
        numbers
            .map(|number| *self.backing.get(number).unwrap_or(number))
            .collect()
    }
}

/// A parsed manifest and any corruption in it.
pub(super) struct Manifest {
    /// The live files according to the complete edits, or `None` if one of them could not be parsed.
    pub(super) live: Option<Live>,
    pub(super) damage: Vec<(u64, String)>,
    pub(super) cut: Option<(u64, String)>,
}

pub(super) fn parse(file: &[u8]) -> Manifest {
    let found = records::parse(file, None);
    let mut live = Live::default();
    let mut damage = found.damage;
    let mut understood = damage.is_empty();
    if found.records.is_empty() {
        understood = false;
        damage.push((0, "the current manifest is empty".to_owned()));
    }
    for record in &found.records {
        if let Err(what) = edit(&record.bytes, &mut live) {
            understood = false;
            let what = format!("failed to parse a manifest edit: {what}");
            damage.push((record.offset(0), what));
        }
    }
    Manifest {
        live: understood.then_some(live),
        damage,
        cut: found.cut,
    }
}

fn edit(record: &[u8], live: &mut Live) -> Read<()> {
    let mut cursor = Cursor::new(record);
    // A table that moves to another level is deleted and added again in the same edit.
    let (mut deleted, mut new) = (Vec::new(), Vec::new());
    while !cursor.is_done() {
        match cursor.varint()? {
            COMPARATOR => live.comparator = Some(cursor.prefixed()?.to_vec()),
            LOG_NUMBER => live.first_log = cursor.varint()?,
            NEXT_FILE => live.reached.0 = live.reached.0.max(cursor.varint()?),
            LAST_SEQUENCE => live.reached.1 = live.reached.1.max(cursor.varint()?),
            PREVIOUS_LOG | REMOVED_BACKING => _ = cursor.varint()?,
            COMPACTED_TO => {
                cursor.varint()?;
                cursor.prefixed()?;
            }
            DELETED_TABLE => {
                let level = cursor.varint()?;
                deleted.push((cursor.varint()?, level));
            }
            NEW_BACKING | DELETED_BLOB_FILE => {
                cursor.varint()?;
                cursor.varint()?;
            }
            NEW_BLOB_FILE => {
                for _ in 0..5 {
                    cursor.varint()?;
                }
            }
            form if NEW_TABLE.contains(&form) => {
                let (table, listed, backing) = new_table(&mut cursor, form)?;
                if let Some(backing) = backing {
                    live.backing.insert(table.0, backing);
                }
                new.push((table, listed));
            }
            tag => return Err(format!("unknown field tag {tag}")),
        }
    }
    for table in deleted {
        live.tables.remove(&table);
    }
    live.tables.extend(new);
    Ok(())
}

/// A new table's number and level, its description, and its backing file if it is virtual.
type NewTable = ((u64, u64), ListedTable, Option<u64>);

fn new_table(cursor: &mut Cursor<'_>, form: u64) -> Read<NewTable> {
    let level = cursor.varint()?;
    let number = cursor.varint()?;
    if form == WITH_PATH {
        cursor.varint()?;
    }
    let mut listed = ListedTable {
        bytes: cursor.varint()?,
        ..ListedTable::default()
    };
    if form != RANGED || cursor.byte()? & HAS_POINTS != 0 {
        let bounds = (cursor.prefixed()?, cursor.prefixed()?);
        listed.keys = Some((bounds.0.to_vec(), bounds.1.to_vec()));
    }
    if form == RANGED {
        cursor.prefixed()?;
        cursor.prefixed()?;
    }
    if form != PLAIN {
        listed.writes = Some((cursor.varint()?, cursor.varint()?));
    }
    let mut backing = None;
    if form != TAGGED && form != RANGED {
        return Ok(((number, level), listed, backing));
    }
    loop {
        match cursor.varint()? {
            END => break,
            CREATED => listed.created = Cursor::new(cursor.prefixed()?).varint()?,
            VIRTUAL => backing = Some(cursor.varint()?),
            IN_BLOB_FILES => {
                cursor.varint()?;
                for _ in 0..cursor.varint()? {
                    cursor.varint()?;
                    cursor.varint()?;
                }
            }
            _ => _ = cursor.prefixed()?,
        }
    }
    Ok(((number, level), listed, backing))
}
