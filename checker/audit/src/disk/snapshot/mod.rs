//! Parses snapshot files (`fsm-snap/%016x.fsm`).
//!
//! A file has a version 1 or 2 header (none in early releases), then either rows or a bundle of tables, and finally a
//! CRC-32C of all preceding bytes.

mod bundle;

use std::ops::Range;
use std::path::Path;

use super::bytes::{Cursor, Read};
use super::{DiskContents, DiskError, Inflated, Row, Snapshot, Table, read_file};

const HEADER_1: &[u8; 8] = b"EKVTHLC1";
const HEADER_2: &[u8; 8] = b"EKVTHLC2";
const STREAM: &[u8; 8] = b"EKVPBBL1";
/// Like `STREAM`, but the rows end with an empty key and a SHA-256 digest.
const TERMINATED_STREAM: &[u8; 8] = b"EKVPBBL2";
const TERMINATOR_BYTES: usize = 8 + 32;
const CRC_BYTES: usize = 4;
/// The unit in which a file system writes cached data to disk.
const PAGE_BYTES: usize = 4096;
/// The valid sizes of a version 2 header, excluding its length field.
const HEADER_2_BYTES: std::ops::RangeInclusive<usize> = 16..=1024;

/// The contents of a snapshot file.
#[derive(Default)]
pub(super) struct Content {
    /// The header version, or 0 if there is no header.
    pub(super) version: u8,
    /// The log index at which Raft log encryption was enabled, or 0 if the header is older than version 2.
    pub(super) cutover: u64,
    /// The rows, each with the file offset of its value.
    pub(super) rows: Vec<Row>,
    /// Whether the trailing checksum matches.
    pub(super) checksum_matches: bool,
    /// The decompressed blocks of the bundled tables.
    pub(super) inflated: Vec<Inflated>,
    pub(super) deletions: u64,
    /// The offset and description of each corruption in the bundled tables.
    pub(super) damage: Vec<(u64, String)>,
    /// Descriptions of unsupported parts of the bundled tables.
    pub(super) unread: Vec<String>,
}

/// Parses a snapshot file.
///
/// # Errors
/// Fails if the file is malformed. A checksum mismatch alone is not an error, so that the rows can still be checked.
pub(super) fn parse(file: &[u8]) -> Read<Content> {
    let body_bytes = file
        .len()
        .checked_sub(CRC_BYTES)
        .ok_or("the snapshot is too short")?;
    let (body, crc) = file.split_at(body_bytes);
    let checksum_matches = crc == crc32c::crc32c(body).to_be_bytes();
    let (mut content, cut) = stream(body, false)?;
    content.checksum_matches = checksum_matches;
    match cut {
        // If the checksum is wrong, malformed rows are expected, so keep the readable ones.
        Some(what) if checksum_matches => Err(what),
        _ => Ok(content),
    }
}

/// Parses a snapshot stream as far as possible. Also returns the error that stopped it, if any. If the file
/// `is_unfinished`, it was never synced, so rows that a power loss may have damaged are omitted.
///
/// # Errors
/// Fails if the stream is malformed before the first row.
fn stream(body: &[u8], is_unfinished: bool) -> Read<(Content, Option<String>)> {
    let mut cursor = Cursor::new(body);
    let mut content = header(body, &mut cursor)?;
    let kind = cursor.take(STREAM.len())?;
    if kind == bundle::MAGIC {
        let cut = bundle::parse(&mut cursor, &mut content).err();
        return Ok((content, cut));
    }
    if kind != STREAM && kind != TERMINATED_STREAM {
        return Err("unknown snapshot payload format".to_owned());
    }
    cursor.take(8)?;
    while !cursor.is_done() {
        let start = cursor.at();
        let rest = &body[start..];
        // A file that was being received may already have its checksum.
        let is_end = rest.starts_with(&[0; 8]) && rest.len() <= TERMINATOR_BYTES + CRC_BYTES;
        if kind == TERMINATED_STREAM && is_end {
            break;
        }
        let row = item(&mut cursor).and_then(|key| Ok((key, item(&mut cursor)?)));
        let (key, value) = match row {
            Ok((key, value)) => (key.to_vec(), value.to_vec()),
            Err(what) => return Ok((content, Some(what))),
        };
        if is_unfinished {
            let may_be_damaged = may_have_lost_bytes(body, start..cursor.at());
            // If a power loss zeroed the length of a key or value, the following rows cannot be located.
            if key.is_empty() || (value.is_empty() && may_be_damaged) {
                return Ok((
                    content,
                    Some(format!("the row at byte {start} never reached the disk")),
                ));
            }
            if may_be_damaged {
                continue;
            }
        }
        let offset = Some((cursor.at() - value.len()) as u64);
        content.rows.push(Row {
            encoded_key: None,
            key,
            value,
            offset,
            seq: 0,
        });
    }
    Ok((content, None))
}

/// Checks whether a power loss may have zeroed part of this range. If a page of an appended file was not written
/// completely, it reads as zeros from some offset to its end, even if later pages were written.
fn may_have_lost_bytes(file: &[u8], range: Range<usize>) -> bool {
    let mut crossed =
        ((range.start + 1).next_multiple_of(PAGE_BYTES)..range.end).step_by(PAGE_BYTES);
    let last_page_end = range.end.next_multiple_of(PAGE_BYTES).min(file.len());
    crossed.any(|page_end| file[page_end - 1] == 0)
        || file[range.end - 1..last_page_end]
            .iter()
            .all(|byte| *byte == 0)
}

fn header(body: &[u8], cursor: &mut Cursor<'_>) -> Read<Content> {
    let (version, cutover) = match body.get(..8) {
        Some(magic) if magic == HEADER_1 => {
            cursor.take(16)?;
            (1, 0)
        }
        Some(magic) if magic == HEADER_2 => {
            cursor.take(8)?;
            let length = usize::from(cursor.u16_big()?);
            if !HEADER_2_BYTES.contains(&length) {
                return Err(format!("invalid snapshot header length {length}"));
            }
            let mut fields = Cursor::new(cursor.take(length)?);
            fields.u64_big()?;
            (2, fields.u64_big()?)
        }
        Some(magic) if magic == STREAM || magic == bundle::MAGIC => (0, 0),
        _ => return Err("unknown snapshot header version".to_owned()),
    };
    Ok(Content {
        version,
        cutover,
        ..Content::default()
    })
}

fn item<'a>(cursor: &mut Cursor<'a>) -> Read<&'a [u8]> {
    let length = usize::try_from(cursor.u64_little()?);
    cursor.take(length.map_err(|_| {
        format!(
            "the item length before byte {} is out of range",
            cursor.at()
        )
    })?)
}

impl DiskContents {
    /// Reads every snapshot in a directory. A killed node may leave a truncated temporary file, which is read as far
    /// as possible.
    pub(super) fn snapshots(&mut self, dir: &Path) {
        let paths = self.paths_in(dir);
        for path in paths.iter().filter(|path| path.is_file()) {
            match path.extension().and_then(|extension| extension.to_str()) {
                Some("fsm") => match read(path) {
                    Ok((snapshot, unread)) => {
                        self.snapshots.push(snapshot);
                        unread.into_iter().for_each(|what| self.form(path, what));
                    }
                    Err(error) => self.gaps.push(error),
                },
                _ => self.partial_snapshot(path),
            }
        }
    }

    /// Reads an unfinished snapshot. Its rows are checked, but its header is not.
    pub(super) fn partial_snapshot(&mut self, path: &Path) {
        let Some(file) = self.file(path) else { return };
        match stream(&file, true) {
            Ok((content, cut)) => {
                let at = file.len() as u64;
                self.cut(
                    path,
                    cut.map(|what| (at, format!("unfinished snapshot: {what}"))),
                );
                self.partial_snapshots.push(content.table(path));
            }
            Err(what) => self.cut(path, Some((0, format!("unfinished snapshot: {what}")))),
        }
    }
}

impl Content {
    fn table(self, path: &Path) -> Table {
        Table {
            rows: self.rows,
            bare: self.deletions,
            inflated: self.inflated,
            ..Table::at(path, false)
        }
    }
}

fn read(path: &Path) -> Result<(Snapshot, Vec<String>), DiskError> {
    let form = |what| DiskError::Form {
        path: path.to_owned(),
        what,
    };
    let stem = path.file_stem().and_then(|stem| stem.to_str());
    let index = u64::from_str_radix(stem.unwrap_or_default(), 16)
        .map_err(|_| form("the snapshot's file name is not a log index".to_owned()))?;
    let mut content = parse(&read_file(path)?).map_err(form)?;
    let unread = std::mem::take(&mut content.unread);
    let snapshot = Snapshot {
        index,
        version: content.version,
        cutover: content.cutover,
        checksum_matches: content.checksum_matches,
        damage: std::mem::take(&mut content.damage),
        table: content.table(path),
    };
    Ok((snapshot, unread))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complete_snapshot(head: &[u8], rows: &[(&[u8], &[u8])]) -> Vec<u8> {
        let mut file = [head, &STREAM[..], &[0; 8]].concat();
        for item in rows.iter().flat_map(|(key, value)| [*key, *value]) {
            file.extend_from_slice(&(item.len() as u64).to_le_bytes());
            file.extend_from_slice(item);
        }
        let crc = crc32c::crc32c(&file);
        file.extend_from_slice(&crc.to_be_bytes());
        file
    }

    fn version_2(cutover: u64, more: usize) -> Vec<u8> {
        let length = (16 + more) as u16;
        let more = vec![0xee; more];
        [
            &HEADER_2[..],
            &length.to_be_bytes(),
            &[0; 8],
            &cutover.to_be_bytes(),
            &more,
        ]
        .concat()
    }

    #[test]
    fn reads_both_header_versions() {
        let rows: &[(&[u8], &[u8])] = &[(b"k1", b"v"), (b"k2", b"")];
        let old = parse(&complete_snapshot(&[&HEADER_1[..], &[0; 8]].concat(), rows)).unwrap();
        assert_eq!(
            (old.version, old.cutover, old.checksum_matches),
            (1, 0, true)
        );
        for more in [0, 10, 1008] {
            let file = complete_snapshot(&version_2(77, more), rows);
            let new = parse(&file).unwrap();
            assert_eq!((new.version, new.cutover), (2, 77));
            let found: Vec<_> = new
                .rows
                .iter()
                .map(|row| (&row.key[..], &row.value[..]))
                .collect();
            assert_eq!(found, rows);
            let at = new.rows[0].offset.unwrap() as usize;
            assert_eq!(file[at], b'v');
        }
    }

    #[test]
    fn terminator_is_not_a_row() {
        let mut body = complete_snapshot(&version_2(1, 48), &[(b"key", b"value")]);
        body.truncate(body.len() - CRC_BYTES);
        let magic = version_2(1, 48).len();
        body[magic..magic + 8].copy_from_slice(TERMINATED_STREAM);
        body.extend([0; 8].into_iter().chain([0xab; 32]));
        for is_unfinished in [false, true] {
            let (content, cut) = stream(&body, is_unfinished).unwrap();
            assert_eq!((content.rows.len(), cut), (1, None));
        }
    }

    #[test]
    fn unfinished_snapshot_yields_no_row_that_a_power_loss_damaged() {
        let value = [0xab; 300];
        let mut intact = complete_snapshot(&version_2(1, 0), &[(&b"key"[..], &value[..]); 40]);
        intact.truncate(intact.len() - CRC_BYTES);
        assert_eq!(stream(&intact, true).unwrap().0.rows.len(), 40);
        let header_bytes = complete_snapshot(&version_2(1, 0), &[]).len() - CRC_BYTES;
        let row_bytes = (intact.len() - header_bytes) / 40;
        for from in PAGE_BYTES..intact.len() {
            let mut file = intact.clone();
            let to = (from + 1).next_multiple_of(PAGE_BYTES).min(file.len());
            file[from..to].fill(0);
            let rows = stream(&file, true).unwrap().0.rows;
            assert!(
                rows.iter()
                    .all(|row| row.key == b"key" && row.value == value),
                "zeros from byte {from}"
            );
            assert!(
                rows.len() >= (from - header_bytes) / row_bytes,
                "zeros from byte {from}"
            );
        }
    }

    #[test]
    fn reports_corruption() {
        let file = complete_snapshot(&version_2(77, 0), &[(b"key", b"value")]);
        for length in 0..file.len() - 4 {
            let cut = parse(&file[..length]);
            assert!(
                cut.map_or(true, |content| !content.checksum_matches),
                "{length}"
            );
        }
        let mut flipped = file.clone();
        let last = flipped.len() - 6;
        flipped[last] ^= 1;
        assert!(!parse(&flipped).unwrap().checksum_matches);
        assert!(parse(&complete_snapshot(&version_2(1, 1009), &[])).is_err());
        assert!(parse(&complete_snapshot(b"EKVTHLC3........", &[])).is_err());
        let mut endless = complete_snapshot(&version_2(1, 0), &[(b"key", b"value")]);
        let at = endless.len() - 4 - 5 - 8;
        endless[at..at + 8].fill(0xff);
        assert!(
            parse(&endless)
                .is_ok_and(|content| content.rows.is_empty() && !content.checksum_matches)
        );
        let crc = crc32c::crc32c(&endless[..endless.len() - 4]).to_be_bytes();
        let end = endless.len() - 4;
        endless[end..].copy_from_slice(&crc);
        assert!(
            parse(&endless).is_err(),
            "a valid checksum must not hide a malformed row"
        );
    }
}
