//! The source of the key-encryption key (KEK), which is a file or a KMS.
//!
//! The consensus thread must never block on the KMS. It therefore reads unwrapped keys from a cache, and a cache miss
//! starts a request in the background.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::runtime::Handle;

use super::kek::{Dek, Kek, KekError, UnwrapError};
use super::kms_client::KmsClient;
use crate::flags::Flags;
use crate::release::Release;

/// The delay before a failed KMS request is retried.
pub const KMS_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Wraps and unwraps data-encryption keys.
pub enum KekSource {
    /// `--kekFile`.
    File(Box<Kek>),
    /// `--kekUri`.
    Kms(Arc<CachedKms>),
}

/// A KMS, with its latest response for each wrapped key.
pub struct CachedKms {
    client: KmsClient,
    runtime: Handle,
    unwrapped: Mutex<HashMap<Vec<u8>, Result<Dek, UnwrapError>>>,
}

impl KekSource {
    /// Returns the source that the flags select, if any. A KMS requires a Tokio runtime.
    ///
    /// # Errors
    /// Fails if both flags are set, or if the file or the URI is unusable.
    pub fn of(flags: &Flags) -> Result<Option<Self>, KekError> {
        let invalid = |why: String| KekError::Uri {
            uri: flags.kek_uri.clone(),
            why,
        };
        Ok(match (flags.kek_file.as_str(), flags.kek_uri.as_str()) {
            // Releases before 6B accept the flags and ignore them.
            _ if flags.release < Release::Stage6B => None,
            ("", "") => None,
            (file, "") => Some(Self::File(Box::new(Kek::load(Path::new(file))?))),
            ("", uri) => Some(Self::Kms(Arc::new(CachedKms {
                client: KmsClient::new(uri).map_err(invalid)?,
                runtime: Handle::current(),
                unwrapped: Mutex::default(),
            }))),
            _ => {
                return Err(invalid(
                    "--kekFile is set too; remove one of the two flags".to_owned(),
                ));
            }
        })
    }

    /// Unwraps a key without blocking.
    ///
    /// # Errors
    /// See [`UnwrapError`]. After a transient error, the KMS request is retried in the background until it succeeds.
    pub fn unwrap(&self, wrapped: &[u8]) -> Result<Dek, UnwrapError> {
        let kms = match self {
            Self::File(kek) => return kek.unwrap(wrapped),
            Self::Kms(kms) => kms,
        };
        let mut cache = kms.cache();
        let cached = cache.entry(wrapped.to_vec()).or_insert_with(|| {
            kms.runtime
                .spawn(kms.clone().fetch_with_retries(wrapped.to_vec()));
            Err(UnwrapError::Pending)
        });
        cached.clone()
    }

    /// Unwraps a key, with at most one request to the KMS. Later calls of [`Self::unwrap`] return the same result,
    /// unless it is a transient error.
    ///
    /// # Errors
    /// See [`UnwrapError`].
    pub async fn fetch(&self, wrapped: &[u8]) -> Result<Dek, UnwrapError> {
        let kms = match self {
            Self::File(kek) => return kek.unwrap(wrapped),
            Self::Kms(kms) => kms,
        };
        if let Some(Ok(dek)) = kms.cache().get(wrapped) {
            return Ok(dek.clone());
        }
        let result = kms.client.decrypt(wrapped).await;
        if !result.as_ref().is_err_and(UnwrapError::is_transient) {
            kms.cache().insert(wrapped.to_vec(), result.clone());
        }
        result
    }

    /// Wraps a key, and checks that the result can be unwrapped.
    ///
    /// # Errors
    /// See [`UnwrapError`].
    pub async fn wrap(&self, dek: &Dek) -> Result<Vec<u8>, UnwrapError> {
        let wrapped = match self {
            Self::File(kek) => kek.wrap(dek)?,
            Self::Kms(kms) => kms.client.encrypt(dek).await?,
        };
        self.fetch(&wrapped).await?;
        Ok(wrapped)
    }

    /// Removes the key that `wrapped` contains from the cache, including any other wrapped versions of the same key.
    pub(super) fn forget(&self, wrapped: &[u8]) {
        if let Self::Kms(kms) = self {
            let mut cache = kms.cache();
            if let Some(Ok(dek)) = cache.remove(wrapped) {
                cache.retain(|_, cached| cached.as_ref() != Ok(&dek));
            }
        }
    }
}

impl CachedKms {
    fn cache(&self) -> MutexGuard<'_, HashMap<Vec<u8>, Result<Dek, UnwrapError>>> {
        self.unwrapped
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    async fn fetch_with_retries(self: Arc<Self>, wrapped: Vec<u8>) {
        loop {
            let result = self.client.decrypt(&wrapped).await;
            let is_final = !result.as_ref().is_err_and(UnwrapError::is_transient);
            {
                let mut cache = self.cache();
                // A concurrent `fetch` may have succeeded in the meantime.
                let Some(cached @ Err(_)) = cache.get_mut(&wrapped) else {
                    return;
                };
                if let (Err(UnwrapError::Pending), Err(error)) = (&cached, &result) {
                    tracing::warn!("failed to unwrap a key: {error}");
                }
                *cached = result;
            }
            if is_final {
                return;
            }
            tokio::time::sleep(KMS_RETRY_DELAY).await;
        }
    }
}
