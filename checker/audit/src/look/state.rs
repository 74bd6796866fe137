//! The state of a node as one map, with the newest version of every key, whether the store keeps it
//! in one database or in many tables and logs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::disk::{DiskContents, Row, Stamps, Table};

use super::clock::Clock;
use super::rows::{BOOKKEEPING, STAMP_BYTES};

/// The folder of the state that a node serves. Folders with longer names are set aside or
/// unfinished.
const STATE_NAME: &str = "fsm.db";
/// The row with the last index that has taken effect in the state.
const APPLIED: &[u8] = b"_meta_applied_index";

/// Rows that hold the time up to which older versions may have been removed.
const RETAINED: [&[u8]; 2] = [b"_meta_min_retained_ts", b"_meta_pending_min_retained_ts"];

impl DiskContents {
    /// The time since which every version of every row is kept, in milliseconds since 1970; `None`
    /// for a store that keeps only the newest.
    pub(crate) fn versions_since_ms(&self) -> Option<u64> {
        Some(self.versions_since()? >> 16)
    }

    /// The same, as rows are stamped.
    fn versions_since(&self) -> Option<u64> {
        let tables = self.tables.iter().chain(&self.table_logs);
        let marks = tables
            .flat_map(|table| &table.rows)
            .filter(|row| RETAINED.contains(&&row.key[..]));
        let times = marks.filter_map(|row| row.value.first_chunk::<8>());
        let latest = times.map(|time| u64::from_le_bytes(*time)).max();
        (self.stamps == Stamps::Clock).then_some(latest.unwrap_or_default())
    }
}

/// The newest version of a row.
pub(crate) struct Newest<'a> {
    /// Its stamp: an index of the log, or a time of the cluster's clock.
    pub(crate) stamp: u64,
    pub(crate) row: &'a Row,
}

/// The state that a node would serve.
pub(crate) struct State<'a> {
    pub(crate) path: PathBuf,
    /// The last index that has taken effect in it.
    pub(crate) applied: u64,
    /// By user key.
    pub(crate) rows: BTreeMap<&'a [u8], Newest<'a>>,
    /// Keys that were written after that index, if the version before it may have been removed.
    pub(crate) unknown: BTreeSet<&'a [u8]>,
}

/// An index that a node is known to have applied, and what says which rows were written behind it.
#[derive(Clone, Copy)]
pub(crate) struct KnownIndex<'c> {
    pub(crate) applied: u64,
    pub(crate) clock: &'c Clock,
}

impl<'a> State<'a> {
    /// Puts together what was read of a node.
    ///
    /// # Errors
    /// Why there is none, as the end of a sentence that begins with the node's name.
    pub(crate) fn of(found: &'a DiskContents) -> Result<State<'a>, &'static str> {
        State::at(found, None)
    }

    /// The same, as it was at an index that the node is known to have applied: of a key that was written
    /// later, the version before. Some releases of elastickv do not write their applied index, and none
    /// counts entries that write no row.
    pub(crate) fn at(
        found: &'a DiskContents,
        known: Option<KnownIndex<'_>>,
    ) -> Result<State<'a>, &'static str> {
        let is_later = |stamp: u64| {
            let index = known.and_then(|known| known.clock.index(stamp).zip(Some(known.applied)));
            index.is_some_and(|(index, applied)| index > applied)
        };
        let versions_since = found.versions_since().unwrap_or_default();
        let live: Vec<&Table> = match found.stamps {
            Stamps::Indexes => {
                let is_state = |t: &&Table| t.path.file_name().is_some_and(|n| n == STATE_NAME);
                found.tables.iter().filter(is_state).collect()
            }
            Stamps::Clock => {
                let all = found.tables.iter().chain(&found.table_logs);
                all.filter(|table| table.live).collect()
            }
        };
        let folder = |table: &&Table| match found.stamps {
            Stamps::Indexes => Some(table.path.clone()),
            Stamps::Clock => table.path.parent().map(Path::to_owned),
        };
        let folders: BTreeSet<_> = live.iter().filter_map(folder).collect();
        let mut folders = folders.into_iter();
        let path = match (folders.next(), folders.next()) {
            (Some(path), None) => path,
            (None, _) => return Err("has no state"),
            _ => return Err("has several states"),
        };
        let (mut applied, mut rows, mut unknown) = (None, BTreeMap::new(), BTreeSet::new());
        for row in live.iter().flat_map(|table| &table.rows) {
            if row.key == APPLIED {
                let newest = applied.get_or_insert(row);
                if row.seq >= newest.seq {
                    *newest = row;
                }
            }
            let is_own = |prefix: &&[u8]| row.key.starts_with(prefix);
            if BOOKKEEPING.iter().any(is_own) || found.unlogged.iter().any(is_own) {
                continue;
            }
            let Some((key, stamp)) = row.key.split_last_chunk::<STAMP_BYTES>() else {
                continue;
            };
            let stamp = !u64::from_be_bytes(*stamp);
            if is_later(stamp) {
                if stamp <= versions_since {
                    unknown.insert(key);
                }
                continue;
            }
            let newest = rows.entry(key).or_insert(Newest { stamp, row });
            if (stamp, row.seq) > (newest.stamp, newest.row.seq) {
                *newest = Newest { stamp, row };
            }
        }
        let applied = applied.and_then(|row: &Row| <[u8; 8]>::try_from(&row.value[..]).ok());
        let known = known.map(|known| known.applied);
        let applied = known.or(applied.map(u64::from_le_bytes));
        let applied = applied.ok_or("has a state that does not say how far it is")?;
        Ok(State {
            path,
            applied,
            rows,
            unknown,
        })
    }
}
