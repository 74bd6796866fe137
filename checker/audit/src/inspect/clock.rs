//! Maps the timestamps of elastickv rows to log indexes.
//!
//! elastickv stamps each row with the cluster time of its write instead of a log index. Log entries carry the same
//! timestamps, either in plaintext or inside their envelopes, so a row's timestamp identifies the entry that wrote it.

use std::collections::BTreeSet;

use keyquake_formats::Purpose;
use prost::Message;
use rustc_hash::FxHashMap;

use crate::disk::{Data, LEGACY_TAGS, Log, unknown_opcode};
use crate::envelope::Envelope;
use crate::keyring::Keyring;

const ONE_REQUEST: u8 = 0x00;
const BATCH: u8 = 0x01;
/// The phase values for a one-phase transaction and for the commit of a two-phase transaction. In both cases the rows
/// carry the commit time, while the request carries the time of the transaction's first read.
const ONE_PHASE: i32 = 0;
const COMMIT: i32 = 2;
/// The key prefix of a mutation that writes nothing and only carries a transaction's timestamps.
pub(super) const TRANSACTION: &[u8] = b"!txn|meta|";
const METADATA_VERSION_MAX: u8 = 5;

/// The key prefix of uncommitted transaction rows. The committed rows have a different timestamp.
pub(crate) const UNCOMMITTED: &[u8] = b"!txn|";

/// `RaftCommand` of elastickv's `internal.proto`.
#[derive(Clone, PartialEq, Message)]
struct Command {
    #[prost(message, repeated, tag = "1")]
    requests: Vec<Request>,
}

/// The part of `Request` that the audit needs.
#[derive(Clone, PartialEq, Message)]
struct Request {
    #[prost(bool, tag = "1")]
    is_transaction: bool,
    #[prost(int32, tag = "2")]
    phase: i32,
    #[prost(uint64, tag = "3")]
    time: u64,
    #[prost(message, repeated, tag = "4")]
    mutations: Vec<Mutation>,
}

#[derive(Clone, PartialEq, Message)]
struct Mutation {
    #[prost(bytes = "vec", tag = "2")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    value: Vec<u8>,
}

/// When a row was written, according to the logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WrittenAt {
    Index(u64),
    /// The entry is no longer in any log, but it was at or before the storage cutover.
    BeforeCutover,
    /// The entry is no longer in any log, but it was after the storage cutover.
    AfterCutover,
    Unknown,
}

/// The timestamps of the log entries just before and just after a cutover, which is the entry that enables encryption.
#[derive(Clone, Copy)]
struct CutoverTimes {
    cutover: u64,
    /// The latest timestamp at or before the cutover.
    latest_below: Option<u64>,
    earliest_above: Option<u64>,
}

/// An index of the timestamps in the logs of all nodes.
#[derive(Default)]
pub(crate) struct Clock {
    /// Maps each timestamp to the first entry that writes rows at that time.
    indexes: FxHashMap<u64, u64>,
    /// Maps each timestamp to the first entry that takes locks at that time. Another entry may write at the same
    /// time.
    locks: FxHashMap<u64, u64>,
    /// The indexes of the entries in unknown formats, which may have written rows at any time.
    unreadable: BTreeSet<u64>,
    /// The indexes and digests of the entries that were decrypted. Each appears on every replica and in many disk copies.
    decrypted: BTreeSet<(u64, u64)>,
    around: Option<CutoverTimes>,
    /// The number of plaintext values for which it is unknown whether they were written before or after storage
    /// encryption was enabled ([`WrittenAt::Unknown`]).
    pub(crate) unplaced: u64,
    /// An unknown version of transaction metadata, which hides when a transaction's rows were written.
    pub(crate) unknown_metadata: Option<u8>,
}

impl Clock {
    /// Adds the timestamps in a node's logs to the index.
    pub(crate) fn read<'b>(&mut self, logs: impl IntoIterator<Item = &'b Log>, ring: &Keyring) {
        let entries = logs.into_iter().flat_map(|log| &log.entries);
        for entry in entries.filter(|entry| !entry.overwritten) {
            let Data::Payload(payload) = &entry.data else {
                if entry.data != Data::Bare {
                    self.unreadable.insert(entry.index);
                }
                continue;
            };
            let identity = (entry.index, xxhash_rust::xxh3::xxh3_64(payload));
            if self.decrypted.contains(&identity) {
                continue;
            }
            let opened = Envelope::of(payload).and_then(|envelope| {
                let aad = envelope.raft_aad();
                ring.open(&envelope, Purpose::Raft, &aad).ok()
            });
            self.decrypted.extend(opened.is_some().then_some(identity));
            let payload = opened.as_ref().map_or(&payload[..], |plain| &plain[..]);
            let requests = requests(payload);
            let unknown = requests.iter().find_map(Request::unknown_metadata);
            self.unknown_metadata = self.unknown_metadata.or(unknown);
            if unknown.or(unknown_opcode(payload)).is_some() {
                self.unreadable.insert(entry.index);
            }
            for (time, writes) in times(&requests) {
                let of = if writes {
                    &mut self.indexes
                } else {
                    &mut self.locks
                };
                let index = of.entry(time).or_insert(entry.index);
                *index = entry.index.min(*index);
            }
        }
    }

    /// Returns the index of the entry that wrote rows with this timestamp, if any log contains that entry.
    pub(crate) fn index(&self, time: u64) -> Option<u64> {
        self.indexes.get(&time).copied()
    }

    /// Returns when the row with this key and timestamp was written.
    ///
    /// A transaction's locks have the same timestamp as the newest row that it may read, which another entry wrote. The
    /// timestamps of locks are therefore used only to look up uncommitted transaction rows.
    pub(crate) fn written_at(&mut self, key: &[u8], time: u64, cutover: u64) -> WrittenAt {
        let locked = || {
            self.locks
                .get(&time)
                .filter(|_| key.starts_with(UNCOMMITTED))
        };
        if let Some(index) = self.indexes.get(&time).or_else(locked) {
            return WrittenAt::Index(*index);
        }
        // Some rows have no log entry. For example, a node writes its initial route table locally.
        let around = self.around(cutover);
        match (around.latest_below, around.earliest_above) {
            (Some(latest), _) if time <= latest => WrittenAt::BeforeCutover,
            (_, Some(earliest)) if time < earliest => WrittenAt::BeforeCutover,
            (None, None) => WrittenAt::Unknown,
            (_, None)
                if self
                    .unreadable
                    .first()
                    .is_some_and(|index| *index <= cutover) =>
            {
                WrittenAt::Unknown
            }
            _ => WrittenAt::AfterCutover,
        }
    }

    fn around(&mut self, cutover: u64) -> CutoverTimes {
        if let Some(around) = self.around.filter(|around| around.cutover == cutover) {
            return around;
        }
        let (below, above): (Vec<_>, Vec<_>) = self
            .indexes
            .iter()
            .partition(|(_, index)| **index <= cutover);
        let around = CutoverTimes {
            cutover,
            latest_below: below.into_iter().map(|(time, _)| *time).max(),
            earliest_above: above.into_iter().map(|(time, _)| *time).min(),
        };
        self.around = Some(around);
        around
    }
}

impl Request {
    fn metadata(&self) -> impl Iterator<Item = &[u8]> {
        let all = self.mutations.iter();
        all.filter(|mutation| mutation.key.starts_with(TRANSACTION))
            .map(|mutation| &mutation.value[..])
    }

    /// Returns the version of a transaction's metadata, which is its first mutation, if the audit does not know it.
    fn unknown_metadata(&self) -> Option<u8> {
        let version = *self.metadata().next()?.first()?;
        (self.is_transaction && version > METADATA_VERSION_MAX).then_some(version)
    }
}

/// Returns the requests in a proposal.
fn requests(payload: &[u8]) -> Vec<Request> {
    let requests = match payload.split_first() {
        Some((&ONE_REQUEST, request)) => Request::decode(request).map(|request| vec![request]),
        Some((&BATCH, command)) => Command::decode(command).map(|command| command.requests),
        Some((opcode, _)) if LEGACY_TAGS.contains(opcode) => {
            Request::decode(payload).map(|request| vec![request])
        }
        _ => return Vec::new(),
    };
    requests.unwrap_or_default()
}

/// Returns every timestamp that the requests may assign to rows, and whether they write those rows (`true`) or only
/// lock them.
fn times(requests: &[Request]) -> Vec<(u64, bool)> {
    let mut times = Vec::new();
    for request in requests {
        let is_transaction_start =
            request.is_transaction && [ONE_PHASE, COMMIT].contains(&request.phase);
        if !is_transaction_start {
            times.push((request.time, !request.is_transaction));
        }
        let committed = request.metadata().filter_map(committed_at);
        times.extend(committed.map(|time| (time, true)));
    }
    times.retain(|(time, _)| *time != 0);
    times
}

/// Parses the commit time from transaction metadata, which is `1 ‖ time to live BE64 ‖ commit BE64 ‖ …` in version 1, and
/// `version ‖ flags ‖ length BE64 ‖ primary key ‖ the fields selected by the flags ‖ …` in later ones.
fn committed_at(meta: &[u8]) -> Option<u64> {
    let number = |at: usize| {
        let bytes = meta.get(at..at.checked_add(8)?)?;
        Some(u64::from_be_bytes(bytes.try_into().ok()?))
    };
    match meta {
        [1, ..] => number(9),
        [2..=METADATA_VERSION_MAX, flags, ..] if flags & 0x02 != 0 => {
            let key = usize::try_from(number(2)?).ok()?;
            let lives = if flags & 0x01 != 0 { 8 } else { 0 };
            number(10_usize.checked_add(key)?.checked_add(lives)?)
        }
        _ => None,
    }
}

#[cfg(test)]
impl Clock {
    /// Builds a clock for tests from pairs of a timestamp and a log index.
    pub(crate) fn of(indexes: &[(u64, u64)]) -> Clock {
        Clock {
            indexes: indexes.iter().copied().collect(),
            ..Clock::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::disk::Entry;

    use super::*;

    fn entry(index: u64, payload: Vec<u8>) -> Entry {
        Entry {
            index,
            term: 2,
            data: Data::Payload(payload),
            offset: None,
            overwritten: false,
        }
    }

    fn request(time: u64, phase: i32, meta: &[u8]) -> Request {
        let is_transaction = !meta.is_empty();
        let mutations = vec![Mutation {
            key: b"!txn|meta|k".to_vec(),
            value: meta.to_vec(),
        }];
        Request {
            is_transaction,
            phase,
            time,
            mutations,
        }
    }

    #[test]
    fn maps_row_timestamps_to_log_indexes() {
        let version_1 = [&[1][..], &[0; 8], &70_u64.to_be_bytes(), &[0; 8]].concat();
        let version_2 = [
            &[2, 3][..],
            &2_u64.to_be_bytes(),
            b"kk",
            &[9; 8],
            &80_u64.to_be_bytes(),
        ]
        .concat();
        let prepared = request(60, 1, &version_1).encode_to_vec();
        let one = [&[ONE_REQUEST][..], &prepared].concat();
        // This transaction started reading when the row at time 50 was the newest.
        let requests = vec![request(50, ONE_PHASE, &version_2), request(71, 0, b"")];
        let batch = [&[BATCH][..], &Command { requests }.encode_to_vec()].concat();
        let log = Log {
            path: "wal".into(),
            entries: vec![
                entry(5, one),
                entry(9, batch),
                entry(10, b"\x02lease...".to_vec()),
            ],
        };
        let mut clock = Clock::default();
        assert_eq!(
            clock.written_at(b"!txn|lock|k", 60, 5),
            WrittenAt::Unknown,
            "there is no log"
        );
        clock.around = None;
        clock.read(&[log], &Keyring::default());
        for (time, index) in [(60, 5), (70, 5), (80, 9), (71, 9)] {
            assert_eq!(
                clock.written_at(b"!txn|lock|k", time, 7),
                WrittenAt::Index(index),
                "{time}"
            );
        }
        assert_eq!(
            clock.written_at(b"!txn|lock|k", 50, 7),
            WrittenAt::BeforeCutover
        );
        assert_eq!(
            clock.written_at(b"!txn|lock|k", 65, 7),
            WrittenAt::BeforeCutover
        );
        assert_eq!(
            clock.written_at(b"!txn|lock|k", 90, 9),
            WrittenAt::AfterCutover
        );
        assert_eq!(
            clock.written_at(b"!txn|lock|k", 50, 4),
            WrittenAt::BeforeCutover,
            "older than every entry after the cutover"
        );
        assert_eq!(
            clock.written_at(b"!txn|lock|k", 90, 4),
            WrittenAt::AfterCutover
        );
        assert_eq!(clock.written_at(b"k", 60, 7), WrittenAt::BeforeCutover);
        let entries = vec![entry(11, b"\x09import".to_vec())];
        clock.read(
            &[Log {
                path: "wal".into(),
                entries,
            }],
            &Keyring::default(),
        );
        assert_eq!(
            clock.written_at(b"k", 90, 12),
            WrittenAt::Unknown,
            "the unknown entry may have written it"
        );
        assert!(super::requests(b"\x00\xff\xff").is_empty());
    }

    #[test]
    fn reads_or_reports_every_version_of_transaction_metadata() {
        for version in 2..=METADATA_VERSION_MAX + 1 {
            let meta = [
                &[version, 2][..],
                &1_u64.to_be_bytes(),
                b"k",
                &80_u64.to_be_bytes(),
                &[7; 16],
            ]
            .concat();
            let payload = [
                &[ONE_REQUEST][..],
                &request(50, ONE_PHASE, &meta).encode_to_vec(),
            ]
            .concat();
            let log = Log {
                path: "wal".into(),
                entries: vec![entry(5, payload)],
            };
            let mut clock = Clock::default();
            clock.read(&[log], &Keyring::default());
            let is_known = version <= METADATA_VERSION_MAX;
            assert_eq!(clock.index(80), is_known.then_some(5));
            assert_eq!(clock.unknown_metadata, (!is_known).then_some(version));
        }
    }
}
