//! Rejects archives, and decodes UTF-16.

use std::io::{self, BufReader, Cursor, Read};

use encoding_rs::Encoding;
use encoding_rs_rw::DecodingReader;

pub(super) type Input = Box<dyn Read + Send>;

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

/// Rejects text in an unsupported encoding, in which ASCII characters come with zero bytes. A log that was truncated
/// while it was open starts with zeros only.
pub(super) fn reject_wide_text(start: &[u8]) -> io::Result<()> {
    if !start
        .first_chunk::<4>()
        .is_some_and(|start| start.contains(&0) && *start != [0; 4])
    {
        return Ok(());
    }
    let reason = "it has zero bytes, like UTF-32, or UTF-16 without a byte-order mark; convert it to UTF-8 with iconv";
    Err(io::Error::new(io::ErrorKind::Unsupported, reason))
}

/// Converts input that has a byte-order mark to UTF-8 without it. `start` holds its first bytes.
pub(super) fn as_utf8(start: &mut Vec<u8>, rest: Input) -> io::Result<Input> {
    let Some((encoding, _)) = Encoding::for_bom(start) else {
        return Ok(rest);
    };
    let input = BufReader::new(Cursor::new(std::mem::take(start)).chain(rest));
    let mut text = DecodingReader::new(input, encoding.new_decoder_with_bom_removal());
    // Format detection uses the first bytes, so they must be decoded too.
    text.by_ref().take(DETECTION_BYTES).read_to_end(start)?;
    Ok(Box::new(text))
}

/// Converts a complete text to UTF-8 without a byte-order mark.
pub(crate) fn utf8(text: &[u8]) -> io::Result<Vec<u8>> {
    let mut text = text.to_vec();
    as_utf8(&mut text, Box::new(io::empty()))?.read_to_end(&mut text)?;
    Ok(text)
}

/// The number of bytes inspected to detect the format. It is large enough to see past a long leading comment.
pub(super) const DETECTION_BYTES: u64 = 64 * 1024;
