//! Parses write-ahead log segments (`wal/*.wal`), following etcd's `storage/wal`. Each frame is
//! `length LE64 ‖ record ‖ padding`, and each record's checksum is chained to the previous one.
//!
//! etcd stops at the first invalid record, but this reader continues. The remaining bytes distinguish a torn tail
//! from corruption, and they may contain envelopes.

use prost::Message;

use crate::disk::bytes::is_torn;

const LENGTH_BYTES: usize = 8;
/// Record types.
const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const STATE: i64 = 3;
const CHECKSUM: i64 = 4;
const SNAPSHOT: i64 = 5;

/// `walpb.Record`.
#[derive(Clone, PartialEq, Message)]
struct RecordMessage {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    crc: u32,
    #[prost(bytes = "vec", optional, tag = "3")]
    data: Option<Vec<u8>>,
}

/// The part of `walpb.Snapshot` that the audit needs.
#[derive(Clone, PartialEq, Message)]
struct SnapshotMessage {
    #[prost(uint64, tag = "1")]
    index: u64,
}

/// A WAL record that is relevant to the audit.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Item {
    /// An encoded Raft log entry. `fits` is true if its checksum matches.
    Entry { bytes: Vec<u8>, fits: bool },
    /// A snapshot was taken or received, so the log may continue after its index.
    Snapshot { index: u64 },
}

#[derive(Debug, Default)]
pub(crate) struct Segment {
    /// The records in write order, each with its file offset.
    pub(crate) items: Vec<(u64, Item)>,
    /// The offset and description of each corruption.
    pub(crate) damage: Vec<(u64, String)>,
    /// The offset and description of a torn final record.
    pub(crate) cut: Option<(u64, String)>,
}

/// Parses segments in order, because the checksum chain spans all of them.
#[derive(Default)]
pub(crate) struct Segments {
    /// The running checksum after the last record: the value that this reader computed, and the one stored in the file.
    /// It is `None` if the preceding records are unknown.
    crc: Option<[u32; 2]>,
}

/// The reason why no valid frame starts at an offset.
struct Broken {
    what: String,
    /// Whether the record would extend past the end of the file, or has a zeroed sector.
    is_incomplete: bool,
}

struct Frame {
    record: RecordMessage,
    end: usize,
    padded: bool,
}

impl Segments {
    /// Parses the next segment.
    pub(crate) fn parse(&mut self, file: &[u8]) -> Segment {
        let mut segment = Segment::default();
        let mut at = 0;
        while at + LENGTH_BYTES <= file.len() {
            if file[at..at + LENGTH_BYTES] == [0; LENGTH_BYTES] {
                // The rest of the file is preallocated space that was never written.
                if file[at..].iter().all(|byte| *byte == 0) {
                    return segment;
                }
                let broken = Broken {
                    what: "a WAL record has zero length".to_owned(),
                    is_incomplete: false,
                };
                let Some(next) = self.resync(file, at, broken, &mut segment) else {
                    return segment;
                };
                at = next;
                continue;
            }
            match frame(file, at) {
                Ok(frame) => {
                    let Some(next) = self.take(file, at, frame, &mut segment) else {
                        return segment;
                    };
                    at = next;
                }
                Err(broken) => {
                    let Some(next) = self.resync(file, at, broken, &mut segment) else {
                        return segment;
                    };
                    at = next;
                }
            }
        }
        if at < file.len() && file[at..].iter().any(|byte| *byte != 0) {
            segment.cut = Some((at as u64, "the last WAL record is truncated".to_owned()));
        }
        segment
    }

    /// Adds a record to `segment` and returns the next offset, or `None` if the record is the torn tail.
    fn take(
        &mut self,
        file: &[u8],
        at: usize,
        frame: Frame,
        segment: &mut Segment,
    ) -> Option<usize> {
        let Frame {
            record,
            end,
            padded,
        } = frame;
        let data = record.data.unwrap_or_default();
        if at == 0 && record.kind != CHECKSUM {
            let what = "the WAL segment does not start with a checksum record".to_owned();
            segment.damage.push((0, what));
        }
        if !padded {
            let what = "a WAL record has nonzero padding".to_owned();
            segment.damage.push((at as u64, what));
        }
        if record.kind == CHECKSUM {
            // Each segment starts with the running checksum of the preceding segments. The first segment starts with 0,
            // which etcd does not verify.
            let expected = self
                .crc
                .is_none_or(|crc| crc == [0; 2] || crc.contains(&record.crc));
            if !expected {
                let what =
                    "the checksum record does not continue the preceding checksum chain".to_owned();
                segment.damage.push((at as u64, what));
            }
            self.crc = Some([record.crc; 2]);
            return Some(end);
        }
        // After a corrupt record the running checksum is unknown, so restart it from this record's stored checksum.
        let counted = self.crc.map_or([record.crc; 2], |before| {
            before.map(|crc| crc32c::crc32c_append(crc, &data))
        });
        let fits = counted.contains(&record.crc);
        if !fits {
            let what = "checksum mismatch in a WAL record";
            if self.next_valid(file, end, Some(record.crc)).is_none()
                && self.next_valid(file, end, Some(counted[0])).is_none()
                && is_torn(&file[at + LENGTH_BYTES..end], at + LENGTH_BYTES)
            {
                segment.cut = Some((at as u64, what.to_owned()));
                return None;
            }
            segment.damage.push((at as u64, what.to_owned()));
        }
        self.crc = Some([counted[0], record.crc]);
        match record.kind {
            ENTRY => segment
                .items
                .push((at as u64, Item::Entry { bytes: data, fits })),
            SNAPSHOT => {
                if let Ok(SnapshotMessage { index }) = SnapshotMessage::decode(&data[..]) {
                    segment.items.push((at as u64, Item::Snapshot { index }));
                }
            }
            METADATA | STATE => {}
            kind => {
                let what = format!("unknown WAL record type {kind}");
                segment.damage.push((at as u64, what));
            }
        }
        Some(end)
    }

    /// Records an invalid frame as a torn tail or as corruption. Returns the offset at which to resume, or `None` if
    /// no valid record follows.
    fn resync(
        &mut self,
        file: &[u8],
        at: usize,
        broken: Broken,
        segment: &mut Segment,
    ) -> Option<usize> {
        let Broken {
            what,
            is_incomplete,
        } = broken;
        let next = self.next_valid(file, at + LENGTH_BYTES, None);
        let used = file
            .iter()
            .rposition(|byte| *byte != 0)
            .map_or(0, |last| last + 1);
        let rest = &file[at..used.max(at)];
        // A torn write is either truncated or contains zeroed sectors.
        if next.is_none() && (is_incomplete || is_torn(rest, at)) {
            segment.cut = Some((at as u64, what));
            return None;
        }
        segment.damage.push((at as u64, what));
        self.crc = None;
        next
    }

    /// Returns the first offset at or after `from` that holds a plausible record. A record is plausible if it is the
    /// last one, or if the next record's checksum chains from it.
    ///
    /// If `crc` is given, only the first aligned offset is tried, and the checksum of the record there must chain from
    /// `crc`.
    fn next_valid(&self, file: &[u8], from: usize, crc: Option<u32>) -> Option<usize> {
        let used = file
            .iter()
            .rposition(|byte| *byte != 0)
            .map_or(0, |last| last + 1);
        let mut at = from.next_multiple_of(LENGTH_BYTES);
        while at + LENGTH_BYTES <= used {
            if is_record_at(file, at, crc) {
                return Some(at);
            }
            if crc.is_some() {
                return None;
            }
            at += LENGTH_BYTES;
        }
        None
    }
}

fn is_record_at(file: &[u8], at: usize, crc: Option<u32>) -> bool {
    let Some(this) = frame(file, at).ok().and_then(Frame::known) else {
        return false;
    };
    if let Some(crc) = crc {
        let is_head = this.record.kind == CHECKSUM && this.record.crc == crc;
        return is_head || this.counted(crc) == this.record.crc;
    }
    let rest = &file[this.end..];
    let next = frame(file, this.end).ok().and_then(Frame::known);
    next.is_some_and(|next| next.counted(this.record.crc) == next.record.crc)
        || this.record.data.is_some() && rest.iter().take(LENGTH_BYTES).all(|byte| *byte == 0)
}

impl Frame {
    fn known(self) -> Option<Frame> {
        let known = (METADATA..=SNAPSHOT).contains(&self.record.kind);
        (known && self.padded).then_some(self)
    }

    fn counted(&self, before: u32) -> u32 {
        match self.record.kind {
            CHECKSUM => before,
            _ => crc32c::crc32c_append(before, self.record.data.as_deref().unwrap_or_default()),
        }
    }
}

/// Parses the frame at offset `at`. In its first eight bytes, the low 56 bits hold the record's length, and the low
/// three bits of the top byte hold the length of the padding.
fn frame(file: &[u8], at: usize) -> Result<Frame, Broken> {
    let broken = |what, is_incomplete| Broken {
        what,
        is_incomplete,
    };
    let head = file.get(at..).and_then(<[u8]>::first_chunk::<LENGTH_BYTES>);
    let head =
        head.ok_or_else(|| broken("the length of a WAL record is truncated".to_owned(), true))?;
    let length_field = u64::from_le_bytes(*head);
    let padding = match length_field >> 63 {
        1 => (length_field >> 56) as usize & 0x7,
        _ => 0,
    };
    let length = usize::try_from(length_field & !(0xff << 56)).unwrap_or(usize::MAX);
    let start = at + LENGTH_BYTES;
    let end = start
        .checked_add(length)
        .and_then(|end| end.checked_add(padding));
    let bytes = end.and_then(|end| file.get(start..end));
    let (Some(bytes), Some(end)) = (bytes, end) else {
        let what = format!("a {length}-byte WAL record extends past the end of the file");
        return Err(broken(what, true));
    };
    if end % LENGTH_BYTES != 0 {
        return Err(broken(
            format!("a {length}-byte WAL record is not padded to 8 bytes"),
            false,
        ));
    }
    let (bytes, padded) = bytes.split_at(length);
    let record = RecordMessage::decode(bytes)
        .map_err(|error| format!("failed to decode a {length}-byte WAL record: {error}"));
    let record = record.map_err(|what| broken(what, is_torn(bytes, start)))?;
    Ok(Frame {
        record,
        end,
        padded: padded.iter().all(|byte| *byte == 0),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Writer {
        file: Vec<u8>,
        crc: u32,
    }

    impl Writer {
        fn new(crc: u32) -> Writer {
            let file = Vec::new();
            let mut writer = Writer { file, crc };
            writer.put(CHECKSUM, crc, None);
            writer
        }

        fn add(&mut self, kind: i64, data: &[u8]) -> &mut Writer {
            self.crc = crc32c::crc32c_append(self.crc, data);
            self.put(kind, self.crc, Some(data.to_vec()));
            self
        }

        fn put(&mut self, kind: i64, crc: u32, data: Option<Vec<u8>>) {
            let bytes = RecordMessage { kind, crc, data }.encode_to_vec();
            let padding = (8 - bytes.len() % 8) % 8;
            let mut length_field = bytes.len() as u64;
            if padding > 0 {
                length_field |= (0x80 | padding as u64) << 56;
            }
            self.file.extend_from_slice(&length_field.to_le_bytes());
            self.file.extend_from_slice(&bytes);
            self.file.extend_from_slice(&vec![0; padding]);
        }
    }

    fn entries(segment: &Segment) -> Vec<&[u8]> {
        segment
            .items
            .iter()
            .filter_map(|(_, item)| match item {
                Item::Entry { bytes, .. } => Some(&bytes[..]),
                Item::Snapshot { .. } => None,
            })
            .collect()
    }

    fn three() -> Vec<u8> {
        let mut writer = Writer::new(0);
        writer.add(METADATA, b"who");
        for entry in [&b"first"[..], b"second entry", b"third"] {
            writer.add(ENTRY, entry);
        }
        writer.file
    }

    #[test]
    fn checksum_chain_spans_segments_and_restarts() {
        let mut first = Writer::new(0);
        first
            .add(METADATA, b"who")
            .add(ENTRY, b"a")
            .add(STATE, b"s");
        first.add(SNAPSHOT, &SnapshotMessage { index: 9 }.encode_to_vec());
        first.put(CHECKSUM, first.crc, None);
        let mut second = Writer::new(first.crc);
        second.add(METADATA, b"who").add(ENTRY, b"b");
        second.file.resize(4096, 0);
        let mut segments = Segments::default();
        let (one, two) = (segments.parse(&first.file), segments.parse(&second.file));
        assert_eq!(entries(&one), [b"a"]);
        assert_eq!(one.items[1].1, Item::Snapshot { index: 9 });
        assert_eq!(entries(&two), [b"b"]);
        for segment in [one, two] {
            assert!(
                segment.damage.is_empty() && segment.cut.is_none(),
                "{segment:?}"
            );
        }
        let other = Segments { crc: Some([5; 2]) }.parse(&second.file);
        assert!(
            !other.damage.is_empty(),
            "the checksum chain belongs to another segment"
        );
    }

    #[test]
    fn reports_bit_flip_and_reads_later_records() {
        let mut original = three();
        let used = original.len();
        original.resize(used + 512, 0);
        let clean = Segments::default().parse(&original);
        for at in 0..used {
            let mut flipped = original.clone();
            flipped[at] ^= 1;
            let found = Segments::default().parse(&flipped);
            // The checksum does not cover the record type. An entry whose type changed shows up as a missing index.
            let is_missing = entries(&found).len() < entries(&clean).len();
            let reported = !found.damage.is_empty() || found.cut.is_some();
            assert!(reported || is_missing, "{at}");
            if at > 40 && at < used - 32 {
                assert!(entries(&found).contains(&&b"third"[..]), "{at}: {found:?}");
            }
        }
    }

    #[test]
    fn sparse_copy_keeps_a_last_record_that_ends_with_zeros() {
        let entry = [vec![7; 4000], vec![0; 200]].concat();
        let mut writer = Writer::new(0);
        writer.add(ENTRY, &entry);
        for length in [writer.file.len(), 1 << 20] {
            writer.file.resize(length, 0);
            let dir = tempfile::tempdir().unwrap();
            let (original, copy) = (dir.path().join("original"), dir.path().join("copy"));
            std::fs::write(&original, &writer.file).unwrap();
            crate::copy_sparse(&original, &copy).unwrap();
            let found = Segments::default().parse(&crate::disk::read_file(&copy).unwrap());
            assert_eq!(entries(&found), [&entry[..]], "{length}");
        }
    }

    #[test]
    fn record_torn_at_any_of_its_bytes_is_not_corruption() {
        for length in 400..500 {
            let mut writer = Writer::new(0);
            writer.add(ENTRY, &vec![7; length]).add(ENTRY, &[7; 2000]);
            writer.file[512..].fill(0);
            let found = Segments::default().parse(&writer.file);
            assert!(found.damage.is_empty(), "{length}: {found:?}");
        }
    }

    #[test]
    fn torn_tail_is_not_corruption() {
        let original = three();
        for length in 0..original.len() {
            let cut = Segments::default().parse(&original[..length]);
            assert!(cut.damage.is_empty(), "{length}: {cut:?}");
        }
        let mut torn = Writer::new(0);
        torn.add(ENTRY, b"whole").add(ENTRY, &[7; 2000]);
        let end = torn.file.len();
        torn.file[end - 1600..end - 600].fill(0);
        torn.file.resize(end + 512, 0);
        let found = Segments::default().parse(&torn.file);
        assert_eq!(entries(&found), [b"whole"]);
        assert!(found.cut.is_some() && found.damage.is_empty(), "{found:?}");
    }
}
