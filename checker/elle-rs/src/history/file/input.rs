//! Treats a truncated compressed file as a torn history, and keeps the part that was decompressed.

use std::io::{self, Read};

use crate::history::decompressed::Decompressed;

pub(super) struct Input<R> {
    from: Decompressed<R>,
    /// Whether the compressed stream is truncated.
    pub is_cut: bool,
}

impl<R: Read> Input<R> {
    pub fn new(input: R) -> io::Result<Self> {
        Ok(Input {
            from: Decompressed::new(input)?,
            is_cut: false,
        })
    }
}

impl<R: Read> Read for Input<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.from.read(buffer) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                self.is_cut = true;
                Ok(0)
            }
            read => read,
        }
    }
}
