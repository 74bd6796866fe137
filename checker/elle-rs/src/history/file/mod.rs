//! The on-disk history format, `history.kqh`, version 2.
//!
//! The file is append-only. It is written during the run and stays readable after a crash at any byte. All integers
//! are little-endian.
//!
//! ```text
//! file    = magic version chunk*
//! magic   = "KQHIST\r\n"                   8 bytes; the CRLF detects a text-mode copy
//! version = u32                            2
//! chunk   = mark length raw_length payload_crc header_crc payload
//!   mark        = "KQCH"                   4 bytes
//!   length      = u32                      bytes of payload, 1 … 64 MiB
//!   raw_length  = u32                      bytes of payload after decompression, 1 … 64 MiB
//!   payload_crc = u32                      CRC-32C (Castagnoli) of payload
//!   header_crc  = u32                      CRC-32C of the 16 bytes before it
//!   payload     = one zstd frame           of raw_length bytes: event event* …
//! event   = postcard (its stable wire format 1) of `history::Event`
//! ```
//!
//! Postcard encodes integers as LEB128 varints, an `Option` as 0 or as 1 followed by the value, and a sequence or
//! string as its length followed by its contents. It encodes an enum as the varint index of its variant, and a struct
//! as its fields, both in declaration order. The declarations in [`crate::history`] are therefore part of this
//! format. Any change to the encoding, even appending a variant to an enum, requires a new [`VERSION`]. A reader
//! accepts every version up to its own, and rejects a newer one with an error that names the version. Version 2 added
//! the events `Outcome` and `Outage`. Everything else is encoded as in version 1.
//!
//! **Torn tail.** A writer that crashes leaves a truncated chunk at the end of the file, or garbage after a power
//! loss. When a reader encounters a bad chunk, it scans the rest of the file for an intact chunk header. If there is
//! none, the tail is torn, and the reader stops there and reports it. If there is one, the file is corrupt in the
//! middle and data has been lost, which is an error. The header has its own checksum so that a single pass is enough
//! to decide this.
//!
//! A file compressed with gzip or zstd is decompressed on the fly. Offsets in errors then refer to the decompressed
//! file.

use std::path::PathBuf;

use super::stream::Plain;

mod input;
mod reader;
mod writer;

pub use reader::{Reader, TornTail, load};
pub use writer::Writer;

/// The first eight bytes of every history.
pub const MAGIC: [u8; 8] = *b"KQHIST\r\n";

/// The format version that this release writes, and the newest that it can read.
pub const VERSION: u32 = 2;

/// The number of uncompressed bytes after which a writer starts a new chunk.
const CHUNK_RAW_BYTES: usize = 256 * 1024;

/// The size limit of a chunk, compressed or not. It bounds the memory that a reader allocates.
const CHUNK_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The size limit of an event. An event must fit into a chunk together with the events buffered before it, even if
/// they compress badly.
const EVENT_BYTES_MAX: usize = CHUNK_BYTES_MAX / 2;

/// The zstd level. Level 1 compresses a history to about a fifth of its size, in less time than encoding takes.
const ZSTD_LEVEL: i32 = 1;

/// An error from reading a history.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The file cannot be read.
    #[error("failed to read the history {}: {source}", Plain(path.display()))]
    Io {
        /// The path of the file.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// The file does not start with a valid header.
    #[error("{}: not a keyquake history ({what})", Plain(path.display()))]
    NotAHistory {
        /// The path of the file.
        path: PathBuf,
        /// A description of what the file contains instead.
        what: String,
    },
    /// The file was written by a later release.
    #[error(
        "{}: the history has format version {found}, but this release supports versions up to {VERSION}; read it \
         with the release that wrote it or a later one",
        Plain(path.display())
    )]
    Newer {
        /// The path of the file.
        path: PathBuf,
        /// The version in the file's header.
        found: u32,
    },
    /// A chunk before the final one is corrupt, so events are missing from the history.
    #[error(
        "{}: corrupt chunk at byte {offset} ({reason}); more chunks follow, so the file is damaged rather than \
         truncated; restore it from a backup",
        Plain(path.display())
    )]
    Corrupt {
        /// The path of the file.
        path: PathBuf,
        /// The offset of the corrupt chunk.
        offset: u64,
        /// What is wrong with the chunk.
        reason: String,
    },
    /// A chunk has a correct checksum but invalid contents, which indicates a bug in the writer.
    #[error(
        "{}: the chunk at byte {offset} has a correct checksum but invalid contents ({reason}); the tool that \
         wrote it does not follow the format",
        Plain(path.display())
    )]
    Malformed {
        /// The path of the file.
        path: PathBuf,
        /// The offset of the chunk.
        offset: u64,
        /// What is wrong with the chunk.
        reason: String,
    },
}

/// The fixed-size header that precedes each payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ChunkHeader {
    length: u32,
    raw_length: u32,
    payload_crc: u32,
}

const CHUNK_MARK: [u8; 4] = *b"KQCH";
const CHUNK_HEADER_BYTES: usize = 20;

impl ChunkHeader {
    fn encode(self) -> [u8; CHUNK_HEADER_BYTES] {
        let mut bytes = [0; CHUNK_HEADER_BYTES];
        bytes[..4].copy_from_slice(&CHUNK_MARK);
        bytes[4..8].copy_from_slice(&self.length.to_le_bytes());
        bytes[8..12].copy_from_slice(&self.raw_length.to_le_bytes());
        bytes[12..16].copy_from_slice(&self.payload_crc.to_le_bytes());
        let crc = crc32c::crc32c(&bytes[..16]);
        bytes[16..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8; CHUNK_HEADER_BYTES]) -> Result<Self, &'static str> {
        if bytes[..4] != CHUNK_MARK {
            return Err("missing chunk marker");
        }
        if crc32c::crc32c(&bytes[..16]) != word(bytes, 16) {
            return Err("header checksum mismatch");
        }
        let header = ChunkHeader {
            length: word(bytes, 4),
            raw_length: word(bytes, 8),
            payload_crc: word(bytes, 12),
        };
        let in_bounds = |n: u32| n > 0 && n as usize <= CHUNK_BYTES_MAX;
        if in_bounds(header.length) && in_bounds(header.raw_length) {
            Ok(header)
        } else {
            Err("the length in the chunk header is out of range")
        }
    }
}

fn word(bytes: &[u8; CHUNK_HEADER_BYTES], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}
