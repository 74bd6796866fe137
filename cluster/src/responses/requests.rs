//! Decodes request headers to find the method that each stream calls.

use loona_hpack::Decoder;

use super::frames::{CONTINUATION, END_HEADERS, Frame, HEADERS, PADDED, PRIORITY};

/// The length of the priority fields that precede a header block.
const PRIORITY_BYTES: usize = 5;

pub(super) struct Requests {
    decoder: Decoder<'static>,
    /// The header block so far, which may continue in the next frame.
    block: Vec<u8>,
}

impl Requests {
    pub(super) fn new() -> Self {
        Self {
            decoder: Decoder::new(),
            block: Vec::new(),
        }
    }

    /// Returns the stream ID and path of a request once its headers are complete. Every frame from the client must be
    /// passed in, because HPACK compression lets later headers refer to earlier ones.
    pub(super) fn see(&mut self, frame: &Frame) -> Option<(u32, String)> {
        match frame.kind() {
            HEADERS => self.block = header_block(frame)?.to_vec(),
            CONTINUATION => self.block.extend(frame.content()),
            _ => return None,
        }
        if !frame.has(END_HEADERS) {
            return None;
        }
        let headers = self.decoder.decode(&self.block).ok()?;
        let path = headers.into_iter().find(|(name, _)| name == b":path");
        let (_, path) = path?;
        Some((frame.stream(), String::from_utf8(path).ok()?))
    }
}

/// Returns the header block of a frame, without padding and priority fields.
fn header_block(frame: &Frame) -> Option<&[u8]> {
    let mut content = frame.content();
    if frame.has(PADDED) {
        let (padding, rest) = content.split_first()?;
        content = rest.get(..rest.len().checked_sub(usize::from(*padding))?)?;
    }
    if frame.has(PRIORITY) {
        content.get(PRIORITY_BYTES..)
    } else {
        Some(content)
    }
}
