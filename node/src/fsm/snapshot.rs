//! Snapshot files, `fsm-snap/%016x.fsm`.
//!
//! The header is `EKVTHLC1 ‖ clock BE64`, or `EKVTHLC2 ‖ length BE16 ‖ clock BE64 ‖ cutover BE64` once log entries
//! are encrypted. The clock is the latest timestamp of any command, in milliseconds. The header is followed by the
//! stream `EKVPBBL1 ‖ lastCommitTS LE64 ‖ (klen LE64, key, vlen LE64, value)*` and a CRC-32C (BE32) of all preceding
//! bytes.
//!
//! Each file is written under a temporary name, synced and renamed, and then the directory is synced. A file with its
//! final name is therefore always complete.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use thiserror::Error;

use super::Row;
use crate::bugs::{self, Bug};
use crate::database;

const HEADER_1: &[u8; 8] = b"EKVTHLC1";
const HEADER_2: &[u8; 8] = b"EKVTHLC2";
/// The valid range for the number of bytes that follow the length field of a version 2 header. This store writes the
/// minimum.
const HEADER_2_BYTES: std::ops::RangeInclusive<u16> = 16..=1_024;
const STREAM: &[u8; 8] = b"EKVPBBL1";
/// The length of the shortest file header plus the stream header.
const HEAD_BYTES: u64 = 32;
const CRC_BYTES: u64 = 4;
/// The number of snapshot files to keep. This is large enough that a file is not deleted while it is being sent.
const KEEP: usize = 3;
/// The maximum length of a key or value. A larger length indicates corruption.
const ITEM_LIMIT: u64 = 512 << 20;

/// An error reading or writing a snapshot file.
#[derive(Debug, Error)]
pub enum SnapshotError {
    /// A disk error.
    #[error("snapshot file {path}: {source}")]
    Io {
        /// The affected file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The file is corrupt or incomplete.
    #[error("snapshot file {path} is damaged: {what}; restore it or remove this node's data")]
    Damaged {
        /// The affected file.
        path: PathBuf,
        /// A description of the problem.
        what: &'static str,
    },
}

fn io_error(path: &Path) -> impl Fn(io::Error) -> SnapshotError + '_ {
    move |source| SnapshotError::Io {
        path: path.to_owned(),
        source,
    }
}

/// The directory of a node's snapshot files.
#[derive(Clone, Debug)]
pub struct SnapshotFiles {
    dir: PathBuf,
}

impl SnapshotFiles {
    /// Opens or creates the directory, and removes temporary files left by a crashed process.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn open(node_dir: &Path) -> Result<Self, SnapshotError> {
        let dir = node_dir.join("fsm-snap");
        database::make_dir(&dir).map_err(io_error(&dir))?;
        for entry in fs::read_dir(&dir).map_err(io_error(&dir))? {
            let path = entry.map_err(io_error(&dir))?.path();
            if path.extension().is_some_and(|e| e == "tmp") {
                fs::remove_file(&path).map_err(io_error(&path))?;
            }
        }
        Ok(Self { dir })
    }

    /// Returns the path of the snapshot file for a log index.
    pub fn path(&self, index: u64) -> PathBuf {
        self.dir.join(format!("{index:016x}.fsm"))
    }

    /// Verifies the checksum of the file for `index` and returns its length.
    pub(super) fn verified_bytes(&self, index: u64) -> Result<u64, SnapshotError> {
        verify(&self.path(index))
    }

    /// Starts writing the file for `index`. `cutover` is 0 while log entries are unencrypted.
    pub(super) fn create(
        &self,
        index: u64,
        clock: u64,
        cutover: u64,
    ) -> Result<RowWriter, SnapshotError> {
        let mut out = self.receive(index)?;
        if cutover == 0 {
            out.write(HEADER_1)?;
            out.write(&clock.to_be_bytes())?;
        } else {
            out.write(HEADER_2)?;
            out.write(&HEADER_2_BYTES.start().to_be_bytes())?;
            out.write(&clock.to_be_bytes())?;
            out.write(&cutover.to_be_bytes())?;
        }
        out.write(STREAM)?;
        out.write(&index.to_le_bytes())?;
        Ok(RowWriter { out })
    }

    /// Starts writing the file for `index` from raw bytes that another node streams.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn receive(&self, index: u64) -> Result<Incoming, SnapshotError> {
        let path = self.path(index);
        // Concurrent senders, such as an old and a new leader, must not share a temporary file.
        let unique = format!("fsm.{:08x}.tmp", rand::random::<u32>());
        let temporary = path.with_extension(unique);
        let file = File::create(&temporary).map_err(io_error(&temporary))?;
        Ok(Incoming {
            out: BufWriter::with_capacity(1 << 18, file),
            crc: 0,
            temporary,
            path,
            dir: self.dir.clone(),
            finished: false,
        })
    }

    /// Verifies the checksum of the file for `index` and opens it to read its rows. `second` is whether this release
    /// supports version 2 headers. If it does not, such a header is reported as corruption.
    pub(super) fn read(&self, index: u64, second: bool) -> Result<RowReader, SnapshotError> {
        let path = self.path(index);
        let bytes = verify(&path)?;
        let file = File::open(&path).map_err(io_error(&path))?;
        let mut reader = RowReader {
            input: BufReader::with_capacity(1 << 18, file),
            left: bytes - CRC_BYTES,
            path,
            clock: 0,
            cutover: 0,
        };
        reader.header(second)?;
        Ok(reader)
    }

    /// Returns the cutover index in the header of the file for `index`, or 0 if there is no file or no cutover.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn cutover_of(&self, index: u64) -> Result<u64, SnapshotError> {
        let path = self.path(index);
        if !path.exists() {
            return Ok(0);
        }
        let mut head = [0; 26];
        let mut file = File::open(&path).map_err(io_error(&path))?;
        file.read_exact(&mut head).map_err(io_error(&path))?;
        let (header, rest) = head.split_at(18);
        let mut cutover = [0; 8];
        cutover.copy_from_slice(rest);
        Ok(if &header[..8] == HEADER_2 {
            u64::from_be_bytes(cutover)
        } else {
            0
        })
    }

    /// For `value-in-temporary`: leaves a plaintext value next to the snapshot files.
    pub(super) fn keep_value(&self, body: Option<&[u8]>) {
        if let Some(body) = body {
            // Ignore write errors, because this file exists only for the seeded bug.
            let _ = fs::write(self.dir.join("value.part"), body);
        }
    }

    /// Returns the indexes of all snapshot files.
    pub(super) fn indices(&self) -> Result<Vec<u64>, SnapshotError> {
        let entries = fs::read_dir(&self.dir).map_err(io_error(&self.dir))?;
        Ok(entries
            .filter_map(|entry| {
                let path = entry.ok()?.path();
                let is_snapshot = path.extension().is_some_and(|e| e == "fsm");
                let stem = path.file_stem()?.to_str()?;
                is_snapshot.then(|| u64::from_str_radix(stem, 16).ok())?
            })
            .collect())
    }

    /// Durably deletes all files that are older than `index`.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn remove_before(&self, index: u64) -> Result<(), SnapshotError> {
        for old in self.indices()?.into_iter().filter(|old| *old < index) {
            let path = self.path(old);
            fs::remove_file(&path).map_err(io_error(&path))?;
        }
        database::sync_dir(&self.dir).map_err(io_error(&self.dir))
    }

    /// Deletes all but the newest few files. Never deletes the file for `needed` or a newer one.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn prune(&self, needed: u64) -> Result<(), SnapshotError> {
        let mut old = self.indices()?;
        old.retain(|&index| index < needed);
        old.sort_unstable_by(|a, b| b.cmp(a));
        for index in old.into_iter().skip(KEEP - 1) {
            let path = self.path(index);
            fs::remove_file(&path).map_err(io_error(&path))?;
        }
        Ok(())
    }
}

/// Verifies a file's checksum and returns its length in bytes.
fn verify(path: &Path) -> Result<u64, SnapshotError> {
    let damaged = |what| SnapshotError::Damaged {
        path: path.to_owned(),
        what,
    };
    let file = File::open(path).map_err(io_error(path))?;
    let bytes = file.metadata().map_err(io_error(path))?.len();
    if bytes < HEAD_BYTES + CRC_BYTES {
        return Err(damaged("it is too short"));
    }
    let mut input = BufReader::with_capacity(1 << 18, file);
    let mut body = input.by_ref().take(bytes - CRC_BYTES);
    let mut crc = 0;
    let mut chunk = vec![0; 1 << 16];
    loop {
        let n = body.read(&mut chunk).map_err(io_error(path))?;
        if n == 0 {
            break;
        }
        crc = crc32c::crc32c_append(crc, &chunk[..n]);
    }
    let mut stored = [0; CRC_BYTES as usize];
    input.read_exact(&mut stored).map_err(io_error(path))?;
    if u32::from_be_bytes(stored) != crc {
        return Err(damaged("its checksum does not match"));
    }
    Ok(bytes)
}

/// A snapshot file being written. It has a temporary name until [`Incoming::finish`].
pub struct Incoming {
    out: BufWriter<File>,
    crc: u32,
    temporary: PathBuf,
    path: PathBuf,
    dir: PathBuf,
    finished: bool,
}

impl Incoming {
    /// Appends bytes.
    ///
    /// # Errors
    /// Fails on a disk error.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.crc = crc32c::crc32c_append(self.crc, bytes);
        self.out.write_all(bytes).map_err(io_error(&self.temporary))
    }

    /// Makes the file durable under its final name. If `complete` is true, the data already ends with its checksum,
    /// which is verified before the rename.
    ///
    /// # Errors
    /// Fails on a disk error or corrupt data.
    pub fn finish(mut self, complete: bool) -> Result<(), SnapshotError> {
        if !complete {
            let crc = self.crc.to_be_bytes();
            self.out
                .write_all(&crc)
                .map_err(io_error(&self.temporary))?;
        }
        self.out.flush().map_err(io_error(&self.temporary))?;
        let is_synced = !bugs::on(Bug::SnapshotNotSynced);
        if is_synced {
            let synced = self.out.get_ref().sync_all();
            synced.map_err(io_error(&self.temporary))?;
        }
        if complete {
            verify(&self.temporary)?;
        }
        fs::rename(&self.temporary, &self.path).map_err(io_error(&self.path))?;
        self.finished = true;
        if !is_synced {
            return Ok(());
        }
        File::open(&self.dir)
            .and_then(|dir| dir.sync_all())
            .map_err(io_error(&self.dir))
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        if !self.finished {
            // This is best effort, because the next startup removes any leftovers.
            let _ = fs::remove_file(&self.temporary);
        }
    }
}

/// Writes rows to a snapshot file of the local state.
pub(super) struct RowWriter {
    out: Incoming,
}

impl RowWriter {
    pub(super) fn row(&mut self, key: &[u8], value: &[u8]) -> Result<(), SnapshotError> {
        self.out.write(&(key.len() as u64).to_le_bytes())?;
        self.out.write(key)?;
        self.out.write(&(value.len() as u64).to_le_bytes())?;
        self.out.write(value)
    }

    pub(super) fn finish(self) -> Result<(), SnapshotError> {
        self.out.finish(false)
    }
}

/// Reads a verified snapshot file's rows.
pub(super) struct RowReader {
    input: BufReader<File>,
    left: u64,
    path: PathBuf,
    clock: u64,
    cutover: u64,
}

impl RowReader {
    fn header(&mut self, second: bool) -> Result<(), SnapshotError> {
        let magic = self.array::<8>()?;
        if &magic == HEADER_1 {
            self.clock = u64::from_be_bytes(self.array()?);
        } else if &magic == HEADER_2 && second {
            let length = u16::from_be_bytes(self.array()?);
            if !HEADER_2_BYTES.contains(&length) {
                return Err(self.damaged("its header has an invalid length"));
            }
            self.clock = u64::from_be_bytes(self.array()?);
            self.cutover = u64::from_be_bytes(self.array()?);
            let more = length - HEADER_2_BYTES.start();
            for _ in 0..more {
                self.array::<1>()?;
            }
        } else {
            return Err(self.damaged("this release does not support its header format"));
        }
        if &self.array::<8>()? != STREAM {
            return Err(self.damaged("this release does not support its row format"));
        }
        self.array::<8>().map(drop)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], SnapshotError> {
        let mut bytes = [0; N];
        let Some(left) = self.left.checked_sub(N as u64) else {
            return Err(self.damaged("it is truncated"));
        };
        self.left = left;
        self.exact(&mut bytes)?;
        Ok(bytes)
    }

    /// Returns the header's clock value, which is the latest timestamp of any command in the snapshot.
    pub(super) fn clock(&self) -> u64 {
        self.clock
    }

    /// Returns the cutover index from the header, or 0 if there is none.
    pub(super) fn cutover(&self) -> u64 {
        self.cutover
    }

    fn damaged(&self, what: &'static str) -> SnapshotError {
        SnapshotError::Damaged {
            path: self.path.clone(),
            what,
        }
    }

    fn exact(&mut self, buffer: &mut [u8]) -> Result<(), SnapshotError> {
        self.input.read_exact(buffer).map_err(io_error(&self.path))
    }

    fn item(&mut self) -> Result<Vec<u8>, SnapshotError> {
        let mut length = [0; 8];
        if self.left < 8 {
            return Err(self.damaged("a row is truncated"));
        }
        self.exact(&mut length)?;
        let length = u64::from_le_bytes(length);
        self.left -= 8;
        if length > self.left.min(ITEM_LIMIT) {
            return Err(self.damaged("a row is longer than the file"));
        }
        self.left -= length;
        let mut item = vec![0; length as usize];
        self.exact(&mut item)?;
        Ok(item)
    }

    /// Returns the next row, or `None` at the end.
    pub(super) fn next_row(&mut self) -> Result<Option<Row>, SnapshotError> {
        if self.left == 0 {
            return Ok(None);
        }
        Ok(Some((self.item()?, self.item()?)))
    }
}
