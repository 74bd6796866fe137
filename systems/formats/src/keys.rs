//! Generates, stores, wraps and unwraps key-encryption and data-encryption keys.
//!
//! A wrapped key is `nonce(12) ‖ AES-256-GCM(KEK, nonce, key(32), no AAD) ‖ tag(16)`. It is 60 bytes long and safe to
//! expose. Unwrapped keys are zeroed on drop and never printed.

use std::collections::HashMap;
use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use aes_gcm::aead::{Aead, KeyInit};
use aes_gcm::{Aes256Gcm, Nonce};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use thiserror::Error;
use zeroize::Zeroizing;

const KEY_BYTES: usize = 32;
const NONCE_BYTES: usize = 12;
const WRAPPED_BYTES: usize = NONCE_BYTES + KEY_BYTES + 16;
/// The maximum length of a key that a KMS has wrapped.
const MAX_WRAPPED_BYTES: usize = 4096;

#[derive(Debug, Error)]
pub enum KeyError {
    #[error(
        "failed to load KEK from {path}: file is group/world-accessible (mode {mode:04o}); run `chmod 600` on it to \
         restrict it to its owner"
    )]
    Accessible { path: PathBuf, mode: u32 },
    #[error("failed to load KEK from {path}: file is {bytes} bytes, want exactly 32 raw bytes")]
    Length { path: PathBuf, bytes: u64 },
    #[error("failed to load KEK from {path}: it is not a regular file")]
    NotRegular { path: PathBuf },
    #[error("failed to load KEK from {path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    #[error("failed to write KEK to {path}: {source}; an existing key is never replaced")]
    Write { path: PathBuf, source: io::Error },
    #[error("failed to create the sidecar directory {path}: {source}")]
    Folder { path: PathBuf, source: io::Error },
    #[error("failed to get random bytes from the operating system: {0}")]
    Random(getrandom::Error),
    #[error("line {line} of the KMS record {path} is malformed")]
    Record { path: PathBuf, line: usize },
    #[error("a wrapped key must be between 60 and 4096 bytes long, but its length is {0}")]
    WrappedLength(usize),
    /// The key was wrapped with a different KEK or has been modified.
    #[error(
        "cannot unwrap the key with this KEK: the key is corrupt or belongs to another cluster"
    )]
    DoesNotOpen,
}

type KeyBytes = Zeroizing<[u8; KEY_BYTES]>;

fn random_key() -> Result<KeyBytes, KeyError> {
    let mut bytes = KeyBytes::default();
    getrandom::fill(&mut bytes[..]).map_err(KeyError::Random)?;
    Ok(bytes)
}

/// A key-encryption key.
pub struct Kek {
    bytes: KeyBytes,
    /// Maps each key that a KMS has wrapped to the unwrapped key and the version of the KMS's KEK.
    recorded: HashMap<Vec<u8>, (KeyBytes, u64)>,
}

/// An unwrapped data-encryption key.
#[derive(PartialEq, Eq)]
pub struct Dek(KeyBytes);

impl fmt::Debug for Kek {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Kek(hidden)")
    }
}

impl fmt::Debug for Dek {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Dek(hidden)")
    }
}

impl Dek {
    /// Generates a key from the operating system's RNG.
    pub fn generate() -> Result<Dek, KeyError> {
        random_key().map(Dek)
    }

    pub fn from_bytes(bytes: &[u8; KEY_BYTES]) -> Dek {
        Dek(Zeroizing::new(*bytes))
    }

    /// Returns the raw bytes, for decrypting envelopes or scanning for leaks. Any copies should be short-lived.
    pub fn expose(&self) -> &[u8; KEY_BYTES] {
        &self.0
    }
}

impl Kek {
    /// Generates a key from the operating system's RNG.
    pub fn generate() -> Result<Kek, KeyError> {
        random_key().map(|bytes| Kek::from_bytes(&bytes))
    }

    pub fn from_bytes(bytes: &[u8; KEY_BYTES]) -> Kek {
        Kek {
            bytes: Zeroizing::new(*bytes),
            recorded: HashMap::new(),
        }
    }

    /// Loads a key file with the same rules as the store: it must be a regular file of exactly 32 raw bytes that only
    /// its owner can access.
    pub fn load(path: &Path) -> Result<Kek, KeyError> {
        Kek::load_unless(path, 0o077)
    }

    /// Loads a key file with any permissions, because copies and archives of a run don't preserve them.
    pub fn load_stored(path: &Path) -> Result<Kek, KeyError> {
        Kek::load_unless(path, 0)
    }

    fn load_unless(path: &Path, forbidden_mode: u32) -> Result<Kek, KeyError> {
        let owned = || path.to_owned();
        let unreadable = |source| KeyError::Read {
            path: path.to_owned(),
            source,
        };
        // Check the type before opening, because opening a pipe would block until it has a writer.
        let about = fs::metadata(path).map_err(unreadable)?;
        if !about.is_file() {
            return Err(KeyError::NotRegular { path: owned() });
        }
        let mut file = File::open(path).map_err(unreadable)?;
        let about = file.metadata().map_err(unreadable)?;
        let mode = about.permissions().mode() & 0o7777;
        if mode & forbidden_mode != 0 {
            return Err(KeyError::Accessible {
                path: owned(),
                mode,
            });
        }
        if about.len() != KEY_BYTES as u64 {
            return Err(KeyError::Length {
                path: owned(),
                bytes: about.len(),
            });
        }
        let mut bytes = KeyBytes::default();
        file.read_exact(&mut bytes[..]).map_err(unreadable)?;
        Ok(Kek::from_bytes(&bytes))
    }

    /// Loads the file in which a run's KMS recorded the keys that it wrapped, so that they can be unwrapped without the
    /// KMS server.
    pub fn with_kms_record(mut self, path: &Path) -> Result<Kek, KeyError> {
        let text = fs::read_to_string(path).map_err(|source| KeyError::Read {
            path: path.to_owned(),
            source,
        })?;
        let text = Zeroizing::new(text);
        for (line, json) in (1..).zip(text.split_inclusive('\n')) {
            match parse_record(json) {
                Some((wrapped, key, version)) => {
                    // A node may also encrypt data that is not a key, such as a health probe.
                    if let Ok(key) = key[..].try_into() {
                        self.recorded
                            .insert(wrapped, (Zeroizing::new(key), version));
                    }
                }
                None if json.trim().is_empty() => {}
                // A killed run may leave an incomplete last line. It is safe to skip, because no node has received the
                // key on that line.
                None if !json.contains(['\n', '}']) => {}
                None => {
                    let path = path.to_owned();
                    return Err(KeyError::Record { path, line });
                }
            }
        }
        Ok(self)
    }

    /// Returns the version of the KMS's KEK that wrapped a key, starting at 1.
    pub fn kms_version(&self, wrapped: &WrappedDek) -> Option<u64> {
        Some(self.recorded.get(&wrapped.0)?.1)
    }

    /// Durably writes the key to a new file that only its owner can read. Fails if the file exists, because
    /// overwriting a KEK would lose data.
    pub fn store_new(&self, path: &Path) -> Result<(), KeyError> {
        let written = || -> io::Result<()> {
            let mut file = OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(path)?;
            file.write_all(&self.bytes[..])?;
            file.sync_all()?;
            let parent = path.parent().filter(|dir| !dir.as_os_str().is_empty());
            File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
        };
        written().map_err(|source| KeyError::Write {
            path: path.to_owned(),
            source,
        })
    }

    /// Returns the raw bytes, for use in leak scans. Any copies should be short-lived.
    pub fn expose(&self) -> &[u8; KEY_BYTES] {
        &self.bytes
    }

    /// Wraps a key with a random nonce.
    pub fn wrap(&self, key: &Dek) -> Result<WrappedDek, KeyError> {
        let mut nonce = [0; NONCE_BYTES];
        getrandom::fill(&mut nonce).map_err(KeyError::Random)?;
        self.wrap_under(nonce, key)
    }

    fn wrap_under(&self, nonce: [u8; NONCE_BYTES], key: &Dek) -> Result<WrappedDek, KeyError> {
        let sealed = self
            .cipher()
            .encrypt(&Nonce::from(nonce), &key.0[..])
            .map_err(|_| KeyError::DoesNotOpen)?;
        WrappedDek::try_from([&nonce[..], &sealed].concat().as_slice())
    }

    pub fn unwrap(&self, wrapped: &WrappedDek) -> Result<Dek, KeyError> {
        if let Some((key, _)) = self.recorded.get(&wrapped.0) {
            return Ok(Dek(key.clone()));
        }
        let (nonce, sealed) = wrapped.0.split_at(NONCE_BYTES);
        let nonce = Nonce::try_from(nonce).map_err(|_| KeyError::DoesNotOpen)?;
        let opened = self.cipher().decrypt(&nonce, sealed);
        let opened = Zeroizing::new(opened.map_err(|_| KeyError::DoesNotOpen)?);
        let mut bytes = KeyBytes::default();
        if opened.len() != KEY_BYTES {
            return Err(KeyError::DoesNotOpen);
        }
        bytes.copy_from_slice(&opened);
        Ok(Dek(bytes))
    }

    fn cipher(&self) -> Aes256Gcm {
        Aes256Gcm::new(&(*self.bytes).into())
    }
}

fn parse_record(json: &str) -> Option<(Vec<u8>, Zeroizing<Vec<u8>>, u64)> {
    let line: serde_json::Value = serde_json::from_str(json).ok()?;
    let bytes = |field: &str| STANDARD.decode(line[field].as_str()?).ok();
    let key = Zeroizing::new(bytes("key")?);
    Some((bytes("wrapped")?, key, line["version"].as_u64()?))
}

/// A wrapped key as it is sent and stored. It is useless without the KEK, and longer than 60 bytes if a KMS wrapped it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrappedDek(Vec<u8>);

impl WrappedDek {
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl TryFrom<&[u8]> for WrappedDek {
    type Error = KeyError;

    fn try_from(bytes: &[u8]) -> Result<Self, KeyError> {
        match bytes.len() {
            WRAPPED_BYTES..=MAX_WRAPPED_BYTES => Ok(WrappedDek(bytes.to_vec())),
            other => Err(KeyError::WrappedLength(other)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A test vector from Python's `cryptography` 48: the key 80..9f, wrapped with the KEK 00..1f and the nonce f0..fb.
    const KNOWN: &str = "f0f1f2f3f4f5f6f7f8f9fafbe987c183f8bf54f3177e7d1102c7ec39\
                         8070cb51ac92d90fcecfa93bc5ae4c98a40a7f2fffe45da680f273f2dd450bd3";

    fn counting(from: u8) -> [u8; KEY_BYTES] {
        std::array::from_fn(|i| from + i as u8)
    }

    #[test]
    fn wrapping_matches_independent_implementation() {
        let kek = Kek::from_bytes(&counting(0));
        let key = Dek::from_bytes(&counting(0x80));
        let nonce = std::array::from_fn(|i| 0xf0 + i as u8);
        let wrapped = kek.wrap_under(nonce, &key).unwrap();
        assert_eq!(hex::encode(wrapped.as_bytes()), KNOWN);
        assert_eq!(kek.unwrap(&wrapped).unwrap().expose(), &counting(0x80));
    }

    #[test]
    fn unwrap_rejects_flipped_bit_and_wrong_kek() {
        let kek = Kek::generate().unwrap();
        let wrapped = kek.wrap(&Dek::generate().unwrap()).unwrap();
        for at in 0..WRAPPED_BYTES {
            let mut bytes = wrapped.0.clone();
            bytes[at] ^= 1;
            let outcome = kek.unwrap(&WrappedDek(bytes));
            assert!(matches!(outcome, Err(KeyError::DoesNotOpen)), "byte {at}");
        }
        let other = Kek::generate().unwrap();
        assert!(other.unwrap(&wrapped).is_err());
        assert!(WrappedDek::try_from(&wrapped.0[1..]).is_err());
    }

    #[test]
    fn kms_record_unwraps_only_its_keys() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("record");
        let line = serde_json::json!({"wrapped": STANDARD.encode([1; 90]), "key": STANDARD.encode([7; 32]), "version": 2});
        fs::write(&path, format!("{line}\n{{\"wrapped")).unwrap();
        let kek = Kek::generate().unwrap().with_kms_record(&path).unwrap();
        let wrapped = WrappedDek(vec![1; 90]);
        assert_eq!(kek.unwrap(&wrapped).unwrap().expose(), &[7; 32]);
        assert_eq!(kek.kms_version(&wrapped), Some(2));
        assert!(kek.unwrap(&WrappedDek(vec![2; 90])).is_err());
        let probe = r#"{"wrapped":"AAAA","key":"AAAA","version":1}"#;
        for text in [
            format!("{probe}\n{line}"),
            format!("{line}"),
            format!("\n{line}\r\n \n\n"),
        ] {
            fs::write(&path, text).unwrap();
            let kek = Kek::generate().unwrap().with_kms_record(&path).unwrap();
            assert_eq!(kek.kms_version(&wrapped), Some(2));
        }
        fs::write(&path, format!("{line}\r{line}\r")).unwrap();
        assert!(Kek::generate().unwrap().with_kms_record(&path).is_err());
        fs::write(&path, format!("{line}\n{{}}\n")).unwrap();
        assert!(matches!(
            kek.with_kms_record(&path),
            Err(KeyError::Record { line: 2, .. })
        ));
    }

    #[test]
    fn wrapping_twice_gives_different_bytes() {
        let kek = Kek::generate().unwrap();
        let key = Dek::generate().unwrap();
        let (one, two) = (kek.wrap(&key).unwrap(), kek.wrap(&key).unwrap());
        assert_ne!(one, two);
        assert_eq!(kek.unwrap(&one).unwrap(), kek.unwrap(&two).unwrap());
        assert_ne!(Dek::generate().unwrap(), key);
    }

    #[test]
    fn debug_output_hides_keys() {
        let printed = format!(
            "{:?} {:?}",
            Kek::from_bytes(&[0xab; KEY_BYTES]),
            Dek::from_bytes(&[0xab; KEY_BYTES])
        );
        assert_eq!(printed, "Kek(hidden) Dek(hidden)");
    }

    #[test]
    fn kek_file_round_trips_and_is_never_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("kek");
        let kek = Kek::generate().unwrap();
        kek.store_new(&path).unwrap();
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o7777, 0o600);
        let wrapped = kek.wrap(&Dek::generate().unwrap()).unwrap();
        Kek::load(&path).unwrap().unwrap(&wrapped).unwrap();
        let again = Kek::generate().unwrap().store_new(&path).unwrap_err();
        assert!(again.to_string().contains("never replaced"), "{again}");
        Kek::load(&path).unwrap().unwrap(&wrapped).unwrap();
    }

    #[test]
    fn rejects_invalid_kek_files() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, bytes: usize, mode| {
            let path = dir.path().join(name);
            fs::write(&path, vec![7; bytes]).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
            path
        };
        for (path, text) in [
            (write("short", 31, 0o600), "31 bytes, want exactly 32"),
            (write("long", 33, 0o600), "33 bytes, want exactly 32"),
            (write("empty", 0, 0o600), "0 bytes"),
            (write("group", 32, 0o640), "group/world-accessible"),
            (write("world", 32, 0o604), "group/world-accessible"),
            (dir.path().to_owned(), "is not a regular file"),
            (dir.path().join("absent"), "No such file"),
        ] {
            let error = Kek::load(&path).unwrap_err().to_string();
            assert!(error.contains(text), "{error}");
            assert!(error.contains("failed to load KEK from"), "{error}");
        }
        assert!(Kek::load(&write("read-only", 32, 0o400)).is_ok());
    }
}
