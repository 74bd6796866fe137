//! The layout of elastickv's data directory. It holds Pebble databases, the Raft log and snapshot pointers in etcd's
//! formats, and separate snapshot files.

use std::path::Path;

use keyquake_record::Place;

use super::etcd::{snap, wal};
use super::{DiskContents, Entry, Log, Stamps, entries, entry, pebble, read_file};

/// The file that records which Raft library wrote the data directory. The reference store also has this file.
const ENGINE: &str = "raft-engine";
/// The directory of the live database. Directories that have this name as a prefix are copies of it.
const STATE: &str = "fsm.db";
/// A subdirectory that the reference store's engine creates and Pebble does not.
const KEYSPACES: &str = "keyspaces";
/// The key prefixes of rows that each node writes by itself.
const UNLOGGED: &[&[u8]] = &[
    // The route catalog and its change records, which get a local timestamp on the first start.
    b"!dist|meta|",
    b"!dist|route|",
    b"!dist|delta|",
    // An index of the names of Redis keys, which a read can also extend.
    b"!txn|meta|redis-key-index/",
    // The contents of S3 objects, which nodes fetch from each other.
    b"!s3|chunkblob|",
];
/// The file name prefix of a snapshot that is being received.
const SPOOL: &str = "elastickv-etcd-snapshot-";

/// Returns whether `data_dir` belongs to elastickv.
///
/// The reference store uses the same top-level names, but is distinguished by the subdirectories in its log and the
/// keyspaces in its state.
pub(super) fn is_elastickv(data_dir: &Path) -> bool {
    let logs = entries(&data_dir.join("wal")).unwrap_or_default();
    if logs.iter().any(|path| path.is_dir()) || data_dir.join(STATE).join(KEYSPACES).is_dir() {
        return false;
    }
    let dir_contains = |dir: &Path, is: fn(&str) -> bool| {
        let paths = entries(dir).unwrap_or_default();
        let mut names = paths.iter().filter_map(|path| path.file_name()?.to_str());
        names.any(is)
    };
    data_dir.join(ENGINE).is_file()
        || dir_contains(&data_dir.join("wal"), |name| name.ends_with(".wal"))
        || dir_contains(&data_dir.join(STATE), |name| name.starts_with("MANIFEST-"))
}

/// The part of a data directory to read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Logs,
    Rest,
}

/// Reads only the Raft log of a node. Errors for unreadable files are collected in `gaps`.
pub(super) fn read_logs(data_dir: &Path) -> DiskContents {
    let mut found = DiskContents {
        stamps: Stamps::Clock,
        unlogged: UNLOGGED,
        ..DiskContents::default()
    };
    found.read_dir(data_dir, Part::Logs);
    found
}

/// Reads everything except the Raft log.
pub(super) fn read_rest(data_dir: &Path, mut found: DiskContents) -> DiskContents {
    found.read_dir(data_dir, Part::Rest);
    found.decode_keys();
    found
}

impl DiskContents {
    fn read_dir(&mut self, data_dir: &Path, part: Part) {
        let paths = match entries(data_dir) {
            Ok(paths) => paths,
            // `read_rest` lists the same directory, and reports this error.
            Err(_) if part == Part::Logs => return,
            Err(error) => return self.gaps.push(error),
        };
        for path in &paths {
            let name = path
                .file_name()
                .and_then(|name| name.to_str())
                .unwrap_or_default();
            match (name, part) {
                ("wal", Part::Logs) if path.is_dir() => self.segments(path),
                (_, Part::Logs) => {}
                // Besides the live database, this prefix matches the directories of checkpoints, restores and
                // unfinished tables.
                _ if name.starts_with(STATE) && path.is_dir() => {
                    pebble::read(path, name == STATE, self);
                }
                ("fsm-snap", _) if path.is_dir() => self.snapshots(path),
                ("snap", _) if path.is_dir() => self.pointers(path),
                _ if name.starts_with(SPOOL) && path.is_file() => self.partial_snapshot(path),
                _ => {}
            }
        }
    }

    /// Reads all WAL segments in order as one log, and marks overwritten entries.
    fn segments(&mut self, dir: &Path) {
        let paths = self.paths_in(dir);
        let mut segments = wal::Segments::default();
        let mut logs = Vec::new();
        let mut last = None;
        let ends_in = |extension: &'static str| {
            let paths = paths.iter();
            paths.filter(move |path| path.extension().is_some_and(|is| is == extension))
        };
        // A segment is renamed from `.tmp` only after its header is written.
        for path in ends_in("wal").chain(ends_in("tmp")) {
            let Some(file) = self.file(path) else {
                continue;
            };
            let segment = segments.parse(&file);
            for (at, what) in segment.damage {
                self.damage(Place::Log, path, at, what);
            }
            self.cut(path, segment.cut);
            let mut log = Log {
                path: path.clone(),
                entries: Vec::new(),
            };
            for (at, item) in segment.items {
                match item {
                    wal::Item::Snapshot { index } => {
                        // After a snapshot is received from another node, the log continues at the snapshot's index.
                        last = last.map(|last: u64| last.max(index));
                        self.log_starts_after = self.log_starts_after.max(index);
                    }
                    wal::Item::Entry { bytes, fits } => match entry::decode(&bytes) {
                        Ok(entry) => {
                            let jumps = last.is_some_and(|last| entry.index > last + 1);
                            if jumps && fits {
                                let what =
                                    format!("log entries before index {} are missing", entry.index);
                                self.damage(Place::Log, path, at, what);
                            }
                            last = Some(entry.index);
                            let offset = Some(at);
                            log.entries.push(Entry { offset, ..entry });
                        }
                        Err(what) if fits => self.form(path, format!("at byte {at}: {what}")),
                        // The record's checksum is wrong, which has already been reported as corruption.
                        Err(_) => {}
                    },
                }
            }
            logs.push(log);
        }
        mark_overwritten(&mut logs);
        self.logs.append(&mut logs);
    }

    /// Verifies each snapshot pointer against the file that it points to.
    fn pointers(&mut self, dir: &Path) {
        let paths = self.paths_in(dir);
        let is_pointer = |path: &&std::path::PathBuf| path.extension().is_some_and(|e| e == "snap");
        for path in paths.iter().filter(is_pointer) {
            let Some(file) = self.file(path) else {
                continue;
            };
            let pointer = match snap::parse(&file) {
                Ok(pointer) => pointer,
                // etcd writes a pointer in place, and records the snapshot in the log once the pointer is durable.
                Err(what) if snap::index(path) > Some(self.log_starts_after) => {
                    self.cut(path, Some((0, format!("unfinished snapshot: {what}"))));
                    continue;
                }
                Err(what) => {
                    self.damage(Place::Snapshots, path, 0, what);
                    continue;
                }
            };
            let name = format!("{:016x}-{:016x}", pointer.term, pointer.index);
            if path.file_stem().is_some_and(|stem| stem != name.as_str()) {
                let what =
                    format!("the snapshot pointer is misnamed: its term and index are {name}");
                self.damage(Place::Snapshots, path, 0, what);
            }
            match pointer.state {
                snap::State::Inline(bytes) if bytes.is_empty() => {}
                snap::State::Inline(_) => {
                    self.form(
                        path,
                        "snapshots with inline state are not supported".to_owned(),
                    );
                }
                snap::State::External { crc } => self.points_to(path, pointer.index, crc),
            }
        }
    }

    fn points_to(&mut self, pointer: &Path, index: u64, crc: u32) {
        let Some(data_dir) = pointer.parent().and_then(Path::parent) else {
            return;
        };
        let state = data_dir.join("fsm-snap").join(format!("{index:016x}.fsm"));
        // An old pointer may briefly outlive its snapshot file.
        let Ok(file) = read_file(&state) else { return };
        if file.last_chunk::<4>() != Some(&crc.to_be_bytes()) {
            let what = format!(
                "the pointer's checksum does not match the snapshot {}",
                state.display()
            );
            self.damage(Place::Snapshots, pointer, 0, what);
        }
    }
}

fn mark_overwritten(logs: &mut [Log]) {
    let mut first_later_index = u64::MAX;
    for entry in logs
        .iter_mut()
        .rev()
        .flat_map(|log| log.entries.iter_mut().rev())
    {
        entry.overwritten = entry.index >= first_later_index;
        first_later_index = first_later_index.min(entry.index);
    }
}

#[cfg(test)]
mod tests {
    use super::super::Data;
    use super::*;

    /// The key ID, writer and last epoch of each registry row, as in the fixture's sidecar.
    const REGISTERED: [(u32, u16, u16); 4] = [
        (790_942_205, 0xd4c0, 2),
        (887_240_941, 0xd4c0, 0),
        (2_179_647_424, 0xd4c0, 1),
        (3_555_221_489, 0xd4c0, 0),
    ];

    /// Decompresses the files of a real node from `tests/fixtures` into `target`.
    fn unpack(packed: &Path, target: &Path) {
        std::fs::create_dir_all(target).unwrap();
        for path in entries(packed).unwrap() {
            let to = target.join(path.file_stem().unwrap());
            if path.is_dir() {
                unpack(&path, &target.join(path.file_name().unwrap()))
            } else {
                let bytes = std::fs::read(&path).unwrap();
                std::fs::write(to, zstd::stream::decode_all(&bytes[..]).unwrap()).unwrap();
            }
        }
    }

    #[test]
    fn detects_real_node_and_reads_its_registry() {
        let dir = tempfile::tempdir().unwrap();
        let packed = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/elastickv/n1");
        unpack(&packed, dir.path());
        for file in ["", ENGINE, "wal/0000000000000000-0000000000000000.wal"] {
            // Any one marker file is enough for detection.
            _ = std::fs::remove_file(dir.path().join(file));
            assert!(is_elastickv(dir.path()), "without {file}");
        }
        unpack(&packed, dir.path());
        let found = super::super::read(dir.path());
        assert!(found.gaps.is_empty() && found.damage.is_empty() && found.cuts.is_empty());
        assert_eq!(found.stamps, Stamps::Clock);
        let writers = found.registry.iter().map(|row| {
            assert_eq!(row.full_node_id as u16, row.node_id);
            assert!(row.first_seen <= row.last_seen);
            (row.key_id, row.node_id, row.last_seen)
        });
        let writers = Vec::from_iter(writers);
        assert_eq!(writers, REGISTERED);
    }

    #[test]
    fn marks_overwritten_entries() {
        let log = |indexes: &[u64]| Log {
            path: "wal".into(),
            entries: Vec::from_iter(indexes.iter().map(|index| Entry {
                index: *index,
                term: 1,
                data: Data::Bare,
                offset: None,
                overwritten: false,
            })),
        };
        let mut logs = [log(&[1, 2, 3, 4]), log(&[3, 4, 5])];
        mark_overwritten(&mut logs);
        let marked = |log: &Log| Vec::from_iter(log.entries.iter().map(|entry| entry.overwritten));
        assert_eq!(marked(&logs[0]), [false, false, true, true]);
        assert_eq!(marked(&logs[1]), [false; 3]);
    }
}
