//! Scans every byte of a node's files for canaries and unwrapped keys.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use keyquake_record::{Location, Place};

use super::{Needle, Node, Occurrence, Reader, log_statement};
use crate::canaries::ClearAllowed;
use crate::disk::{self, DiskError, Table};
use crate::scan::Hit;

/// The maximum number of occurrences that are recorded per key and file.
const SECRETS_MAX: u32 = 10_000;

impl<'a> Reader<'a> {
    /// Returns a node's files at the end of the run: its data directory, its sidecar's directory and its process
    /// logs.
    pub(crate) fn final_files(&mut self, node: &Node<'_>) -> Vec<(Place, PathBuf)> {
        let data = self.files_in(node, &node.paths.data_dir, None);
        let sidecar_files = self
            .sidecar_dir_files(node)
            .into_iter()
            .map(|path| (Place::Sidecar, path));
        let logs = node
            .paths
            .logs
            .iter()
            .map(|path| (Place::ProcessLog, path.clone()));
        data.into_iter().chain(sidecar_files).chain(logs).collect()
    }

    /// Returns all files under a directory, each with its [`Place`]. If `place` is `None`, it is derived from the
    /// path.
    pub(crate) fn files_in(
        &mut self,
        node: &Node<'_>,
        dir: &Path,
        place: Option<Place>,
    ) -> Vec<(Place, PathBuf)> {
        let files = disk::files(dir).unwrap_or_else(|error| {
            self.tally.gap(node, error);
            Vec::new()
        });
        let paths = files.into_iter();
        paths
            .map(|path| (place.unwrap_or_else(|| classify_path(dir, &path)), path))
            .collect()
    }

    /// Returns the files in the sidecar's directory, such as the sidecar, temporary files and probes. Skips the KEK,
    /// data directories and process logs.
    fn sidecar_dir_files(&mut self, node: &Node<'_>) -> Vec<PathBuf> {
        let sidecar = node.paths.sidecar.as_deref();
        let dir = sidecar.and_then(Path::parent).filter(|dir| dir.is_dir());
        let mut paths = dir
            .map_or(Ok(Vec::new()), disk::entries)
            .unwrap_or_else(|error| {
                self.tally.gap(node, error);
                Vec::new()
            });
        let subject = self.known.subject;
        let is_known = |path: &Path| {
            let is = |other: &Path| same(path, other);
            subject.kek.as_deref().is_some_and(is)
                || subject.nodes.iter().any(|node| {
                    path.starts_with(&node.data_dir) || node.logs.iter().any(|log| is(log))
                })
        };
        paths.retain(|path| path.is_file() && !path.is_symlink() && !is_known(path));
        paths
    }

    pub(crate) fn scan(
        &mut self,
        node: &Node<'_>,
        place: Place,
        path: &Path,
    ) -> Vec<Occurrence<'a>> {
        let mut hits = Vec::new();
        let mut secrets = BTreeMap::<usize, u32>::new();
        let scanned = self.needles.each_in_file(path, |hit, offset| {
            // Limit the number of matches for encryption keys, because an all-zero key matches throughout a zero-filled
            // file.
            if let Hit::Secret(secret) = hit {
                let count = secrets.entry(secret).or_default();
                if *count == SECRETS_MAX {
                    return;
                }
                *count += 1;
            }
            hits.push((hit, offset));
        });
        let mut compressed = Vec::new();
        match scanned {
            Ok(bytes) => {
                compressed = self.scan_compressed_file((node, place, path), &hits);
                self.tally.scanned.files += 1;
                self.tally.scanned.bytes += bytes;
                if node.is_final() && path.starts_with(&node.paths.data_dir) {
                    self.tally.data_bytes += bytes;
                }
            }
            Err(source) => {
                let path = path.to_owned();
                self.tally.gap(node, DiskError::Io { path, source });
            }
        }
        let mut found = self.occurrences(hits, "in this file", (node, place, path));
        if place == Place::ProcessLog && !found.is_empty() {
            found.sort_by_key(|one| one.location.offset);
            let leaks = found
                .iter_mut()
                .map(|one| (one.location.offset.unwrap_or(0), &mut one.statement));
            if let Err(source) = log_statement::identify(path, leaks) {
                let path = path.to_owned();
                self.tally.gap(node, DiskError::Io { path, source });
            }
        }
        found.extend(compressed);
        found
    }

    /// Scans a table's decompressed blocks, which a scan of the raw file would miss.
    pub(crate) fn scan_inflated(
        &mut self,
        node: &Node<'_>,
        place: Place,
        table: &Table,
    ) -> Vec<Occurrence<'a>> {
        let mut hits = Vec::new();
        for block in &table.inflated {
            self.needles
                .each_in(&block.bytes, |hit, _| hits.push((hit, block.offset)));
        }
        self.occurrences(hits, "in a compressed block", (node, place, &table.path))
    }

    pub(super) fn occurrences(
        &mut self,
        hits: Vec<(Hit, u64)>,
        whereabouts: &'static str,
        (node, place, path): (&Node<'_>, Place, &Path),
    ) -> Vec<Occurrence<'a>> {
        let mut all = Vec::new();
        for (hit, offset) in hits {
            let location = || Location::new(node.name, place, path).offset(Some(offset));
            let (needle, location) = match hit {
                Hit::Secret(at) => (Needle::Key(self.needles.secret(at)), location()),
                Hit::Canary(at, spelling) => {
                    let Some(planted) = self.known.planted().get(at) else {
                        continue;
                    };
                    let is_allowed = match place {
                        // The store's responses to requests may contain client values in plaintext.
                        Place::Answer => continue,
                        Place::Log => planted.clear_allowed <= ClearAllowed::InLog,
                        _ => planted.clear_allowed == ClearAllowed::Anywhere,
                    };
                    // A value in a process log does not show that the value reached the data files.
                    if place != Place::ProcessLog {
                        let seen = &mut self.tally.canary_presence[at];
                        seen.in_bytes = true;
                        seen.by_wrong |= !is_allowed;
                    }
                    if is_allowed {
                        continue;
                    }
                    (Needle::Value(planted, spelling), planted.mark(location()))
                }
            };
            all.push(Occurrence {
                needle,
                place,
                location,
                whereabouts,
                statement: None,
            });
        }
        all
    }
}

fn same(one: &Path, other: &Path) -> bool {
    one == other
        || match (one.canonicalize(), other.canonicalize()) {
            (Ok(one), Ok(other)) => one == other,
            _ => false,
        }
}

/// Classifies a file by its path within a data directory.
fn classify_path(data_dir: &Path, path: &Path) -> Place {
    let below = path.strip_prefix(data_dir).unwrap_or(path);
    let mut parts = below.components();
    let of_group =
        |part: &Component<'_>| part.as_os_str().to_string_lossy().starts_with(disk::GROUP);
    let first = parts
        .find(|part| !of_group(part))
        .map(|part| part.as_os_str().to_string_lossy());
    match first.as_deref().unwrap_or_default() {
        "wal" => Place::Log,
        "fsm-snap" => Place::Snapshots,
        name if name.starts_with("elastickv-etcd-snapshot-") => Place::Snapshots,
        name if name.starts_with("fsm.db") => match path.extension() {
            Some(extension) if extension == "log" => Place::TableLogs,
            _ => Place::Tables,
        },
        _ => Place::Other,
    }
}
