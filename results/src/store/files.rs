//! Atomic file writes and file digests.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use keyquake_formats::file_version::FileVersion;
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
        let version = FileVersion::of(&file.metadata()?);
        if let Some(digest) = known().get(&version) {
            return Ok(digest.clone());
        }
        let digest = digest(file)?;
        if version.is_settled() {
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
    let data = fs::metadata(path).map_err(StoreError::io("read", path))?;
    let mut known = DIGESTS.lock().unwrap_or_else(PoisonError::into_inner);
    known.insert(FileVersion::of(&data), digest.to_owned());
    Ok(())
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
