//! The log entry format: `0x01 ‖ proposal id BE64 ‖ payload`. The first byte of the payload is the opcode.
//!
//! After the Raft cutover, the payload is wrapped in a Raft envelope.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message as _;
use thiserror::Error;

use crate::encryption::{KeyEntry, KeyEntryError};
use crate::wire::Command;

const VERSION: u8 = 0x01;
const HEADER: usize = 9;
const OPCODE_COMMAND: u8 = 0x00;

/// Opcodes of encryption entries.
const KEYS: std::ops::RangeInclusive<u8> = 0x03..=0x05;
/// Opcodes reserved for later releases. No node may apply past such an entry.
const RESERVED: std::ops::RangeInclusive<u8> = 0x06..=0x07;

/// The decoded contents of an entry.
#[derive(Debug)]
pub enum Payload {
    /// A client's command.
    Command(Command),
    /// An encryption entry.
    Keys(KeyEntry),
}

/// An error decoding an entry.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum EntryError {
    /// The entry is shorter than its header or has an unknown version.
    #[error("entry data ({0} bytes) has an invalid header")]
    Header(usize),
    /// The opcode is unknown.
    #[error("entry has unknown opcode 0x{0:02x}")]
    Opcode(u8),
    /// The opcode belongs to a later release.
    #[error("opcode 0x{0:02x} requires a later release")]
    Reserved(u8),
    /// The command is not valid protobuf.
    #[error("entry has a malformed command: {0}")]
    Command(String),
    /// The encryption entry is malformed.
    #[error(transparent)]
    Keys(#[from] KeyEntryError),
}

/// Encodes a command as a payload.
pub fn command(command: &Command) -> Vec<u8> {
    let mut payload = Vec::with_capacity(1 + command.encoded_len());
    payload.push(OPCODE_COMMAND);
    payload.extend_from_slice(&command.encode_to_vec());
    payload
}

/// Builds the entry data from a proposal ID and a payload, which may be encrypted.
pub fn frame(proposal_id: u64, payload: &[u8]) -> Vec<u8> {
    let mut data = BytesMut::with_capacity(HEADER + payload.len());
    data.put_u8(VERSION);
    data.put_u64(proposal_id);
    data.extend_from_slice(payload);
    data.into()
}

/// Splits an entry's data into the proposal ID and the raw payload.
///
/// # Errors
/// Returns [`EntryError::Header`] if the header is invalid.
pub fn unframe(data: &Bytes) -> Result<(u64, Bytes), EntryError> {
    if data.len() <= HEADER || data[0] != VERSION {
        return Err(EntryError::Header(data.len()));
    }
    let mut id = [0; 8];
    id.copy_from_slice(&data[1..HEADER]);
    Ok((u64::from_be_bytes(id), data.slice(HEADER..)))
}

/// Parses an unencrypted payload.
///
/// # Errors
/// Returns an [`EntryError`] if the payload has no known format.
pub fn parse(payload: &Bytes) -> Result<Payload, EntryError> {
    match payload.first().copied() {
        None => Err(EntryError::Header(0)),
        Some(OPCODE_COMMAND) => Command::decode(payload.slice(1..))
            .map(Payload::Command)
            .map_err(|error| EntryError::Command(error.to_string())),
        Some(opcode) if KEYS.contains(&opcode) => Ok(Payload::Keys(KeyEntry::decode(payload)?)),
        Some(opcode) if RESERVED.contains(&opcode) => Err(EntryError::Reserved(opcode)),
        Some(opcode) => Err(EntryError::Opcode(opcode)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_round_trips() -> Result<(), EntryError> {
        let sent = Command::default();
        let data = Bytes::from(frame(7, &command(&sent)));
        let (id, payload) = unframe(&data)?;
        assert_eq!(id, 7);
        assert!(matches!(parse(&payload)?, Payload::Command(read) if read == sent));
        Ok(())
    }

    #[test]
    fn distinguishes_reserved_from_unknown_opcodes() {
        let parsed = |opcode: u8| parse(&Bytes::from(vec![opcode])).err();
        assert_eq!(parsed(6), Some(EntryError::Reserved(6)));
        assert_eq!(parsed(9), Some(EntryError::Opcode(9)));
        assert!(matches!(parsed(4), Some(EntryError::Keys(_))));
        assert_eq!(unframe(&Bytes::new()).err(), Some(EntryError::Header(0)));
    }
}
