//! Decodes a Raft log entry, which is a raft-rs or etcd protobuf whose data is `0x01 ‖ proposal id BE64 ‖ payload`.

use prost::Message;

use super::Entry;

/// The first byte of an entry's data.
const VERSION: u8 = 0x01;
/// The length of the header before the payload.
const HEADER_BYTES: usize = 9;
/// `entry_type` of a proposal by a client or an operator.
const NORMAL: i32 = 0;
/// The highest opcode of requests, leases and key changes.
const OPCODE_MAX: u8 = 0x05;
/// The opcodes of elastickv's housekeeping, which changes no key and no client's row. They advance the read watermark,
/// record the members' capabilities (`0x2e` and `0x66`), and retire internal rows (`0x46` and `0x56`).
const HOUSEKEEPING: [u8; 5] = [0x17, 0x2e, 0x46, 0x56, 0x66];
/// Early releases wrote requests without an opcode, so they start with one of these protobuf tags.
pub(crate) const LEGACY_TAGS: [u8; 5] = [0x08, 0x0a, 0x10, 0x18, 0x22];

/// The wire format of both `eraftpb.Entry` and `raftpb.Entry`.
#[derive(Clone, PartialEq, Message)]
struct EntryMessage {
    #[prost(int32, tag = "1")]
    entry_type: i32,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "vec", tag = "4")]
    data: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Data {
    /// A membership change or a new leader's empty entry. Neither is ever encrypted.
    Bare,
    Payload(Vec<u8>),
    /// All data of an entry whose header has an unknown version. It is never empty.
    UnknownHeader(Vec<u8>),
}

/// Returns the opcode of a plaintext proposal if the audit does not know it.
pub(crate) fn unknown_opcode(payload: &[u8]) -> Option<u8> {
    payload.first().copied().filter(|opcode| {
        *opcode > OPCODE_MAX && !LEGACY_TAGS.contains(opcode) && !HOUSEKEEPING.contains(opcode)
    })
}

/// Decodes an entry and checks that its index matches the index in its row key.
pub(crate) fn parse(key_index: u64, bytes: &[u8]) -> Result<Entry, String> {
    let entry = decode(bytes).map_err(|what| format!("index {key_index}: {what}"))?;
    if entry.index != key_index {
        return Err(format!(
            "the entry stored at index {key_index} claims index {}",
            entry.index
        ));
    }
    Ok(entry)
}

/// Decodes an entry, trusting the index that it contains.
pub(crate) fn decode(bytes: &[u8]) -> Result<Entry, String> {
    let message = EntryMessage::decode(bytes)
        .map_err(|error| format!("failed to decode a log entry: {error}"))?;
    let data = match message.data.as_slice() {
        [] => Data::Bare,
        _ if message.entry_type != NORMAL => Data::Bare,
        [VERSION, rest @ ..] if rest.len() > HEADER_BYTES - 1 => {
            Data::Payload(rest[HEADER_BYTES - 1..].to_vec())
        }
        [VERSION, ..] => return Err(format!("log entry {} has no payload", message.index)),
        data => Data::UnknownHeader(data.to_vec()),
    };
    Ok(Entry {
        index: message.index,
        term: message.term,
        data,
        offset: None,
        overwritten: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(entry_type: i32, index: u64, data: &[u8]) -> Vec<u8> {
        let data = data.to_vec();
        let term = 3;
        EntryMessage {
            entry_type,
            term,
            index,
            data,
        }
        .encode_to_vec()
    }

    #[test]
    fn distinguishes_entry_kinds() {
        let proposal = [&[1, 0, 0, 0, 0, 0, 0, 0, 9][..], b"\x00payload"].concat();
        let data = |bytes: &[u8]| parse(5, bytes).map(|entry| entry.data);
        assert_eq!(
            data(&message(0, 5, &proposal)),
            Ok(Data::Payload(b"\x00payload".to_vec()))
        );
        assert_eq!(data(&message(0, 5, &[])), Ok(Data::Bare));
        assert_eq!(data(&message(1, 5, b"a change of members")), Ok(Data::Bare));
        assert_eq!(data(&message(2, 5, &[])), Ok(Data::Bare));
        assert!(data(&message(0, 6, &proposal)).is_err(), "index mismatch");
        assert!(data(&message(0, 5, &proposal[..9])).is_err(), "no payload");
        assert_eq!(
            data(&message(0, 5, b"\x02new")),
            Ok(Data::UnknownHeader(b"\x02new".to_vec()))
        );
        assert!(data(b"\xff\xff\xff").is_err());
    }

    #[test]
    fn decodes_raft_rs_encoding() {
        // entry_type 0 is omitted; term 2, index 300, data "\x01" + 8 bytes + "\x02".
        let by_hand = [
            &[0x10, 0x02, 0x18, 0xac, 0x02, 0x22, 0x0a, 0x01][..],
            &[0; 8],
            &[0x02],
        ]
        .concat();
        let entry = parse(300, &by_hand).unwrap();
        assert_eq!(entry.data, Data::Payload(vec![0x02]));
    }
}
