//! Parses `snap/<term>-<index>.snap`, which holds etcd's checksummed snapshot metadata. Its data field is elastickv's
//! pointer to the file that contains the state.

use std::path::Path;

use prost::Message;

use crate::disk::bytes::{Cursor, Read};

const POINTER_BYTES: usize = 17;
const MAGIC: &[u8; 4] = b"EKVT";
const VERSION: u8 = 1;

/// etcd's `snappb.snapshot` message, which wraps a snapshot and its checksum.
#[derive(Clone, PartialEq, Message)]
struct Sealed {
    #[prost(uint32, tag = "1")]
    crc: u32,
    #[prost(bytes = "vec", tag = "2")]
    data: Vec<u8>,
}

/// `raftpb.Snapshot`.
#[derive(Clone, PartialEq, Message)]
struct SnapshotMessage {
    #[prost(bytes = "vec", tag = "1")]
    data: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    metadata: Option<Metadata>,
}

#[derive(Clone, PartialEq, Message)]
struct Metadata {
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(uint64, tag = "3")]
    term: u64,
}

/// A pointer to a snapshot.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Pointer {
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) state: State,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The state is in `fsm-snap` and has this checksum.
    External { crc: u32 },
    /// The state is stored inline, as in early releases.
    Inline(Vec<u8>),
}

/// Returns the log index in the name of a snapshot pointer file.
pub(crate) fn index(path: &Path) -> Option<u64> {
    let (_term, index) = path.file_stem()?.to_str()?.split_once('-')?;
    u64::from_str_radix(index, 16).ok()
}

/// Parses a snapshot pointer file.
pub(crate) fn parse(file: &[u8]) -> Read<Pointer> {
    let sealed = Sealed::decode(file)
        .map_err(|error| format!("failed to decode the snapshot pointer: {error}"))?;
    if sealed.data.is_empty() {
        return Err("the snapshot pointer is empty".to_owned());
    }
    if crc32c::crc32c(&sealed.data) != sealed.crc {
        return Err("checksum mismatch in the snapshot pointer".to_owned());
    }
    let snapshot = SnapshotMessage::decode(&sealed.data[..])
        .map_err(|error| format!("failed to decode the snapshot metadata: {error}"))?;
    let Metadata { index, term } = snapshot.metadata.unwrap_or_default();
    let data = snapshot.data;
    let state = if data.len() == POINTER_BYTES && data.starts_with(MAGIC) {
        let mut cursor = Cursor::new(&data[MAGIC.len()..]);
        let (version, of) = (cursor.byte()?, cursor.u64_big()?);
        if version != VERSION {
            return Err(format!("unknown snapshot pointer version {version}"));
        }
        if of != index {
            return Err(format!(
                "the pointer for index {index} refers to the snapshot at index {of}"
            ));
        }
        let crc = cursor.u32_big()?;
        State::External { crc }
    } else {
        State::Inline(data)
    };
    Ok(Pointer { term, index, state })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(index: u64, of: u64) -> Vec<u8> {
        let data = [
            &MAGIC[..],
            &[VERSION],
            &of.to_be_bytes(),
            &7_u32.to_be_bytes(),
        ]
        .concat();
        let metadata = Some(Metadata { index, term: 3 });
        let data = SnapshotMessage { data, metadata }.encode_to_vec();
        let crc = crc32c::crc32c(&data);
        Sealed { crc, data }.encode_to_vec()
    }

    #[test]
    fn parses_pointer_and_detects_bit_flips() {
        let original = file(9, 9);
        let state = State::External { crc: 7 };
        let expected = Pointer {
            term: 3,
            index: 9,
            state,
        };
        assert_eq!(parse(&original), Ok(expected));
        assert!(parse(&file(9, 8)).is_err());
        for at in 0..original.len() {
            let mut flipped = original.clone();
            flipped[at] ^= 1;
            assert_ne!(parse(&flipped), parse(&original), "{at}");
            assert!(parse(&original[..at]).is_err(), "{at}");
        }
    }
}
