//! Values with varied content, which workloads write if `large-values` is set.
//!
//! A value's number determines all of its bytes, so a client can verify whatever it reads.
//!
//! The content depends on the protocol:
//!
//! - Binary-safe protocols: arbitrary bytes, compressible or not, that start and end with NUL, CRLF, a space or invalid
//!   UTF-8.
//! - Redis collections: values of up to 66,000 bytes (only text in streams), binary members and fields of up to 700
//!   bytes, and negative and fractional scores.
//! - S3: objects of just over 1, 3 and 6 MiB, multipart uploads, three forms of range, the content type, and the
//!   upload's `ETag`.
//! - DynamoDB: all ten attribute types in one item, 38-digit numbers, empty and nested values, non-ASCII text, and an
//!   item of 384 KiB.
//! - SQS: non-ASCII bodies of up to 66,000 bytes, their MD5 digests, and string, number and binary attributes.
//!
//! The three large objects and the large item are written after about a second, if `longest-value` allows. Each has its
//! own key, so it lasts until the final reads. One register write in 20 is empty.

use elle_rs::history::Value;

use crate::client::Protocol;
use crate::sizes::{RANGE, xorshift};
use crate::workload::WorkloadOptions;

/// Adding this to a sequence number gives a varied value.
pub const VARIED: Value = 7 * RANGE;
/// The first of the values that are written once, each to its own key, so that they last until the final reads.
const LASTING: Value = 8 * RANGE + 1;
/// The protocol and size of each lasting value. The item is close to DynamoDB's limit. The objects are just
/// above common sizes of chunks, of batches of chunks and of parts.
const LASTING_LENGTHS: [(Protocol, usize); 4] = [
    (Protocol::Dynamo, 384 << 10),
    (Protocol::S3, (1 << 20) + 4_097),
    (Protocol::S3, (3 << 20) + 4_097),
    (Protocol::S3, (6 << 20) + 4_097),
];
/// The bytes at both ends of a binary value, which a store might trim or mistake for framing.
const EDGES: [&[u8]; 7] = [b"", b"\0", b"\r\n", b"\xff\x01", b" ", b"\xc3", b"\x01\0"];
/// Characters of every UTF-8 length, and those that JSON, XML and URLs escape. SQS allows all of them.
const CHARACTERS: &str = "é世🔑\"\\<&>%+\t\r\n\u{2028}";

/// Returns the number that a workload adds to the sequence numbers of its elements or messages.
pub(crate) fn offset(options: &WorkloadOptions) -> Value {
    if options.large_values { VARIED } else { 0 }
}

/// Returns the lasting values that a `register` workload writes.
pub(crate) fn lasting(options: &WorkloadOptions) -> Vec<Value> {
    (LASTING..)
        .zip(LASTING_LENGTHS)
        .filter(|&(_, (protocol, length))| {
            options.large_values
                && protocol == options.protocol
                && length as u64 <= options.longest_value
        })
        .map(|(value, _)| value)
        .collect()
}

/// Returns the size of a varied value, or `None` for any other value.
pub fn length(value: Value) -> Option<usize> {
    if let Some(index) = value.checked_sub(LASTING) {
        return Some(LASTING_LENGTHS.get(usize::try_from(index).ok()?)?.1);
    }
    Some(match value.checked_sub(VARIED)? {
        // These overflow a 16-bit length. They come early, because the collections of a short run stay small.
        2 | 5 => 66_000,
        number => [64, 127, 128, 256, 700][(number % 5) as usize],
    })
}

pub fn is_varied(value: Value) -> bool {
    length(value).is_some()
}

/// Surrounds `label` with arbitrary bytes, to a total of `length`. One value in three is compressible.
pub fn binary(label: &str, value: Value, length: usize) -> Vec<u8> {
    let edge = EDGES[(value % EDGES.len() as Value) as usize];
    let mut bytes = [edge, label.as_bytes()].concat();
    let end = length.saturating_sub(edge.len()).max(bytes.len());
    // Lasting values are always random, so that no two of their chunks are equal.
    if value >= LASTING || !(value / 2).is_multiple_of(3) {
        let mut state = value;
        while bytes.len() < end {
            bytes.extend_from_slice(&xorshift(&mut state).to_le_bytes());
        }
    }
    bytes.resize(end, 0);
    bytes.extend_from_slice(edge);
    bytes
}

/// Surrounds `label` with whitespace and non-ASCII text, to a total of `length` bytes.
pub fn text(label: &str, length: usize) -> String {
    let room = length.saturating_sub(label.len() + 1);
    let filler = CHARACTERS.repeat(room / CHARACTERS.len());
    format!(" {label}{filler}{}", " ".repeat(room - filler.len()))
}
