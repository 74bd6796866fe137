//! HTTP/2 frames (RFC 9113, section 4).

use bytes::{BufMut, Bytes, BytesMut};

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const WINDOW_UPDATE: u8 = 8;
pub(super) const CONTINUATION: u8 = 9;

pub(super) const END_STREAM: u8 = 0x01;
pub(super) const END_HEADERS: u8 = 0x04;
pub(super) const PADDED: u8 = 0x08;
pub(super) const PRIORITY: u8 = 0x20;
const ACK: u8 = 0x01;

const HEAD: usize = 9;
/// The ID of `SETTINGS_HEADER_TABLE_SIZE`, which limits the header compression table.
const HEADER_TABLE_SIZE: [u8; 2] = [0, 1];
const SETTING: usize = 6;

/// The names of the HTTP/2 frame types, indexed by type code.
const NAMES: [&str; 10] = [
    "DATA",
    "HEADERS",
    "PRIORITY",
    "RST_STREAM",
    "SETTINGS",
    "PUSH_PROMISE",
    "PING",
    "GOAWAY",
    "WINDOW_UPDATE",
    "CONTINUATION",
];

/// The type and payload length of an HTTP/2 frame.
pub struct FrameHeader {
    kind: u8,
    pub length: usize,
}

impl FrameHeader {
    /// Returns the header at the start of `bytes`, and the bytes after it. The payload may be incomplete.
    pub fn parse(bytes: &[u8]) -> Option<(FrameHeader, &[u8])> {
        let (head, rest) = bytes.split_at_checked(HEAD)?;
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        let kind = head[3];
        Some((FrameHeader { kind, length }, rest))
    }

    /// Returns the name of the frame's type, or `None` if the RFC does not define it.
    pub fn name(&self) -> Option<&'static str> {
        NAMES.get(usize::from(self.kind)).copied()
    }

    pub fn is_data(&self) -> bool {
        self.kind == DATA
    }
}

/// A complete frame, including its header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Frame(pub(super) Bytes);

impl Frame {
    /// Removes the next frame from `buffer`, or returns `None` if it is incomplete.
    pub(super) fn take(buffer: &mut BytesMut) -> Option<Frame> {
        let (FrameHeader { length, .. }, _) = FrameHeader::parse(buffer)?;
        let is_complete = buffer.len() >= HEAD + length;
        is_complete.then(|| Frame(buffer.split_to(HEAD + length).freeze()))
    }

    fn new(kind: u8, stream: u32, content: &[u8]) -> Frame {
        let mut bytes = BytesMut::with_capacity(HEAD + content.len());
        bytes.put_uint(content.len() as u64, 3);
        bytes.put_u8(kind);
        bytes.put_u8(0);
        bytes.put_u32(stream);
        bytes.put_slice(content);
        Frame(bytes.freeze())
    }

    /// Returns a frame that grows the flow control window of the connection by `more` bytes.
    pub(super) fn window_update(more: u32) -> Frame {
        Frame::new(WINDOW_UPDATE, 0, &more.to_be_bytes())
    }

    pub(super) fn kind(&self) -> u8 {
        self.0[3]
    }

    pub(super) fn has(&self, flag: u8) -> bool {
        self.0[4] & flag != 0
    }

    /// Returns the stream ID, which is 0 for the connection itself.
    pub(super) fn stream(&self) -> u32 {
        let bytes = [self.0[5] & 0x7f, self.0[6], self.0[7], self.0[8]];
        u32::from_be_bytes(bytes)
    }

    pub(super) fn content(&self) -> &[u8] {
        &self.0[HEAD..]
    }

    /// Rewrites a SETTINGS frame to disable the peer's header compression table, so that each of its header blocks
    /// can be decoded without the earlier ones. Other frames are returned unchanged.
    pub(super) fn without_table(self) -> Frame {
        if self.kind() != SETTINGS || self.has(ACK) {
            return self;
        }
        let settings = self.content().as_chunks::<SETTING>().0.iter();
        let others = settings.filter(|setting| setting[..2] != HEADER_TABLE_SIZE);
        let no_table = [&HEADER_TABLE_SIZE[..], &[0; 4]].concat();
        let all: Vec<u8> = others.flatten().copied().chain(no_table).collect();
        Frame::new(SETTINGS, 0, &all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn takes_only_complete_frames() {
        let frame = Frame::new(DATA, 5, b"hello");
        let mut buffer = BytesMut::new();
        for byte in &frame.0[..frame.0.len() - 1] {
            buffer.put_u8(*byte);
            assert_eq!(Frame::take(&mut buffer), None);
        }
        buffer.put_slice(b"o!");
        let taken = Frame::take(&mut buffer).unwrap();
        assert_eq!((taken.kind(), taken.stream()), (DATA, 5));
        assert_eq!((taken.content(), &buffer[..]), (&b"hello"[..], &b"!"[..]));
    }

    #[test]
    fn disables_header_table_and_keeps_other_settings() {
        let settings = [[0, 1, 0, 0, 16, 0], [0, 4, 0, 1, 0, 0]].concat();
        let changed = Frame::new(SETTINGS, 0, &settings).without_table();
        let expected = [[0, 4, 0, 1, 0, 0], [0, 1, 0, 0, 0, 0]].concat();
        assert_eq!(changed.content(), expected);
        let ping = Frame::new(6, 0, &[0; 8]);
        assert_eq!(ping.clone().without_table(), ping);
    }
}
