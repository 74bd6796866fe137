//! Decompresses the input of a history, which may be plain, gzip or zstd.

use std::io::{self, BufReader, Chain, Cursor, Read};

const BUFFER_BYTES: usize = 256 * 1024;

type Rejoined<R> = Chain<Cursor<Vec<u8>>, R>;

/// Reading fails with `UnexpectedEof` if the compressed stream is truncated.
pub(super) enum Decompressed<R> {
    Plain(Rejoined<R>),
    Gzip(Box<flate2::bufread::MultiGzDecoder<BufReader<Rejoined<R>>>>),
    Zstd(Box<zstd::Decoder<'static, BufReader<Rejoined<R>>>>),
}

impl<R: Read> Decompressed<R> {
    /// Detects the compression format from the first bytes of the input.
    pub fn new(mut input: R) -> io::Result<Self> {
        let mut start = Vec::new();
        input.by_ref().take(4).read_to_end(&mut start)?;
        let input = Cursor::new(start.clone()).chain(input);
        let buffered = |input| BufReader::with_capacity(BUFFER_BYTES, input);
        Ok(match start[..] {
            [0x1f, 0x8b, ..] => Self::Gzip(Box::new(flate2::bufread::MultiGzDecoder::new(
                buffered(input),
            ))),
            [0x28, 0xb5, 0x2f, 0xfd] => {
                Self::Zstd(Box::new(zstd::Decoder::with_buffer(buffered(input))?))
            }
            _ => Self::Plain(input),
        })
    }
}

impl<R: Read> Read for Decompressed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(input) => input.read(buffer),
            Self::Gzip(input) => input.read(buffer),
            Self::Zstd(input) => input.read(buffer),
        }
    }
}
