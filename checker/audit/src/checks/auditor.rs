//! Passes every disk snapshot to every invariant checker. Copies made during the run come first, oldest first,
//! followed by the final disks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::os::unix::fs::MetadataExt;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::thread;

use keyquake_record::Place;

use super::facts::Facts;
use super::versions::Versions;
use super::{AuditState, INVARIANTS, InvariantChecker, conclude};
use crate::disk::sparse::SparseFile;
use crate::disk::{self, Data, DiskContents};
use crate::evidence::{NodeCopy, OtherFiles, RunEvidence};
use crate::inspect::{DiskSnapshot, Needle, Node, Occurrence, Reader};
use crate::keyring::Keyring;
use crate::report::Audit;
use crate::subject::NodePaths;
use crate::violation::Violations;

/// The memory budget for caching Raft logs between the first pass, which reads only the logs, and the second, which
/// checks the disks. Logs that do not fit are read twice.
const KEPT_BYTES_MAX: usize = 256 << 20;
/// The number of copies that are read concurrently. Each is held in memory until it has been checked.
const READ_AHEAD: usize = 3;

/// The ID, directory and parsed contents of each Raft group.
type Groups = Vec<(u64, PathBuf, DiskContents)>;

/// The state of a disk copy after the first pass, which reads only its Raft log.
enum FirstPass {
    /// All files are identical to those of the node's previous copy.
    Unchanged,
    Kept(Groups),
    /// The log did not fit in the memory budget and must be read again.
    Dropped,
}

/// An audit in progress.
pub(super) struct Auditor<'a> {
    reader: Reader<'a>,
    /// The invariant checkers, in the order of [`INVARIANTS`].
    checkers: Vec<Box<dyn InvariantChecker>>,
    facts: Facts,
    versions: Versions,
    findings: Violations,
    /// The device and inode numbers of the copied files that have already been scanned.
    scanned: BTreeSet<(u64, u64)>,
}

impl<'a> Auditor<'a> {
    pub(super) fn new(reader: Reader<'a>) -> Auditor<'a> {
        let mut findings = Violations::default();
        let checkers = INVARIANTS
            .iter()
            .map(|invariant| (invariant.new_checker)(reader.known, &mut findings));
        Auditor {
            checkers: checkers.collect(),
            reader,
            facts: Facts::default(),
            versions: Versions::default(),
            findings,
            scanned: BTreeSet::new(),
        }
    }

    /// Inspects all copies and final disks, and returns the verdicts.
    pub(super) fn audit(mut self) -> Audit {
        let known = self.reader.known;
        // Read all logs before checking any row, because the entry that wrote a row may be in any node's log.
        let mut partial = Vec::new();
        for (position, paths) in known.subject.nodes.iter().enumerate() {
            let has_data = !self.reader.tally.missing.has_no_data(paths);
            let ring = known.final_node(position).ring;
            let is_damaged = known
                .evidence()
                .is_some_and(|evidence| evidence.damaged.contains(&paths.name));
            partial.push(has_data.then(|| {
                if is_damaged {
                    Groups::new()
                } else {
                    self.read_times(&paths.data_dir, ring)
                }
            }));
        }
        if let Some(evidence) = known.evidence() {
            self.copies(evidence);
            self.answers(evidence);
            self.listings(evidence);
            let lost = evidence.index.lost.iter().cloned();
            self.reader.tally.copies.gaps.extend(lost);
            self.reader
                .tally
                .end
                .gaps
                .extend_from_slice(&evidence.damaged_files);
        }
        for (position, partial) in partial.into_iter().enumerate() {
            if let Some(partial) = partial {
                let node = known.final_node(position);
                self.inspect_node(&node, read_rest(partial));
                for (place, path) in self.reader.final_files(&node) {
                    self.scan(&node, place, &path);
                }
            }
        }
        for files in known.evidence().iter().flat_map(|one| &one.other_files) {
            self.other_files(files);
        }
        self.reader.tally.settle_unplaced();
        let Auditor {
            reader,
            mut checkers,
            facts,
            versions,
            findings,
            ..
        } = self;
        let gathered = AuditState {
            known,
            clocks: reader.clocks,
            tally: reader.tally,
            nonces: reader.nonces.len(),
            facts,
            findings,
        };
        conclude(gathered, &mut checkers, &versions)
    }

    fn copies(&mut self, evidence: &RunEvidence) {
        let known = self.reader.known;
        let copies = evidence
            .copies()
            .map(|copy| (copy, NodePaths::of_copy(evidence, copy)));
        let copies = Vec::from_iter(copies);
        // Read the logs of all copies before checking any row, because the entry that wrote a row may survive in only
        // one copy.
        let mut partial = Vec::new();
        let mut before = BTreeMap::new();
        let mut kept_bytes = 0;
        for (_, paths) in &copies {
            let signature = signature(&paths.data_dir);
            if before.get(&paths.name) == Some(&signature) {
                partial.push(FirstPass::Unchanged);
                continue;
            }
            before.insert(&paths.name, signature);
            let found = self.read_times(&paths.data_dir, &known.ever);
            kept_bytes += bytes_of_logs(&found);
            partial.push(if kept_bytes <= KEPT_BYTES_MAX {
                FirstPass::Kept(found)
            } else {
                FirstPass::Dropped
            });
        }
        // Opening a storage engine takes longer than checking its rows, so read the next copies in the background.
        thread::scope(|scope| {
            let mut readers = copies.iter().zip(partial).map(|((_, paths), partial)| {
                scope.spawn(move || match partial {
                    FirstPass::Unchanged => Groups::new(),
                    FirstPass::Kept(found) => read_rest(found),
                    FirstPass::Dropped => read_rest(read_initial(&paths.data_dir)),
                })
            });
            let mut pending = VecDeque::from_iter(readers.by_ref().take(READ_AHEAD));
            for (copy, paths) in &copies {
                let reader = pending.pop_front().expect("each copy has a reader");
                let groups = reader.join().unwrap_or_else(|panic| resume_unwind(panic));
                pending.extend(readers.next());
                self.inspect_copy(evidence, copy, paths, groups);
            }
        });
    }

    fn inspect_copy(
        &mut self,
        evidence: &RunEvidence,
        copy: &NodeCopy,
        paths: &NodePaths,
        groups: Groups,
    ) {
        let node = self
            .reader
            .known
            .node_during_run(paths, copy.time_ns, copy.is_down());
        self.reader.tally.evidence.copies += 1;
        self.inspect_node(&node, groups);
        let deleted = evidence.deleted_files(copy);
        let keys = paths.sidecar.as_deref().and_then(Path::parent);
        let dirs = [
            (Some(&*paths.data_dir), None),
            (keys, Some(Place::Sidecar)),
            (deleted.as_deref(), Some(Place::Other)),
        ];
        for (dir, place) in dirs {
            let Some(dir) = dir.filter(|dir| dir.is_dir()) else {
                continue;
            };
            for (place, path) in self.reader.files_in(&node, dir, place) {
                if self.scanned.insert(identity(&path)) {
                    self.scan(&node, place, &path);
                }
            }
        }
    }

    fn other_files(&mut self, files: &OtherFiles) {
        let known = self.reader.known;
        let mut nodes = known.subject.nodes.iter();
        let position = nodes.position(|node| Some(&node.name) == files.node.as_ref());
        let node = known.final_node(position.unwrap_or(0));
        let paths = if files.path.is_dir() {
            self.reader.files_in(&node, &files.path, None)
        } else {
            vec![(Place::Other, files.path.clone())]
        };
        for (place, path) in paths {
            let mut occurrences = self.reader.scan(&node, place, &path);
            occurrences
                .retain(|one| !(files.may_hold_keys && matches!(one.needle, Needle::Key(_))));
            for one in &mut occurrences {
                one.location.node.clone_from(&files.node);
            }
            self.occur(&occurrences);
        }
    }

    fn listings(&mut self, evidence: &RunEvidence) {
        let keys = evidence.index.store_keys.as_ref();
        let all = keys
            .and_then(|keys| keys.listings.as_deref())
            .unwrap_or_default();
        for listings in all.chunk_by(|one, next| one.collection == next.collection) {
            if let Some(round) =
                self.reader
                    .tally
                    .listings
                    .read(evidence, listings, self.reader.nonces)
            {
                for checker in &mut self.checkers {
                    checker.listed(&round, &mut self.findings);
                }
            }
        }
    }

    /// Scans the admin responses that were collected during the run.
    fn answers(&mut self, evidence: &RunEvidence) {
        let known = self.reader.known;
        let responses = evidence
            .index
            .collections
            .iter()
            .flat_map(|one| &one.answers);
        for response in responses {
            let mut nodes = known.subject.nodes.iter();
            if let Some(paths) = nodes.find(|node| node.name == response.node) {
                let node = known.node_during_run(paths, response.time_ns, false);
                self.reader.tally.evidence.answers += 1;
                self.scan(&node, Place::Answer, &evidence.dir.join(&response.file));
            }
        }
    }

    /// Reads the Raft logs in a data directory and records the timestamps of their entries, so that rows can later be
    /// mapped to log indexes.
    fn read_times(&mut self, data_dir: &Path, ring: &Keyring) -> Groups {
        // The files of such a store are only scanned, even if their names resemble those of a known format.
        if self.reader.known.subject.encrypts_itself {
            return Groups::new();
        }
        let groups = read_initial(data_dir);
        for (group, _, found) in &groups {
            self.reader.clock(*group).read(&found.logs, ring);
        }
        groups
    }

    /// Passes a node's files to every checker, one Raft group at a time.
    fn inspect_node(&mut self, node: &Node<'_>, groups: Groups) {
        for (group, _, found) in groups {
            let node = Node {
                group,
                ..node.clone()
            };
            self.inspect_group(&node, found);
        }
    }

    fn inspect_group(&mut self, node: &Node<'_>, found: DiskContents) {
        let snapshots = found
            .snapshots
            .iter()
            .map(|snapshot| (Place::Snapshots, &snapshot.table));
        for (place, table) in found.tables_with_places().chain(snapshots) {
            let occurrences = self.reader.scan_inflated(node, place, table);
            self.occur(&occurrences);
        }
        let disk: DiskSnapshot<'_> = self.reader.snapshot(node, &found);
        self.facts.see(&disk);
        self.versions.see(&disk);
        for checker in &mut self.checkers {
            checker.see(&disk, &mut self.findings);
        }
        drop(disk);
        let leaks = std::mem::take(&mut self.reader.compressed_leaks);
        self.occur(&leaks);
    }

    fn scan(&mut self, node: &Node<'_>, place: Place, path: &Path) {
        let occurrences = self.reader.scan(node, place, path);
        self.occur(&occurrences);
    }

    fn occur(&mut self, occurrences: &[Occurrence<'_>]) {
        for occurrence in occurrences {
            for checker in &mut self.checkers {
                checker.occurs(occurrence, &mut self.findings);
            }
        }
    }
}

fn read_initial(data_dir: &Path) -> Groups {
    let read_group = |(group, dir): (u64, PathBuf)| {
        let found = disk::read_initial(&dir);
        (group, dir, found)
    };
    disk::groups(data_dir).into_iter().map(read_group).collect()
}

/// Reads the files that [`read_initial`] has skipped.
fn read_rest(groups: Groups) -> Groups {
    let read_group = |(group, dir, partial): (u64, PathBuf, DiskContents)| {
        let found = disk::read_on(&dir, partial);
        (group, dir, found)
    };
    groups.into_iter().map(read_group).collect()
}

fn bytes_of_logs(groups: &Groups) -> usize {
    let logs = groups.iter().flat_map(|(_, _, found)| &found.logs);
    let entries = logs.flat_map(|log| &log.entries);
    let bytes = entries.map(|entry| match &entry.data {
        Data::Payload(payload) | Data::UnknownHeader(payload) => payload.len(),
        Data::Bare => 0,
    });
    bytes.sum()
}

/// Returns a fingerprint of a directory. Inode numbers suffice, because unchanged files are hard links to the same
/// copy.
fn signature(dir: &Path) -> Vec<(PathBuf, (u64, u64))> {
    let files = disk::files(dir).unwrap_or_default();
    let named = files.into_iter().map(|path| {
        let name = path.strip_prefix(dir).unwrap_or(&path).to_owned();
        let identity = identity(&path);
        (name, identity)
    });
    named.collect()
}

fn identity(path: &Path) -> (u64, u64) {
    // An unreadable file keeps its own identity, so that its scan reports the error.
    SparseFile::open(path)
        .map(|file| file.original_inode())
        .or_else(|_| path.metadata().map(|about| (about.dev(), about.ino())))
        .unwrap_or_default()
}
