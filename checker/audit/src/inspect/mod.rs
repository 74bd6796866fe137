//! Builds disk snapshots. A disk snapshot is the decrypted contents of one node's files at one time.
//!
//! [`Known`] holds the keys and cutovers from the sidecars and the KEK. The [`Reader`] uses it to build a
//! [`DiskSnapshot`] from each copy of a node's files, and to find [`Occurrence`]s of canaries and unwrapped keys in the
//! raw bytes. [`Tally`] accumulates the statistics. The invariants themselves are checked in `checks`.

mod clock;
mod compressed;
mod deleted;
mod diagnose;
mod entries;
mod envelopes;
mod files;
mod known;
mod listings;
mod log_statement;
mod missing;
mod occurrence;
mod reader;
mod rows;
mod sidecar_states;
pub(crate) mod state;
mod tally;
mod unknown_formats;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use keyquake_formats::node_id::{full_node_id, node_id};
use keyquake_record::{Location, Place};

use crate::disk::{DEFAULT_GROUP, Data, DiskContents, Entry, Row};
use crate::envelope::Nonce;
use crate::keyring::Keyring;
use crate::nonces::SetReuse;
use crate::subject::NodePaths;

pub(crate) use clock::{Clock, UNCOMMITTED};
pub(crate) use diagnose::Diagnosis;
pub(crate) use known::{FinalSidecar, Known, sidecar_location};
pub(crate) use listings::{ListedDisk, ListedRound};
pub(crate) use missing::{Missing, Need};
pub(crate) use occurrence::{Needle, Occurrence};
pub(crate) use reader::Reader;
pub(crate) use rows::{CLEAR, ENVELOPED, MALFORMED, STATE, shown, shown_user};
pub(crate) use sidecar_states::{SYNCED_AFTER_NS, SidecarState};
pub(crate) use state::{Newest, State};
pub(crate) use tally::Tally;

/// A node at one point in time, with the keys that decrypt its files.
#[derive(Clone)]
pub(crate) struct Node<'a> {
    pub(crate) name: &'a str,
    pub(crate) paths: &'a NodePaths,
    /// The Raft group whose files are being inspected.
    pub(crate) group: u64,
    pub(crate) ring: &'a Keyring,
    /// The keyrings of the other nodes, used to report which of them has a key that is missing here.
    pub(crate) others: Vec<(&'a str, &'a Keyring)>,
    /// The keys that were removed from the node's sidecar.
    pub(crate) dropped: BTreeSet<u32>,
    /// Whether the node's sidecar is missing, so that `ring` holds the keys of other nodes.
    pub(crate) without_sidecar: bool,
    /// Whether there is no evidence that the node ever had a sidecar.
    pub(crate) never_had_sidecar: bool,
    /// When the files were copied, or [`AT_THE_END`] for the final disks.
    pub(crate) time_ns: u64,
    /// Whether the process that wrote the files had exited when they were copied.
    pub(crate) is_down: bool,
}

/// The sentinel timestamp for the end of the run.
pub(crate) const AT_THE_END: u64 = u64::MAX;

impl Node<'_> {
    /// Returns whether these are the final disks rather than a copy made during the run.
    pub(crate) fn is_final(&self) -> bool {
        self.time_ns == AT_THE_END
    }

    /// Returns whether these files belong to the Raft group whose log holds the keys, registrations and cutovers.
    pub(crate) fn is_default_group(&self) -> bool {
        self.group == DEFAULT_GROUP
    }

    /// Returns the node ID that appears in this node's nonces.
    pub(crate) fn id(&self) -> u16 {
        node_id(full_node_id(self.name))
    }
}

/// The decrypted contents of one node's files at one point in time.
pub(crate) struct DiskSnapshot<'a> {
    pub(crate) known: &'a Known<'a>,
    pub(crate) node: &'a Node<'a>,
    pub(crate) found: &'a DiskContents,
    /// For a final disk, its state or the reason why it has no comparable state.
    pub(crate) final_state: Option<Result<State<'a>, &'static str>>,
    /// The rows and entries from tables, logs and snapshots, including deleted ones.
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
    /// The key ID in the item's envelope.
    pub(crate) key_id: Option<u32>,
    /// The nonce in the item's envelope, whether or not it can be decrypted.
    pub(crate) nonce: Option<Nonce>,
    /// If the item contains a client value, the index of that value among the values that the run wrote.
    pub(crate) canary: Option<usize>,
    pub(crate) content: Content,
    /// Why the item is unreadable or corrupt, if it is.
    pub(crate) flaw: Option<Diagnosis>,
}

#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    Row(&'a Row),
    Entry(&'a Entry),
    /// A deleted or overwritten row or entry that remains in a journal.
    Deleted {
        of_log: bool,
    },
}

pub(crate) enum Content {
    /// The item has no client value, or none that is readable.
    Nothing,
    /// A plaintext value or proposal.
    Clear {
        /// Whether the item was written after the encryption that covers it was enabled: storage encryption for a row,
        /// or Raft log encryption for an entry.
        is_late: bool,
    },
    Opened(Opened),
    /// Data in a format that the audit does not know.
    Unknown,
    /// An envelope that the node's keys fail to decrypt.
    Undecryptable {
        is_key_unknown: bool,
    },
}

pub(crate) struct Opened {
    pub(crate) nonce: Nonce,
    /// The plaintext of a log entry. Empty for rows.
    pub(crate) plain: Vec<u8>,
    /// A hash of the plaintext.
    pub(crate) digest: u64,
    /// Another envelope that uses the same key and nonce, if any.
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
            nonce: None,
            canary: None,
            content: Content::Nothing,
            flaw: None,
        }
    }

    /// Returns the key ID and the decrypted envelope, unless the item is deleted or was not decrypted.
    pub(crate) fn sealed(&self) -> Option<(u32, &Opened)> {
        match &self.content {
            Content::Opened(opened) if self.place != Place::Deleted => Some((self.key_id?, opened)),
            _ => None,
        }
    }

    /// Returns the plaintext payload of a log entry, or `None` if decryption failed. A membership change has an empty
    /// payload.
    pub(crate) fn payload(&self) -> Option<&[u8]> {
        match (&self.content, self.source) {
            (Content::Opened(opened), _) => Some(&opened.plain),
            (_, Source::Entry(entry)) => match &entry.data {
                Data::Bare => Some(&[]),
                Data::UnknownHeader(_) => None,
                Data::Payload(payload) => {
                    matches!(self.content, Content::Clear { .. }).then_some(payload)
                }
            },
            _ => None,
        }
    }
}

impl<'a> DiskSnapshot<'a> {
    /// Returns the envelopes that are not deleted and whose writer is known, each with its key ID and nonce.
    ///
    /// The header of an undecryptable envelope is not authenticated, so it may be corrupt. It is trusted only if
    /// another such envelope has a different nonce with the same key, node and epoch.
    pub(crate) fn envelopes(&self) -> impl Iterator<Item = (&Item<'a>, u32, Nonce)> {
        let all = self
            .items
            .iter()
            .filter(|item| item.place != Place::Deleted)
            .filter_map(|item| Some((item, item.key_id?, item.nonce?)));
        let writer = |key_id: u32, nonce: Nonce| (key_id, nonce.node_id(), nonce.epoch());
        let (mut first_nonces, mut confirmed) = (BTreeMap::new(), BTreeSet::new());
        for (item, key_id, nonce) in all.clone() {
            if matches!(item.content, Content::Undecryptable { .. })
                && *first_nonces.entry(writer(key_id, nonce)).or_insert(nonce) != nonce
            {
                confirmed.insert(writer(key_id, nonce));
            }
        }
        all.filter(move |&(item, key_id, nonce)| {
            item.sealed().is_some() || confirmed.contains(&writer(key_id, nonce))
        })
    }

    /// Returns the entries of the Raft log.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&Item<'a>, &'a Entry)> {
        self.items.iter().filter_map(|item| match item.source {
            Source::Entry(entry) => Some((item, entry)),
            _ => None,
        })
    }

    /// Returns the index of an item's canary, if clients write that value only once.
    pub(crate) fn unique_write(&self, item: &Item<'_>) -> Option<usize> {
        item.canary
            .filter(|at| self.known.planted()[*at].is_written_once())
    }

    /// Returns an item's location, annotated with the client write that produced it.
    pub(crate) fn location(&self, item: &Item<'_>) -> Location {
        let planted = self.known.planted();
        let write = item.canary.and_then(|at| planted.get(at));
        let location = item.location(self.node);
        match write {
            Some(write) => write.mark(location),
            None => location,
        }
    }

    /// Returns whether an item is a row of the state that the node serves.
    pub(crate) fn is_in_state(&self, item: &Item<'_>) -> bool {
        let mut tables = self.found.tables.iter().chain(&self.found.table_logs);
        matches!(item.source, Source::Row(_))
            && tables.any(|table| table.live && table.path == item.path)
    }

    pub(crate) fn file(&self, place: Place, path: &Path) -> Location {
        Location::new(self.node.name, place, path)
    }

    /// Returns the highest log index at which a row of the state was written, or 0 if there is none.
    pub(crate) fn rows_end(&self) -> u64 {
        let rows = self
            .items
            .iter()
            .filter(|item| matches!(item.source, Source::Row(_)) && item.place != Place::Snapshots);
        rows.filter_map(|item| item.index).max().unwrap_or_default()
    }

    /// Returns the last index and the highest term in the log, or zeros if it is empty.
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
