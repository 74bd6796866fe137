//! A replacement for `protobuf` 2 that delegates to prost. The `raft` crate uses `protobuf` 2 to size, encode and
//! decode its messages, but that version has an open advisory (RUSTSEC-2024-0437) and is slow to build.

use std::fmt;

/// A message that prost can encode and decode.
pub trait Message {
    /// Returns the encoded length in bytes.
    fn compute_size(&self) -> u32;

    /// Decodes `bytes` and merges the fields into this message.
    ///
    /// # Errors
    /// Fails if `bytes` is not a valid message of this type.
    fn merge_from_bytes(&mut self, bytes: &[u8]) -> Result<(), ProtobufError>;

    /// Encodes the message.
    ///
    /// # Errors
    /// Never fails. It returns a `Result` because `raft` expects one.
    fn write_to_bytes(&self) -> Result<Vec<u8>, ProtobufError>;
}

impl<M: prost::Message> Message for M {
    fn compute_size(&self) -> u32 {
        u32::try_from(self.encoded_len()).unwrap_or(u32::MAX)
    }

    fn merge_from_bytes(&mut self, bytes: &[u8]) -> Result<(), ProtobufError> {
        self.merge(bytes).map_err(ProtobufError)
    }

    fn write_to_bytes(&self) -> Result<Vec<u8>, ProtobufError> {
        Ok(self.encode_to_vec())
    }
}

/// An error from decoding a message.
#[derive(Debug)]
pub struct ProtobufError(prost::DecodeError);

impl fmt::Display for ProtobufError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for ProtobufError {}
