//! Resolves the numeric IDs in a nonce registry's rows to the keys, runs, nodes and paths that they stand for.

use std::collections::BTreeMap;

use redb::{ReadTransaction, ReadableTable};
use rustc_hash::FxHashMap;

use super::block::{self, Entry, ROW_BYTES};
use super::occurrence::{NonceOccurrence, Reuse};
use super::pair::{KeyFingerprint, PRINT_BYTES, Pair};
use super::tables::{KEYS, RegistryFailure, SOURCES};

/// The registry's keys and locations, indexed by number.
pub(super) struct Names {
    keys: FxHashMap<u32, (KeyFingerprint, u32)>,
    sources: BTreeMap<u32, NonceOccurrence>,
}

impl Names {
    pub(super) fn of(reading: &ReadTransaction) -> Result<Names, RegistryFailure> {
        let mut keys = FxHashMap::default();
        for key in reading.open_table(KEYS)?.iter()? {
            let (print, numbers) = key?;
            let print = <[u8; PRINT_BYTES]>::try_from(print.value());
            let print = print.map_err(|_| {
                RegistryFailure::Damaged("a key fingerprint has the wrong length".to_owned())
            })?;
            let (number, id) = numbers.value();
            keys.insert(number, (KeyFingerprint(print), id));
        }
        let mut sources = BTreeMap::new();
        for source in reading.open_table(SOURCES)?.iter()? {
            let (number, fields) = source?;
            let (run, node, place, path) = fields.value();
            let occurrence = NonceOccurrence {
                run: run.to_owned(),
                node: node.to_owned(),
                place: place.to_owned(),
                path: path.to_owned(),
            };
            sources.insert(number.value(), occurrence);
        }
        Ok(Names { keys, sources })
    }

    pub(super) fn reuse(
        &self,
        row: &[u8; ROW_BYTES],
        seen: &[Entry],
    ) -> Result<Reuse, RegistryFailure> {
        let damaged =
            || RegistryFailure::Damaged("a nonce refers to an unknown key or location".into());
        let low = seen.first().ok_or_else(damaged)?.low;
        let (key, nonce) = block::pair_of(row, low);
        let (key, key_id) = *self.keys.get(&key).ok_or_else(damaged)?;
        let occurrence =
            |entry: &Entry| self.sources.get(&entry.source).cloned().ok_or_else(damaged);
        Ok(Reuse {
            pair: Pair { key, key_id, nonce },
            seen: seen.iter().map(occurrence).collect::<Result<_, _>>()?,
        })
    }
}
