//! Finds the times in which a resident watcher received nothing, although its node had a change for it.
//!
//! The recorder tracks them so that a run does not end during one, and the checker so that it can report them.

use std::ops::Range;

use crate::revisions::{RevisionEntry, RevisionLine, RevisionResponse, WatchMessage};

/// A time in which a watcher made no progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchStall {
    pub node: u16,
    /// A revision that the watcher had yet to receive.
    pub revision: u64,
    /// When the watcher last made progress.
    pub advanced_ns: u64,
    /// The time in which the node was known to have that revision, and the watched keys were still being written.
    pub time: Range<u64>,
}

/// Follows the resident watchers through a revision log.
#[derive(Default)]
pub struct WatchLag(Vec<Resident>);

#[derive(Default)]
struct Resident {
    node: u16,
    prefix: String,
    /// The ID of the current watch.
    id: u64,
    /// The first revision that the watcher has not passed.
    next: u64,
    advanced_ns: u64,
    /// The highest acknowledged revision of a watched key, and the time of the last such write.
    written: (u64, u64),
    /// An acknowledged revision that the watcher has not passed.
    owed: Option<u64>,
    /// From the first to the last response in which the node reported at least that revision.
    known: Option<Range<u64>>,
}

impl WatchLag {
    /// Processes the next line. Returns the stall that it ends.
    pub fn line(&mut self, line: &RevisionLine) -> Option<WatchStall> {
        let (id, message) = match &line.entry {
            RevisionEntry::Attempt(_) => return None,
            RevisionEntry::Response(response) => {
                self.0
                    .iter_mut()
                    .for_each(|one| one.response(line, response));
                return None;
            }
            RevisionEntry::Watch { id, message } => (*id, message),
        };
        let next = match message {
            WatchMessage::Opened {
                prefix,
                start,
                resident,
            } => {
                if *resident {
                    self.open(id, line.node, prefix);
                }
                *start
            }
            WatchMessage::Events(events) => events.last()?.revision.saturating_add(1),
            WatchMessage::Progress(revision) => revision.saturating_add(1),
            WatchMessage::Compacted(revision) => *revision,
        };
        let watcher = self
            .0
            .iter_mut()
            .find(|one| one.id == id && one.next < next)?;
        let ended = watcher.stall();
        (watcher.next, watcher.advanced_ns) = (next, line.time_ns);
        (watcher.owed, watcher.known) = (None, None);
        ended
    }

    fn open(&mut self, id: u64, node: u16, prefix: &str) {
        match self
            .0
            .iter_mut()
            .find(|one| one.node == node && one.prefix == prefix)
        {
            Some(watcher) => watcher.id = id,
            None => self.0.push(Resident {
                node,
                prefix: prefix.to_owned(),
                id,
                ..Resident::default()
            }),
        }
    }

    /// Returns the stalls that have not ended.
    pub fn stalls(&self) -> impl Iterator<Item = WatchStall> {
        self.0.iter().filter_map(Resident::stall)
    }
}

impl Resident {
    fn response(&mut self, line: &RevisionLine, response: &RevisionResponse) {
        let Some(revision) = response.revision else {
            return;
        };
        if response
            .written
            .iter()
            .any(|change| change.key.starts_with(&self.prefix))
        {
            self.written = (revision.max(self.written.0), line.time_ns);
        }
        if self.written.0 >= self.next {
            let owed = *self.owed.get_or_insert(self.written.0);
            if line.node == self.node && revision >= owed {
                self.known.get_or_insert(line.time_ns..line.time_ns).end = line.time_ns;
            }
        }
    }

    fn stall(&self) -> Option<WatchStall> {
        let known = self.known.as_ref()?;
        Some(WatchStall {
            node: self.node,
            revision: self.owed?,
            advanced_ns: self.advanced_ns,
            // A watcher is closed together with the client that writes its keys.
            time: known.start..known.end.min(self.written.1).max(known.start),
        })
    }
}
