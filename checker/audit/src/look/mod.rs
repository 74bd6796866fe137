//! A look at a node: everything that its files hold at one moment, with each envelope opened.
//!
//! [`Known`] is what sidecars and KEK say of a cluster before any disk is read. With it the [`Reader`]
//! makes a [`Look`] of each copy of a node's files, and [`Occurrence`]s of the canaries and bare keys in
//! their bytes. What it counts on the way is in [`Tally`]. Whether an invariant holds is decided in `judge`.

mod clock;
mod deleted;
mod diagnose;
mod entries;
mod envelopes;
mod files;
mod known;
mod missing;
mod reader;
mod rows;
mod sidecar_states;
pub(crate) mod state;
mod tally;

use std::collections::BTreeSet;
use std::path::Path;

use keyquake_formats::node_id::{full_node_id, node_id};
use keyquake_judge::{Location, Place};
use zeroize::Zeroizing;

use crate::disk::{DEFAULT_GROUP, Data, DiskContents, Entry, Row};
use crate::envelope::Nonce;
use crate::keyring::Keyring;
use crate::nonces::SetReuse;
use crate::subject::NodePaths;

pub(crate) use clock::{Clock, UNCOMMITTED};
pub(crate) use diagnose::Diagnosis;
pub(crate) use files::{Needle, Occurrence};
pub(crate) use known::{FinalSidecar, Known, sidecar_location};
pub(crate) use missing::{Missing, Need};
pub(crate) use reader::Reader;
pub(crate) use rows::{CLEAR, ENVELOPED, MALFORMED, STAMP_BYTES, STATE, shown, shown_user};
pub(crate) use sidecar_states::{SYNCED_AFTER_NS, SidecarState};
pub(crate) use state::{Newest, State};
pub(crate) use tally::Tally;

/// A node at one moment, with the keys to open its files.
#[derive(Clone)]
pub(crate) struct Node<'a> {
    pub(crate) name: &'a str,
    pub(crate) paths: &'a NodePaths,
    /// The Raft group of the files that are looked at.
    pub(crate) group: u64,
    pub(crate) ring: &'a Keyring,
    /// The keys of the other nodes, to say which of them has a key that is missing here.
    pub(crate) others: Vec<(&'a str, &'a Keyring)>,
    /// Keys that its sidecar had earlier, and no longer has.
    pub(crate) dropped: BTreeSet<u32>,
    /// Whether its sidecar is missing, so that its keys are those of other nodes.
    pub(crate) without_sidecar: bool,
    /// Whether no sidecar of the node is known, at any time.
    pub(crate) never_had_sidecar: bool,
    /// When the files were copied; [`AT_THE_END`] for the final disks.
    pub(crate) time_ns: u64,
    /// Whether the process that wrote the files had ended by then.
    pub(crate) is_down: bool,
}

/// The time of the last look at each node.
pub(crate) const AT_THE_END: u64 = u64::MAX;

impl Node<'_> {
    /// Whether these are the final disks, rather than a copy from the run.
    pub(crate) fn is_final(&self) -> bool {
        self.time_ns == AT_THE_END
    }

    /// Whether the indexes in these files are of the log that has the keys, registrations and cutovers.
    pub(crate) fn is_default_group(&self) -> bool {
        self.group == DEFAULT_GROUP
    }

    /// The node's id in nonces.
    pub(crate) fn id(&self) -> u16 {
        node_id(full_node_id(self.name))
    }
}

/// One node at one moment, and what its files hold.
pub(crate) struct Look<'a> {
    pub(crate) known: &'a Known<'a>,
    pub(crate) node: &'a Node<'a>,
    pub(crate) found: &'a DiskContents,
    /// The state on a final disk, or why there is none to compare.
    pub(crate) final_state: Option<Result<State<'a>, &'static str>>,
    /// Rows and entries: those of tables, of logs, of snapshots, and deleted ones.
    pub(crate) items: Vec<Item<'a>>,
}

/// A row of the state, or an entry of the log.
pub(crate) struct Item<'a> {
    pub(crate) place: Place,
    pub(crate) path: &'a Path,
    pub(crate) offset: Option<u64>,
    /// The log index of the entry, or of the entry that wrote the row.
    pub(crate) index: Option<u64>,
    pub(crate) source: Source<'a>,
    /// The key that its envelope names.
    pub(crate) key_id: Option<u32>,
    /// The client's value in it, by its position among those that were planted.
    pub(crate) canary: Option<usize>,
    pub(crate) content: Content,
    /// Why it can't be read, or was changed.
    pub(crate) flaw: Option<Diagnosis>,
}

#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    Row(&'a Row),
    Entry(&'a Entry),
    /// A row or entry that was deleted or replaced, and that a journal still holds.
    Deleted,
}

pub(crate) enum Content {
    /// No value of a client, or none that can be read.
    Nothing,
    /// A value or proposal in the clear.
    Clear {
        /// Whether it was written after the cutover of its place.
        is_late: bool,
    },
    Opened(Opened),
    /// An envelope that does not open with the keys of the node.
    Shut {
        is_key_unknown: bool,
    },
}

pub(crate) struct Opened {
    pub(crate) nonce: Nonce,
    /// The content; empty unless it is an entry of the log.
    pub(crate) plain: Zeroizing<Vec<u8>>,
    /// Another envelope under the same key and nonce.
    pub(crate) reuse: Option<Box<SetReuse>>,
}

impl<'a> Item<'a> {
    fn new(place: Place, path: &'a Path, source: Source<'a>) -> Item<'a> {
        Item {
            place,
            path,
            offset: None,
            index: None,
            source,
            key_id: None,
            canary: None,
            content: Content::Nothing,
            flaw: None,
        }
    }

    /// The envelope that opened, if it is part of state or log.
    pub(crate) fn sealed(&self) -> Option<(u32, &Opened)> {
        match &self.content {
            Content::Opened(opened) if self.place != Place::Deleted => Some((self.key_id?, opened)),
            _ => None,
        }
    }

    /// A log entry's payload in the clear; empty for a change of members, `None` if it does not open.
    pub(crate) fn payload(&self) -> Option<&[u8]> {
        match (&self.content, self.source) {
            (Content::Opened(opened), _) => Some(&opened.plain),
            (_, Source::Entry(entry)) => match &entry.data {
                Data::Bare => Some(&[]),
                Data::Payload(payload) => {
                    matches!(self.content, Content::Clear { .. }).then_some(payload)
                }
            },
            _ => None,
        }
    }
}

impl<'a> Look<'a> {
    /// The entries of the Raft log.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&Item<'a>, &'a Entry)> {
        self.items.iter().filter_map(|item| match item.source {
            Source::Entry(entry) => Some((item, entry)),
            _ => None,
        })
    }

    /// Where an item is, with the client's write that it comes from.
    pub(crate) fn location(&self, item: &Item<'_>) -> Location {
        let planted = self.known.planted();
        let write = item.canary.and_then(|at| planted.get(at));
        let location = item.location(self.node);
        match write {
            Some(write) => write.mark(location),
            None => location,
        }
    }

    pub(crate) fn file(&self, place: Place, path: &Path) -> Location {
        Location::new(self.node.name, place, path)
    }

    /// The last log index that a row of the state comes from; 0 if there is none.
    pub(crate) fn rows_end(&self) -> u64 {
        let rows = self
            .items
            .iter()
            .filter(|item| matches!(item.source, Source::Row(_)) && item.place != Place::Snapshots);
        rows.filter_map(|item| item.index).max().unwrap_or_default()
    }

    /// The index of the log's last entry, and the highest term in it; 0 if there is none.
    pub(crate) fn log_end(&self) -> (u64, u64) {
        let entries = || self.entries().map(|(_, entry)| entry);
        let index = entries().map(|entry| entry.index).max();
        let term = entries().map(|entry| entry.term).max();
        (index.unwrap_or_default(), term.unwrap_or_default())
    }
}

impl Item<'_> {
    fn location(&self, node: &Node<'_>) -> Location {
        Location {
            offset: self.offset,
            log_index: self.index,
            key_id: self.key_id,
            ..Location::new(node.name, self.place, self.path)
        }
    }
}
