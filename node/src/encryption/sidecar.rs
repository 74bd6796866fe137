//! The key sidecar, which is the file given by `--encryptionSidecarPath`. It is JSON, accessible only to its owner,
//! and written crash-safely: write a temporary file, fsync it, rename it and fsync the directory.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::payload::Purpose;
use super::state::{Active, State, from_base64, to_base64};
use crate::bugs::{self, Bug};
use crate::database;

/// The version that this store writes. It also reads version 1.
const VERSION: u64 = 2;

/// An error reading or writing a sidecar.
#[derive(Debug, Error)]
pub enum SidecarError {
    /// The node has no sidecar file.
    #[error("sidecar file is missing")]
    Missing,
    /// The file could not be read or written.
    #[error("sidecar {path}: {source}")]
    Disk {
        /// The affected file or directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The file is not a valid sidecar.
    #[error("encryption: parse sidecar: {0}")]
    Parse(String),
    /// The file was written by a later release.
    #[error("unsupported sidecar version: got version {0}, want 1..2")]
    Version(u64),
}

/// A key entry in a sidecar.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SidecarKey {
    /// What the key encrypts.
    pub purpose: Purpose,
    /// The key, wrapped with the KEK.
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    pub wrapped: Bytes,
    /// When this node learned of the key, in RFC 3339 format.
    #[serde(default)]
    pub created: String,
    /// The last epoch that this node used with the key.
    #[serde(default)]
    pub local_epoch: u16,
}

/// The on-disk form of a sidecar, which adds a checksum. Without it, a flipped bit that leaves the JSON valid would go
/// unnoticed, and the node would write the wrong value back at startup.
#[derive(Serialize)]
struct SidecarFile<'a> {
    #[serde(flatten)]
    sidecar: &'a Sidecar,
    crc32c: u32,
}

/// The contents of a sidecar.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sidecar {
    version: u64,
    /// The index of the last entry that changed the keys or the encryption phase.
    pub raft_applied_index: u64,
    /// Whether values are encrypted.
    pub storage_envelope_active: bool,
    /// The log index of the storage cutover.
    #[serde(default)]
    pub storage_envelope_cutover_index: u64,
    /// The log index of the Raft cutover, or 0 before it.
    pub raft_envelope_cutover_index: u64,
    /// The active keys.
    pub active: Active,
    /// All keys, by decimal ID.
    #[serde(default)]
    pub keys: BTreeMap<u32, SidecarKey>,
}

impl Sidecar {
    /// Reads a sidecar and rejects it if it is inconsistent.
    ///
    /// # Errors
    /// See [`SidecarError`].
    pub fn read(path: &Path) -> Result<Self, SidecarError> {
        let text = fs::read(path).map_err(|source| match source.kind() {
            io::ErrorKind::NotFound => SidecarError::Missing,
            _ => SidecarError::Disk {
                path: path.to_owned(),
                source,
            },
        })?;
        let parse = |error: serde_json::Error| SidecarError::Parse(error.to_string());
        #[derive(Deserialize)]
        struct Head {
            version: u64,
            /// Absent if the file was edited, or written by an earlier version of keyquake.
            crc32c: Option<u32>,
        }
        let head: Head = serde_json::from_slice(&text).map_err(parse)?;
        if !matches!(head.version, 1 | 2) {
            return Err(SidecarError::Version(head.version));
        }
        let sidecar: Self = serde_json::from_slice(&text).map_err(parse)?;
        if let Some(stored) = head.crc32c
            && stored != sidecar.checksum()
        {
            return Err(SidecarError::Parse("sidecar checksum mismatch".to_owned()));
        }
        sidecar.check().map_err(SidecarError::Parse)?;
        Ok(sidecar)
    }

    /// Returns the checksum of the parsed fields, so that whitespace does not affect it.
    fn checksum(&self) -> u32 {
        crc32c::crc32c(&serde_json::to_vec(self).expect("a sidecar is serializable as JSON"))
    }

    fn check(&self) -> Result<(), String> {
        if self.keys.contains_key(&0) {
            return Err("sidecar key_id 0 is reserved".to_owned());
        }
        for purpose in [Purpose::Storage, Purpose::Raft] {
            let id = self.active.of(purpose);
            match self.keys.get(&id) {
                _ if id == 0 => {}
                None => {
                    return Err(format!(
                        "sidecar active key_id {id} has no entry in keys map"
                    ));
                }
                Some(key) if key.purpose != purpose => {
                    return Err(format!(
                        "sidecar active key_id {id} references a key with mismatched purpose"
                    ));
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Builds a sidecar from the replicated state. Keys that are already in `before` keep their node-local fields,
    /// and new keys start at this process's epoch.
    pub fn project(before: Option<&Sidecar>, state: &State, epochs: Epochs) -> Self {
        let now = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
        let keys = state.keys.iter().map(|known| {
            let before = before.and_then(|sidecar| sidecar.keys.get(&known.id));
            let key = SidecarKey {
                purpose: known.purpose,
                wrapped: known.wrapped.clone(),
                created: before.map_or_else(|| now.clone(), |key| key.created.clone()),
                local_epoch: before.map_or_else(|| epochs.of(known.purpose), |k| k.local_epoch),
            };
            (known.id, key)
        });
        Self {
            version: VERSION,
            raft_applied_index: state.raft_applied_index,
            storage_envelope_active: state.storage_envelope_active,
            storage_envelope_cutover_index: state.storage_envelope_cutover_index,
            raft_envelope_cutover_index: state.raft_envelope_cutover_index,
            active: state.active,
            keys: keys.collect(),
        }
    }

    /// Writes the sidecar durably, so that it survives any crash once this returns.
    ///
    /// # Errors
    /// Returns [`SidecarError::Disk`] on a disk error. The old sidecar is then still intact.
    pub fn write(&self, path: &Path) -> Result<(), SidecarError> {
        let disk = |path: &Path| {
            let path = path.to_owned();
            move |source| SidecarError::Disk { path, source }
        };
        let temporary = temporary(path);
        let contents = SidecarFile {
            sidecar: self,
            crc32c: self.checksum(),
        };
        let mut text =
            serde_json::to_vec_pretty(&contents).map_err(|e| SidecarError::Parse(e.to_string()))?;
        text.push(b'\n');
        let mut file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&temporary)
            .map_err(disk(&temporary))?;
        if bugs::acts(Bug::SidecarWorldReadable) {
            let readable = std::os::unix::fs::PermissionsExt::from_mode(0o644);
            file.set_permissions(readable).map_err(disk(&temporary))?;
        }
        file.write_all(&text).map_err(disk(&temporary))?;
        if !bugs::acts(Bug::SidecarNotSynced) {
            file.sync_all().map_err(disk(&temporary))?;
        }
        fs::rename(&temporary, path).map_err(disk(path))?;
        if bugs::acts(Bug::SidecarDirNotSynced) {
            return Ok(());
        }
        let dir = parent_dir(path);
        database::sync_dir(dir).map_err(disk(dir))
    }

    /// Returns all wrapped keys by ID.
    pub fn wrapped(&self) -> std::collections::HashMap<u32, Bytes> {
        let keys = self.keys.iter();
        keys.map(|(id, key)| (*id, key.wrapped.clone())).collect()
    }
}

/// The nonce epochs with which one process encrypts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Epochs {
    /// The epoch for storage envelopes.
    pub storage: u16,
    /// The epoch for Raft envelopes.
    pub raft: u16,
}

impl Epochs {
    /// Returns the epoch for a purpose.
    pub fn of(&self, purpose: Purpose) -> u16 {
        match purpose {
            Purpose::Storage => self.storage,
            Purpose::Raft => self.raft,
        }
    }
}

/// Returns the directory that contains a sidecar.
pub fn parent_dir(path: &Path) -> &Path {
    match path.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir,
        _ => Path::new("."),
    }
}

/// Checks that the sidecar's directory can be fsynced, without creating anything in it.
///
/// # Errors
/// Returns the underlying I/O error.
pub fn probe_directory(path: &Path) -> io::Result<()> {
    File::open(parent_dir(path))?.sync_all()
}

fn temporary(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    PathBuf::from(name)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::encryption::state::KnownKey;

    fn state() -> State {
        let key = |id, purpose| KnownKey {
            id,
            purpose,
            wrapped: Bytes::from(vec![id as u8; 60]),
        };
        State {
            needs_release_9: false,
            retired: Vec::new(),
            raft_applied_index: 9,
            storage_envelope_active: true,
            storage_envelope_cutover_index: 8,
            raft_envelope_cutover_index: 9,
            active: Active {
                storage: 7,
                raft: 8,
            },
            keys: vec![key(7, Purpose::Storage), key(8, Purpose::Raft)],
        }
    }

    #[test]
    fn sidecar_round_trips() -> Result<(), Box<dyn std::error::Error>> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("keys.json");
        assert!(matches!(Sidecar::read(&path), Err(SidecarError::Missing)));
        let epochs = Epochs {
            storage: 3,
            raft: 4,
        };
        let mut sidecar = Sidecar::project(None, &state(), epochs);
        sidecar.write(&path)?;
        assert_eq!(Sidecar::read(&path)?, sidecar);
        assert_eq!(sidecar.keys[&8].local_epoch, 4);
        // Node-local fields are preserved when the state changes.
        let later = Sidecar::project(Some(&sidecar), &state(), Epochs::default());
        assert_eq!(later, sidecar);
        sidecar.active.storage = 8;
        sidecar.write(&path)?;
        assert!(matches!(Sidecar::read(&path), Err(SidecarError::Parse(_))));
        assert_eq!(fs::read_dir(dir.path())?.count(), 1);
        Ok(())
    }

    #[test]
    fn no_flipped_bit_changes_the_contents() -> Result<(), Box<dyn std::error::Error>> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("keys.json");
        let sidecar = Sidecar::project(
            None,
            &state(),
            Epochs {
                storage: 3,
                raft: 4,
            },
        );
        sidecar.write(&path)?;
        let intact = fs::read(&path)?;
        let file = OpenOptions::new().write(true).open(&path)?;
        for (offset, byte) in (0..).zip(intact) {
            for bit in 0..8 {
                file.write_all_at(&[byte ^ (1 << bit)], offset)?;
                if let Ok(read) = Sidecar::read(&path) {
                    assert_eq!(read, sidecar, "bit {bit} of byte {offset}");
                }
            }
            file.write_all_at(&[byte], offset)?;
        }
        Ok(())
    }
}
