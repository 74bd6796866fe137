//! The key-encryption key (KEK) of a run: its versions, and a record of everything that it has wrapped.
//!
//! Before a node receives a newly wrapped data key, keyquake unwraps it through the KMS and appends both forms to a
//! record file. The disk audit can therefore decrypt the nodes' files even after an old KEK version has been destroyed
//! or the KMS server has exited.

use std::collections::HashMap;
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use tokio::sync::Mutex;

use super::client::KmsClient;

/// The key-encryption key (KEK) that a run's KMS holds.
pub struct KmsKey {
    pub(super) client: KmsClient,
    state: Mutex<KeyState>,
}

struct KeyState {
    /// The ID of each version, oldest first.
    versions: Vec<String>,
    /// The number of versions that have been destroyed.
    destroyed: usize,
    /// Maps each ciphertext to the KEK version that wrapped it. Versions are numbered from 1.
    wrapped: HashMap<Vec<u8>, usize>,
    record: File,
}

impl KmsKey {
    /// Creates the KEK in a running KMS server, and creates the file `record`, which receives the unwrapped keys.
    pub(crate) async fn create(client: KmsClient, record: &Path) -> Result<Self, String> {
        let file = OpenOptions::new()
            .append(true)
            .create_new(true)
            .mode(0o600)
            .open(record);
        let state = KeyState {
            record: file
                .map_err(|error| format!("failed to create {}: {error}", record.display()))?,
            versions: vec![client.create_version(1).await?],
            destroyed: 0,
            wrapped: HashMap::new(),
        };
        Ok(Self {
            client,
            state: Mutex::new(state),
        })
    }

    /// Wraps a data key with the current KEK version.
    pub async fn wrap(&self, key: &[u8]) -> Result<Vec<u8>, String> {
        let (ciphertext, version) = self.client.encrypt(key).await?;
        self.record(&ciphertext, &version).await?;
        Ok(ciphertext)
    }

    /// Unwraps a data key, and appends both its wrapped and unwrapped forms to the record file. `id` identifies the KEK
    /// version that wrapped it.
    pub(super) async fn record(&self, ciphertext: &[u8], id: &str) -> Result<(), String> {
        let key = self.client.decrypt(ciphertext).await?;
        let mut state = self.state.lock().await;
        let position = state.versions.iter().position(|known| known == id);
        let version =
            position.ok_or_else(|| format!("the KMS used the unknown key version {id}"))? + 1;
        let line = json!({ "wrapped": STANDARD.encode(ciphertext), "key": STANDARD.encode(key), "version": version });
        let written = state.record.write_all(format!("{line}\n").as_bytes());
        written.map_err(|error| format!("failed to record a wrapped key: {error}"))?;
        state.wrapped.insert(ciphertext.to_vec(), version);
        Ok(())
    }

    /// Creates a new KEK version, checks that the KMS now encrypts with it, and returns its number.
    pub async fn rotate(&self) -> Result<usize, String> {
        let mut state = self.state.lock().await;
        let id = self.client.create_version(state.versions.len() + 1).await?;
        state.versions.push(id.clone());
        match self.client.encrypt(b"probe").await? {
            (_, used) if used == id => Ok(state.versions.len()),
            (_, used) => Err(format!(
                "after the rotation, the KMS still encrypts with KEK version {used} instead of {id}"
            )),
        }
    }

    /// Returns whether the current version wrapped this ciphertext.
    pub async fn is_current(&self, ciphertext: &[u8]) -> bool {
        let state = self.state.lock().await;
        state.wrapped.get(ciphertext) == Some(&state.versions.len())
    }

    /// Returns whether any version has been destroyed.
    pub async fn has_destroyed_versions(&self) -> bool {
        self.state.lock().await.destroyed > 0
    }

    /// Destroys all versions except the current one, checks that the KMS rejects their ciphertexts, and returns the
    /// number of ciphertexts checked.
    pub async fn destroy_old_versions(&self) -> Result<usize, String> {
        let mut state = self.state.lock().await;
        let old = state.versions.len() - 1;
        if old == state.destroyed {
            return Err(
                "no old KEK version to destroy; add a `rotate-kek` step before this one".to_owned(),
            );
        }
        self.client.destroy_versions(&state.versions[..old]).await?;
        let versions = state.destroyed + 1..=old;
        state.destroyed = old;
        let mut checked = 0;
        for (ciphertext, version) in state
            .wrapped
            .iter()
            .filter(|(_, version)| versions.contains(version))
        {
            if self.client.decrypt(ciphertext).await.is_ok() {
                return Err(format!(
                    "the KMS still decrypts with KEK version {version} after it was destroyed"
                ));
            }
            checked += 1;
        }
        Ok(checked)
    }
}
