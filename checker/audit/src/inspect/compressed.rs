//! Finds values and keys that are compressed but not encrypted, which the scan of the raw bytes can miss.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use keyquake_record::Place;
use xxhash_rust::xxh3::xxh3_128;

use super::{Item, Node, Occurrence, Reader, Source};
use crate::disk::sparse::SparseFile;
use crate::disk::{self, DiskError};
use crate::scan::{Hit, StreamScan};
use crate::snappy;

/// The size of the largest file that is read into memory, in case it is one raw Snappy block.
const BLOCK_BYTES_MAX: u64 = 16 << 20;

impl<'a> Reader<'a> {
    /// Scans the compressed data in a file. `raw_hits` are the needles that were found without decompression.
    pub(super) fn scan_compressed_file(
        &mut self,
        (node, place, path): (&Node<'_>, Place, &Path),
        raw_hits: &[(Hit, u64)],
    ) -> Vec<Occurrence<'a>> {
        let encrypts_itself = self.known.subject.encrypts_itself;
        if !encrypts_itself && self.known.kek.is_none() && !self.has_cutover() {
            return Vec::new();
        }
        let mut scan = StreamScan::new(self.needles);
        self.note_failure(node, path, scan.file(path));
        if (encrypts_itself || matches!(place, Place::Other | Place::Sidecar | Place::Snapshots))
            && SparseFile::open(path).is_ok_and(|file| file.length() <= BLOCK_BYTES_MAX)
            && let Ok(bytes) = disk::read_file(path)
        {
            snappy::expansions(&bytes)
                .iter()
                .for_each(|block| scan.block(block));
        }
        let mut hits = scan.hits();
        for (hit, _) in raw_hits {
            hits.remove(hit);
        }
        self.occurrences(
            Vec::from_iter(hits),
            "in a compressed block",
            (node, place, path),
        )
    }

    /// Records the canaries in a value or payload that was not decrypted, whether or not it is compressed. Returns
    /// whether it has any.
    pub(super) fn see_undecrypted(
        &mut self,
        node: &Node<'_>,
        item: &mut Item<'_>,
        bytes: &[u8],
    ) -> bool {
        let mut hits = Vec::new();
        self.needles.each_in(bytes, |hit, _| hits.push(hit));
        let place = match item.source {
            Source::Deleted { of_log: true } => Place::Log,
            Source::Deleted { of_log: false } => Place::Tables,
            _ => item.place,
        };
        // Nothing can leak from a cluster that never enabled encryption.
        if self.has_cutover() {
            let hidden = self.compressed_hits(node, item.path, bytes);
            let located = hidden.iter().map(|hit| (*hit, item.offset.unwrap_or(0)));
            let leaks = self.occurrences(
                located.collect(),
                "in a compressed block",
                (node, place, item.path),
            );
            self.compressed_leaks.extend(leaks);
            hits.extend(hidden);
        }
        for hit in hits {
            if let Hit::Canary(at, _) = hit {
                self.tally.canary_presence[at].in_rows = true;
                self.tally.canary_presence[at].as_version |= place != Place::Log;
                item.canary.get_or_insert(at);
            }
        }
        item.canary.is_some()
    }

    /// Returns the canaries and keys that only decompression reveals.
    fn compressed_hits(&mut self, node: &Node<'_>, path: &Path, bytes: &[u8]) -> BTreeSet<Hit> {
        // The same value appears on every replica and in many disk copies, and the search is slow.
        let hash = xxh3_128(bytes);
        if self.searched_values.contains(&hash) {
            return BTreeSet::new();
        }
        let mut scan = StreamScan::new(self.needles);
        let scanned = scan.value(bytes);
        snappy::expansions(bytes)
            .iter()
            .for_each(|block| scan.block(block));
        let mut hits = BTreeSet::from_iter(scan.hits().into_keys());
        if !hits.is_empty() {
            self.needles.each_in(bytes, |hit, _| _ = hits.remove(&hit));
        }
        if hits.is_empty() && scanned.is_ok() {
            self.searched_values.insert(hash);
        }
        self.note_failure(node, path, scanned);
        hits
    }

    fn has_cutover(&self) -> bool {
        self.known.storage_cutover != 0 || self.known.raft_cutover != 0
    }

    fn note_failure(&mut self, node: &Node<'_>, path: &Path, scanned: io::Result<()>) {
        if let Err(source) = scanned {
            let path = path.to_owned();
            self.tally.gap(node, DiskError::Io { path, source });
        }
    }
}
