//! Finds the watches in the revision log that a compaction overtook, or that outlived a leader.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader};

use keyquake_record::{REVISION_LOG, RevisionEntry, RevisionLine, WatchMessage};
use keyquake_results::RunDir;

use super::failovers::Failover;

#[derive(Default)]
pub(super) struct Watches {
    /// The revisions of the compactions that overtook an open watch.
    pub compactions: BTreeSet<u64>,
    /// The indexes of the failovers after which an established watch continued.
    pub survived: BTreeSet<usize>,
}

impl Watches {
    pub fn read(dir: &RunDir, failovers: &[Failover]) -> Self {
        let mut watches = Self::default();
        let Ok(file) = File::open(dir.path().join(REVISION_LOG)) else {
            return watches;
        };
        // Compactions are not logged, so the latest one is known only from the watches that it canceled.
        let mut compacted = 0;
        let mut first_event_ns = BTreeMap::new();
        // The highest revision delivered before each failover. A slow watcher can still read older events from its
        // buffer after its stream has broken, so those prove nothing.
        let mut delivered = vec![0; failovers.len()];
        let lines = BufReader::new(file).lines().map_while(Result::ok);
        for line in lines.filter_map(|line| RevisionLine::parse(&line).ok()) {
            let RevisionEntry::Watch { id, message } = line.entry else {
                continue;
            };
            match message {
                WatchMessage::Compacted(revision) => {
                    compacted = revision.max(compacted);
                    if first_event_ns.contains_key(&id) {
                        watches.compactions.insert(revision);
                    }
                }
                WatchMessage::Events(events) => {
                    let Some(revision) = events.last().map(|event| event.revision) else {
                        continue;
                    };
                    if revision < compacted {
                        watches.compactions.insert(compacted);
                    }
                    let established_ns = *first_event_ns.entry(id).or_insert(line.time_ns);
                    for (index, failover) in failovers.iter().enumerate() {
                        if line.time_ns < failover.deposed.start {
                            delivered[index] = revision.max(delivered[index]);
                        } else if established_ns < failover.start_ns()
                            && revision > delivered[index]
                        {
                            watches.survived.insert(index);
                        }
                    }
                }
                _ => {}
            }
        }
        watches
    }
}
