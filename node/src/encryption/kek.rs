//! The key-encryption key (KEK), which is loaded from a file and wraps and unwraps data-encryption keys (DEKs).
//!
//! A wrapped DEK is `nonce(12) ‖ AES-256-GCM(KEK, nonce, DEK(32), no AAD) ‖ tag(16)`.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use aes_gcm::aead::{Aead, KeyInit};
use aes_gcm::{Aes256Gcm, Nonce};
use thiserror::Error;
use zeroize::Zeroizing;

use super::envelope::NONCE_BYTES;

/// The length of an unwrapped key.
pub const KEY_BYTES: usize = 32;
pub const WRAPPED_BYTES: usize = NONCE_BYTES + KEY_BYTES + 16;

/// An unwrapped data-encryption key. It is zeroed on drop.
pub type Dek = Zeroizing<[u8; KEY_BYTES]>;

/// An error loading the key-encryption key. Uses elastickv's error texts.
#[derive(Debug, Error)]
pub enum KekError {
    /// The file is unusable.
    #[error("failed to load KEK from {path} (--kekFile): {why}")]
    File { path: String, why: String },
    /// The URI or its environment variables are unusable.
    #[error("failed to load KEK from {uri} (--kekUri): {why}")]
    Uri { uri: String, why: String },
}

/// An error unwrapping a key.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum UnwrapError {
    /// The wrapped key has the wrong length.
    #[error("kek-unwrap: wrapped DEK has {0} bytes, want 60")]
    Length(usize),
    /// The key was wrapped with a different KEK or has been modified.
    #[error("kek-unwrap: wrapped DEK cannot be decrypted with this KEK")]
    DoesNotOpen,
    /// The KMS has not responded yet.
    #[error("kek-unwrap: waiting for the KMS")]
    Pending,
    /// The KMS is unreachable or denies access.
    #[error("ErrKMSUnavailable: {0}")]
    Unavailable(String),
}

impl UnwrapError {
    /// Returns true if a retry may succeed.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Pending | Self::Unavailable(_))
    }
}

/// A key-encryption key. It is never logged or written to disk.
pub struct Kek {
    cipher: Aes256Gcm,
    bytes: Dek,
}

impl Kek {
    /// Loads a KEK file, which must be a regular file of exactly 32 raw bytes that only its owner can access.
    ///
    /// # Errors
    /// See [`KekError`].
    pub fn load(path: &Path) -> Result<Self, KekError> {
        let failed = |why: String| KekError::File {
            path: path.display().to_string(),
            why,
        };
        let mut file = File::open(path).map_err(|error| failed(error.to_string()))?;
        let meta = file.metadata().map_err(|error| failed(error.to_string()))?;
        if !meta.is_file() {
            return Err(failed(format!("{path:?} is not a regular file")));
        }
        if meta.permissions().mode() & 0o077 != 0 {
            let mode = meta.permissions().mode() & 0o7777;
            return Err(failed(format!(
                "kek: file is group/world-accessible; require owner-only mode (it has {mode:04o})"
            )));
        }
        if meta.len() != KEY_BYTES as u64 {
            let bytes = meta.len();
            return Err(failed(format!(
                "kek: file {path:?} is {bytes} bytes, want exactly 32"
            )));
        }
        let mut bytes = Dek::default();
        file.read_exact(&mut bytes[..])
            .map_err(|error| failed(error.to_string()))?;
        Ok(Self {
            cipher: Aes256Gcm::new(&(*bytes).into()),
            bytes,
        })
    }

    /// Unwraps a key.
    ///
    /// # Errors
    /// See [`UnwrapError`].
    pub fn unwrap(&self, wrapped: &[u8]) -> Result<Dek, UnwrapError> {
        if wrapped.len() != WRAPPED_BYTES {
            return Err(UnwrapError::Length(wrapped.len()));
        }
        let (nonce, sealed) = wrapped.split_at(NONCE_BYTES);
        let nonce = Nonce::try_from(nonce).map_err(|_| UnwrapError::DoesNotOpen)?;
        let bare = self
            .cipher
            .decrypt(&nonce, sealed)
            .map(Zeroizing::new)
            .map_err(|_| UnwrapError::DoesNotOpen)?;
        let mut dek = Dek::default();
        dek.copy_from_slice(&bare);
        Ok(dek)
    }

    /// Wraps a key.
    ///
    /// # Errors
    /// Returns [`UnwrapError::DoesNotOpen`] if the cipher fails, which never happens for 32 bytes.
    pub fn wrap(&self, dek: &Dek) -> Result<Vec<u8>, UnwrapError> {
        let nonce: [u8; NONCE_BYTES] = rand::random();
        let sealed = self
            .cipher
            .encrypt(&nonce.into(), &dek[..])
            .map_err(|_| UnwrapError::DoesNotOpen)?;
        Ok([&nonce[..], &sealed].concat())
    }

    /// Returns the raw key bytes, so that a seeded bug can leak them.
    pub fn expose(&self) -> &[u8; KEY_BYTES] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{Permissions, set_permissions, write};

    use super::*;

    #[test]
    fn kek_file_must_be_32_bytes_and_owner_only() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("kek");
        let load = |bytes: usize, mode| {
            write(&path, vec![7; bytes]).expect("a file");
            set_permissions(&path, Permissions::from_mode(mode)).expect("a mode");
            Kek::load(&path)
                .map(drop)
                .map_err(|error| error.to_string())
        };
        assert_eq!(load(32, 0o600), Ok(()));
        for (bytes, mode) in [(31, 0o600), (33, 0o600), (0, 0o600), (32, 0o640)] {
            let error = load(bytes, mode).expect_err("no KEK");
            assert!(error.starts_with("failed to load KEK from"), "{error}");
            assert!(error.contains("--kekFile"), "{error}");
        }
        assert!(Kek::load(dir.path()).is_err());
        assert!(Kek::load(&dir.path().join("missing")).is_err());
    }
}
