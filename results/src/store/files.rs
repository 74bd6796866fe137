//! Atomic file writes and file digests.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use sha2::{Digest, Sha256};

use super::StoreError;

/// Writes a file atomically, so that readers see either the old or the new contents. It writes a temporary file in
/// the same directory, syncs it, and renames it.
pub fn write_atomically(path: &Path, bytes: &[u8]) -> Result<(), StoreError> {
    let mut name = path.file_name().unwrap_or_default().to_os_string();
    name.push(".tmp");
    let temp_path = path.with_file_name(name);
    let written = (|| -> io::Result<()> {
        let mut file = File::create(&temp_path)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&temp_path, path)
    })();
    written.map_err(|error| {
        // Report the original error, whether or not the incomplete file can be removed.
        let _ = fs::remove_file(&temp_path);
        StoreError::io("write", path)(error)
    })
}

/// Identifies one version of a file: device, inode, size, and ctime in nanoseconds.
type FileVersion = (u64, u64, u64, i128);

/// The minimum age, in nanoseconds, that a file must have for its digest to be cached. Timestamps are coarse, so a
/// newer file could be modified again without its ctime changing.
const SETTLED: i128 = 1_000_000_000;

/// A cache of file digests. Binaries are large, and every trial of a campaign needs the same digests.
static DIGESTS: Mutex<BTreeMap<FileVersion, String>> = Mutex::new(BTreeMap::new());

/// Returns the digest of a file as `sha256:` followed by the 64 hex digits that `sha256sum` prints.
///
/// Fails if the file cannot be read.
pub fn digest_file(path: &Path) -> Result<String, StoreError> {
    let failed = StoreError::io("read", path);
    let known = || DIGESTS.lock().unwrap_or_else(PoisonError::into_inner);
    let digest = (|| -> io::Result<_> {
        let file = File::open(path)?;
        let version = version(&file)?;
        if let Some(digest) = known().get(&version) {
            return Ok(digest.clone());
        }
        let digest = digest(file)?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        if now.is_ok_and(|now| now.as_nanos() as i128 - version.3 > SETTLED) {
            known().insert(version, digest.clone());
        }
        Ok(digest)
    })();
    digest.map_err(failed)
}

/// Adds an already known digest to the cache of [`digest_file`].
///
/// Fails if the file cannot be read.
pub fn cache_digest(path: &Path, digest: &str) -> Result<(), StoreError> {
    let version = File::open(path)
        .and_then(|file| version(&file))
        .map_err(StoreError::io("read", path))?;
    let mut known = DIGESTS.lock().unwrap_or_else(PoisonError::into_inner);
    known.insert(version, digest.to_owned());
    Ok(())
}

fn version(file: &File) -> io::Result<FileVersion> {
    let data = file.metadata()?;
    let changed = i128::from(data.ctime()) * 1_000_000_000 + i128::from(data.ctime_nsec());
    Ok((data.dev(), data.ino(), data.size(), changed))
}

/// Returns the digest of a reader's contents, in the format of [`digest_file`].
pub fn digest(mut content: impl Read) -> io::Result<String> {
    let mut hash = Sha256::new();
    let mut buffer = vec![0; 128 * 1024];
    loop {
        match content.read(&mut buffer)? {
            0 => break,
            n => hash.update(&buffer[..n]),
        }
    }
    Ok(format!("sha256:{}", hex::encode(hash.finalize())))
}
