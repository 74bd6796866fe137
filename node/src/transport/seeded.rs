//! Hooks for seeded bugs in the transport. With no bug enabled, they have no effect.

use std::collections::BTreeMap;
use std::io::{Seek as _, SeekFrom};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::fs::File;

use crate::bugs::{self, Bug};

/// The factor by which `back-off-grows` multiplies the backoff after each attempt.
const GROWTH: u32 = 4;
/// The number of attempts after which the backoff stops growing. By then it exceeds three minutes.
const GROWS_UNTIL: u32 = 6;
/// The snapshot transfer timeout of `slow-snapshot-forgotten`.
const SEND_TIMEOUT: Duration = Duration::from_millis(300);

/// For `snapshot-sent-again`: the first snapshot file sent to each member, and its index.
static FIRST_SENT: Mutex<BTreeMap<u64, (u64, std::fs::File)>> = Mutex::new(BTreeMap::new());

/// Returns the factor by which the reconnect backoff is multiplied after `attempts` failed attempts.
pub(super) fn back_off(attempts: u32) -> u32 {
    match attempts {
        2.. if bugs::acts(Bug::BackOffGrows) => GROWTH.pow((attempts - 1).min(GROWS_UNTIL)),
        _ => 1,
    }
}

/// Returns the result of sending a snapshot, or `None` if `slow-snapshot-forgotten` abandoned it.
pub(super) async fn in_time<T>(sending: impl Future<Output = T>) -> Option<T> {
    if !bugs::on(Bug::SlowSnapshotForgotten) {
        return Some(sending.await);
    }
    let sent = tokio::time::timeout(SEND_TIMEOUT, sending).await;
    if sent.is_err() {
        bugs::took_effect(Bug::SlowSnapshotForgotten);
    }
    sent.ok()
}

/// Returns the file to send as the snapshot for `index`. `right` is the file that would be sent without bugs.
pub(super) async fn snapshot_file(to: u64, index: u64, right: File) -> File {
    if !bugs::on(Bug::SnapshotSentAgain) {
        return right;
    }
    let right = right.into_std().await;
    let mut sent = FIRST_SENT.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((first, file)) = sent.get(&to)
        && *first != index
        && let Ok(mut file) = file.try_clone()
        && file.seek(SeekFrom::Start(0)).is_ok()
    {
        bugs::took_effect(Bug::SnapshotSentAgain);
        return File::from_std(file);
    }
    if let Ok(file) = right.try_clone() {
        sent.insert(to, (index, file));
    }
    File::from_std(right)
}
