//! Merges a node's state into one map with the newest version of every key, whether the store keeps it in one
//! database or in many tables and logs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::disk::{DiskContents, Row, STAMP_BYTES, Stamps, Table};

use super::clock::Clock;

/// The directory of the state that a node serves. Directories that add a suffix to this name hold obsolete or
/// unfinished databases.
const STATE_NAME: &str = "fsm.db";
/// The key of the row that holds the applied index.
const APPLIED: &[u8] = b"_meta_applied_index";

/// The keys of the rows that hold the time up to which old versions may have been garbage-collected.
const RETAINED: [&[u8]; 2] = [b"_meta_min_retained_ts", b"_meta_pending_min_retained_ts"];

impl DiskContents {
    /// Returns the time, in Unix milliseconds, since which all versions of all rows are retained. Returns `None` for
    /// a store that keeps only the newest version.
    pub(crate) fn versions_since_ms(&self) -> Option<u64> {
        Some(self.versions_since()? >> 16)
    }

    /// Like [`Self::versions_since_ms`], but returns a row stamp.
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
    /// The version's log index or cluster timestamp.
    pub(crate) stamp: u64,
    pub(crate) row: &'a Row,
}

/// The state that a node would serve.
pub(crate) struct State<'a> {
    pub(crate) path: PathBuf,
    /// The applied index.
    pub(crate) applied: u64,
    /// The newest version of each user key.
    pub(crate) rows: BTreeMap<&'a [u8], Newest<'a>>,
    /// The keys whose version at the applied index may have been garbage-collected or overwritten.
    pub(crate) unknown: BTreeSet<&'a [u8]>,
}

/// An index that a node is known to have applied, and the clock that identifies rows written after it.
#[derive(Clone, Copy)]
pub(crate) struct KnownIndex<'c> {
    pub(crate) applied: u64,
    pub(crate) clock: &'c Clock,
}

impl<'a> State<'a> {
    /// Builds the state from a node's parsed files.
    ///
    /// # Errors
    /// Explains why there is no usable state. The message is meant to follow the node's name.
    pub(crate) fn of(found: &'a DiskContents) -> Result<State<'a>, &'static str> {
        State::at(found, None)
    }

    /// Like [`State::of`], but ignores versions written after an index that the node is known to have applied.
    ///
    /// The stored applied index is not enough, because some elastickv releases do not write it, and none of them
    /// advances it for entries that write no row.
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
        let dir = |table: &&Table| match found.stamps {
            Stamps::Indexes => Some(table.path.clone()),
            Stamps::Clock => table.path.parent().map(Path::to_owned),
        };
        let dirs: BTreeSet<_> = live.iter().filter_map(dir).collect();
        let mut dirs = dirs.into_iter();
        let path = match (dirs.next(), dirs.next()) {
            (Some(path), None) => path,
            (None, _) => return Err("has no state database"),
            _ => return Err("has several state databases"),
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
            if row.is_bookkeeping() || found.unlogged.iter().any(is_own) {
                continue;
            }
            let Some((key, stamp)) = row.key.split_last_chunk::<STAMP_BYTES>() else {
                continue;
            };
            let stamp = !u64::from_be_bytes(*stamp);
            // A row at stamp 0 is overwritten in place, and so is a retired one. Their earlier values are lost.
            if found.stamps == Stamps::Clock && (stamp == 0 || row.is_retired()) {
                unknown.insert(key);
            }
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
        let applied = applied.ok_or("has no applied index in its state")?;
        Ok(State {
            path,
            applied,
            rows,
            unknown,
        })
    }
}
