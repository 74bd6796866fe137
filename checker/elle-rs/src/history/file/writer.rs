//! Writes a history incrementally, as compressed chunks that are only ever appended.

use std::io;

use super::{
    CHUNK_BYTES_MAX, CHUNK_RAW_BYTES, ChunkHeader, EVENT_BYTES_MAX, MAGIC, VERSION, ZSTD_LEVEL,
};
use crate::history::Event;

/// Appends events to a history.
///
/// Events are buffered in memory until a chunk is full (about 256 KiB uncompressed) or [`Writer::flush`] is called.
/// Dropping the writer without calling [`Writer::finish`] loses the buffered events. After an error, all further
/// calls fail, because a partially written chunk must remain the last in the file.
pub struct Writer<W: io::Write> {
    out: W,
    raw: Vec<u8>,
    packed: Vec<u8>,
    packer: zstd::bulk::Compressor<'static>,
    broken: bool,
}

impl<W: io::Write> Writer<W> {
    /// Starts a new history by writing the magic bytes and the version.
    pub fn new(mut out: W) -> io::Result<Self> {
        let mut header = [0; 12];
        header[..8].copy_from_slice(&MAGIC);
        header[8..].copy_from_slice(&VERSION.to_le_bytes());
        out.write_all(&header)?;
        Ok(Writer {
            out,
            raw: Vec::with_capacity(CHUNK_RAW_BYTES + 4096),
            packed: Vec::new(),
            packer: zstd::bulk::Compressor::new(ZSTD_LEVEL)?,
            broken: false,
        })
    }

    /// Buffers an event, and writes a chunk once the buffer is full.
    pub fn append(&mut self, event: &Event) -> io::Result<()> {
        self.refuse_if_broken()?;
        let before = self.raw.len();
        postcard::to_extend(event, &mut self.raw).map_err(|error| {
            self.broken = true;
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("failed to encode event {}: {error}", event.index()),
            )
        })?;
        if self.raw.len() - before > EVENT_BYTES_MAX {
            let bytes = self.raw.len() - before;
            self.raw.truncate(before);
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!(
                    "event {} is too large for a history ({bytes} bytes)",
                    event.index()
                ),
            ));
        }
        if self.raw.len() >= CHUNK_RAW_BYTES {
            self.cut()?;
        }
        Ok(())
    }

    /// Writes the buffered events as a chunk, however small, and flushes the underlying writer.
    pub fn flush(&mut self) -> io::Result<()> {
        self.refuse_if_broken()?;
        self.cut()?;
        self.out.flush().inspect_err(|_| self.broken = true)
    }

    /// Writes all buffered events and returns the underlying writer.
    pub fn finish(mut self) -> io::Result<W> {
        self.flush()?;
        Ok(self.out)
    }

    fn refuse_if_broken(&self) -> io::Result<()> {
        if self.broken {
            return Err(io::Error::other(
                "the history is closed because an earlier write failed",
            ));
        }
        Ok(())
    }

    /// Writes the buffered events as a chunk in a single call, so that a crash tears at most one chunk.
    fn cut(&mut self) -> io::Result<()> {
        if self.raw.is_empty() {
            return Ok(());
        }
        let result = self
            .pack()
            .and_then(|bytes| self.out.write_all(&self.packed[..bytes]));
        self.broken = result.is_err();
        self.raw.clear();
        result
    }

    /// Compresses the buffered events into a chunk at the start of `packed`. Returns the length of the chunk.
    fn pack(&mut self) -> io::Result<usize> {
        const HEADER: usize = super::CHUNK_HEADER_BYTES;
        let bound = HEADER + zstd::zstd_safe::compress_bound(self.raw.len());
        // The buffer never shrinks, so most chunks need no allocation or zeroing.
        if self.packed.len() < bound {
            self.packed.resize(bound, 0);
        }
        let length = self
            .packer
            .compress_to_buffer(&self.raw, &mut self.packed[HEADER..])?;
        let header = ChunkHeader {
            length: bounded(length)?,
            raw_length: bounded(self.raw.len())?,
            payload_crc: crc32c::crc32c(&self.packed[HEADER..HEADER + length]),
        };
        self.packed[..HEADER].copy_from_slice(&header.encode());
        Ok(HEADER + length)
    }
}

fn bounded(bytes: usize) -> io::Result<u32> {
    u32::try_from(bytes)
        .ok()
        .filter(|&n| n as usize <= CHUNK_BYTES_MAX)
        .ok_or_else(|| io::Error::other(format!("a chunk of {bytes} bytes is too large")))
}
