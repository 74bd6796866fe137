//! Compares a table file with its description in the manifest.
//!
//! The engine never modifies a table, so an intact file that does not match the manifest must have been replaced from
//! outside the engine.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::table::Content;

/// The length of the sequence number and write type that follow the user key in the engine's key bounds.
const TRAILER_BYTES: usize = 8;

/// The manifest's description of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ListedTable {
    /// The file size.
    pub(super) bytes: u64,
    /// The smallest and largest internal key, or `None` if the table has only range keys.
    pub(super) keys: Option<(Vec<u8>, Vec<u8>)>,
    /// The lowest and highest sequence number, if known.
    pub(super) writes: Option<(u64, u64)>,
    /// The creation time in seconds, or 0 if unknown.
    pub(super) created: u64,
}

impl ListedTable {
    /// Describes how an intact table differs from this description, or returns `None` if it matches.
    pub(super) fn differs(&self, bytes: u64, content: &Content) -> Option<String> {
        if bytes != self.bytes {
            return Some(format!("is {bytes} bytes long instead of {}", self.bytes));
        }
        let user = |key: &[u8]| key[..key.len().saturating_sub(TRAILER_BYTES)].to_vec();
        if let Some((smallest, largest)) = &self.keys {
            let bounds = user(smallest)..=user(largest);
            let outside = content.rows.iter().find(|row| !bounds.contains(&row.key));
            if let Some(row) = outside {
                let key = String::from_utf8_lossy(&row.key).into_owned();
                return Some(format!(
                    "contains key {key:?}, which is outside the bounds in the manifest"
                ));
            }
        }
        // The engine uses sequence number 0 for rows that have no older version left, and for rows in ingested tables.
        let (lowest, highest) = self.writes?;
        let is_outside = |seq: u64| seq != 0 && !(lowest..=highest).contains(&seq);
        let row = content.rows.iter().find(|row| is_outside(row.seq))?;
        Some(format!(
            "contains sequence number {}, which is outside the manifest's range of {lowest} to {highest}",
            row.seq
        ))
    }
}

/// The storage engine's files and counters, according to its manifest.
#[derive(Clone, Debug, Default)]
pub(crate) struct EngineState {
    /// The database directory.
    pub(crate) dir: PathBuf,
    /// The current manifest number, the next file number and the last sequence number.
    pub(crate) reached: (u64, u64, u64),
    /// The intact live tables by file number, each with its description in the manifest and a hash of its bytes.
    pub(crate) tables: BTreeMap<u64, (ListedTable, u64)>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::Row;

    fn content(rows: &[(&str, u64)]) -> Content {
        let row = |(key, seq): &(&str, u64)| Row {
            encoded_key: None,
            key: key.as_bytes().to_vec(),
            value: Vec::new(),
            offset: None,
            seq: *seq,
        };
        Content {
            rows: rows.iter().map(row).collect(),
            ..Content::default()
        }
    }

    #[test]
    fn detects_mismatch_with_manifest() {
        let bound = |key: &str| [key.as_bytes(), &[1; 8]].concat();
        let listed = ListedTable {
            bytes: 100,
            keys: Some((bound("b"), bound("d"))),
            writes: Some((5, 9)),
            created: 1,
        };
        let differs = |bytes, rows: &[(&str, u64)]| listed.differs(bytes, &content(rows));
        assert_eq!(differs(100, &[("b", 5), ("c", 0), ("d", 9)]), None);
        for (bytes, rows, expected) in [
            (99, &[("b", 5)][..], "99 bytes long"),
            (100, &[("b", 5), ("dd", 6)], "\"dd\""),
            (100, &[("a", 5)], "outside the bounds"),
            (100, &[("b", 4)], "sequence number 4"),
            (100, &[("b", 10)], "sequence number 10"),
        ] {
            let differs = differs(bytes, rows).unwrap();
            assert!(differs.contains(expected), "{differs}");
        }
        let unsaid = ListedTable {
            bytes: 100,
            ..ListedTable::default()
        };
        assert_eq!(unsaid.differs(100, &content(&[("x", 70)])), None);
    }
}
