//! Unwraps the sidecar's keys through the KMS. This is the first step of startup, so a node without access to the KMS
//! exits before it opens a port or writes to its disk.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout_at};

use super::StartError;
use crate::bugs::{self, Bug};
use crate::encryption::{
    Encryption, KMS_RETRY_DELAY, KekSource, Sidecar, UnwrapError, stale_kek_check,
};

/// How long startup retries an unavailable KMS.
const KMS_TIMEOUT: Duration = Duration::from_secs(5);

/// Fills the cache of unwrapped keys. The guards later report an unreadable sidecar, or a key that the KMS rejects.
pub(super) async fn fetch_keys(encryption: &Encryption) -> Result<(), StartError> {
    let (Some(kek @ KekSource::Kms(_)), Some(path)) = (encryption.kek(), encryption.path()) else {
        return Ok(());
    };
    let Ok(sidecar) = Sidecar::read(path) else {
        return Ok(());
    };
    let refuse = |text: String| {
        Err(StartError::Guard(format!(
            "encryption startup guard: {text} (--kekUri)"
        )))
    };
    let mismatch =
        || refuse("ErrKEKMismatch: configured KEK cannot unwrap a wrapped DEK".to_owned());
    let deadline = Instant::now() + KMS_TIMEOUT;
    let requests = sidecar
        .keys
        .values()
        .map(|key| fetch_until(kek, &key.wrapped, deadline));
    match join_all(requests)
        .await
        .into_iter()
        .flatten()
        .find(UnwrapError::is_transient)
    {
        Some(_) if bugs::acts(Bug::KmsOutageIsMismatch) => return mismatch(),
        Some(error) => return refuse(error.to_string()),
        None => {}
    }
    match stale_kek_check(path) {
        Some(wrapped) if kek.fetch(&wrapped).await == Err(UnwrapError::DoesNotOpen) => mismatch(),
        _ => Ok(()),
    }
}

/// Retries transient errors until the deadline, and returns the last error if the key was not unwrapped.
async fn fetch_until(kek: &KekSource, wrapped: &[u8], deadline: Instant) -> Option<UnwrapError> {
    let mut last = UnwrapError::Unavailable("the KMS did not respond in time".to_owned());
    while let Ok(result) = timeout_at(deadline, kek.fetch(wrapped)).await {
        match result {
            Err(error) if error.is_transient() => last = error,
            result => return result.err(),
        }
        sleep(KMS_RETRY_DELAY).await;
    }
    Some(last)
}
