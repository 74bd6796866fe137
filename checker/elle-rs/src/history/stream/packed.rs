//! Decompresses histories, rejects archives, and decodes UTF-16.

use std::io::{self, BufReader, Cursor, Read};

pub(super) type Input = Box<dyn Read + Send>;

const BUFFER_BYTES: usize = 256 * 1024;

/// Decompresses gzip and zstd, which are detected from the first bytes.
pub(super) fn unpacked(mut input: impl Read + Send + 'static) -> io::Result<Input> {
    let mut magic = Vec::new();
    input.by_ref().take(4).read_to_end(&mut magic)?;
    let (is_gzip, is_zstd) = (
        magic.starts_with(&[0x1f, 0x8b]),
        magic == [0x28, 0xb5, 0x2f, 0xfd],
    );
    let input = Cursor::new(magic).chain(input);
    let buffered = |input| BufReader::with_capacity(BUFFER_BYTES, input);
    Ok(if is_gzip {
        Box::new(flate2::bufread::MultiGzDecoder::new(buffered(input)))
    } else if is_zstd {
        Box::new(zstd::stream::read::Decoder::with_buffer(buffered(input))?)
    } else {
        Box::new(input)
    })
}

/// Rejects archives and unsupported compression formats, with an error that names the format.
pub(super) fn reject_archive(start: &[u8]) -> io::Result<()> {
    const KNOWN: [(usize, &[u8], &str, &str); 9] = [
        (0, b"PK\x03\x04", "a zip archive", "unzip"),
        (0, b"\xfd7zXZ\0", "an xz-compressed file", "xz -dk"),
        (0, b"BZh", "a bzip2-compressed file", "bzip2 -dk"),
        (0, b"7z\xbc\xaf\x27\x1c", "a 7-Zip archive", "7z x"),
        (0, b"Rar!\x1a\x07", "a RAR archive", "unrar x"),
        (0, b"\x04\x22\x4d\x18", "an lz4-compressed file", "lz4 -dk"),
        (0, b"\x1f\x9d", "a compress (.Z) file", "uncompress -k"),
        (257, b"ustar", "a tar archive", "tar xf"),
        (0, b"JEPSEN", "a binary Jepsen test file", ""),
    ];
    let is = |&&(at, mark, ..): &&(usize, &[u8], &str, &str)| {
        start.get(at..).is_some_and(|bytes| bytes.starts_with(mark))
    };
    let Some((_, _, name, command)) = KNOWN.iter().find(is) else {
        return Ok(());
    };
    let hint = match *command {
        "" => "check the history.edn in the same directory instead".to_owned(),
        command => {
            format!("extract it first ({command} FILE), then check the history that it contains")
        }
    };
    let reason = format!("it is {name}, not a history; {hint}");
    Err(io::Error::new(io::ErrorKind::Unsupported, reason))
}

/// Converts the input to UTF-8 without a byte-order mark. `start` holds its first bytes.
pub(super) fn as_utf8(start: &mut Vec<u8>, rest: impl Read + Send + 'static) -> io::Result<Input> {
    // Histories start with ASCII, so zero bytes identify UTF-16 even without a byte-order mark.
    let (mark, big_endian) = match &start[..] {
        [0xff, 0xfe, 0, 0, ..]
        | [0, 0, 0xfe, 0xff, ..]
        | [1..=0x7f, 0, 0, 0, ..]
        | [0, 0, 0, 1..=0x7f, ..] => {
            let reason = "it is encoded in UTF-32; convert it to UTF-8 (iconv -f UTF-32 -t UTF-8)";
            return Err(io::Error::new(io::ErrorKind::Unsupported, reason));
        }
        [0xef, 0xbb, 0xbf, ..] => (3, None),
        [0xff, 0xfe, ..] => (2, Some(false)),
        [0xfe, 0xff, ..] => (2, Some(true)),
        [1..=0x7f, 0, 1..=0x7f, 0, ..] => (0, Some(false)),
        [0, 1..=0x7f, 0, 1..=0x7f, ..] => (0, Some(true)),
        _ => (0, None),
    };
    start.drain(..mark);
    let Some(big_endian) = big_endian else {
        return Ok(Box::new(rest));
    };
    let mut text = Utf16 {
        input: Cursor::new(std::mem::take(start)).chain(rest),
        big_endian,
        bytes: Vec::new(),
        text: Cursor::new(Vec::new()),
    };
    // Format detection uses the first bytes, so they must be decoded too.
    text.by_ref().take(DETECTION_BYTES).read_to_end(start)?;
    Ok(Box::new(text))
}

/// Converts a complete text to UTF-8 without a byte-order mark.
pub(crate) fn utf8(text: &[u8]) -> io::Result<Vec<u8>> {
    let mut text = text.to_vec();
    as_utf8(&mut text, io::empty())?.read_to_end(&mut text)?;
    Ok(text)
}

/// The number of bytes inspected to detect the format. It is large enough to see past a long leading comment.
pub(super) const DETECTION_BYTES: u64 = 64 * 1024;

/// Decodes UTF-16 to UTF-8.
struct Utf16<R> {
    input: R,
    big_endian: bool,
    /// The bytes of an incomplete character.
    bytes: Vec<u8>,
    text: Cursor<Vec<u8>>,
}

impl<R: Read> Utf16<R> {
    fn more(&mut self) -> io::Result<()> {
        let got = self
            .input
            .by_ref()
            .take(DETECTION_BYTES)
            .read_to_end(&mut self.bytes)?;
        let pairs = self.bytes.as_chunks::<2>().0.iter().map(|&pair| {
            if self.big_endian {
                u16::from_be_bytes(pair)
            } else {
                u16::from_le_bytes(pair)
            }
        });
        let mut units: Vec<u16> = pairs.collect();
        // A surrogate pair may span two blocks.
        if got > 0
            && units
                .last()
                .is_some_and(|unit| (0xd800..0xdc00).contains(unit))
        {
            units.pop();
        }
        self.bytes.drain(..2 * units.len());
        if got == 0 && !self.bytes.is_empty() {
            let reason = "the UTF-16 text stops in the middle of a character";
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, reason));
        }
        let text = String::from_utf16(&units)
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "invalid UTF-16"))?;
        self.text = Cursor::new(text.into_bytes());
        Ok(())
    }
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let got = self.text.read(buffer)?;
        if got > 0 || buffer.is_empty() {
            return Ok(got);
        }
        self.more()?;
        self.text.read(buffer)
    }
}
