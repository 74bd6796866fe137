//! The leader lease of the seeded bug `lease-by-wall-clock`. Its expiry is based on the wall clock, which can be set
//! back.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::bugs::{self, Bug};
use crate::clock;

/// The lease duration. No other leader can exist for this long after a majority has confirmed the current one, because
/// an election takes at least 600 ms.
const LASTS: Duration = Duration::from_millis(400);

#[derive(Default)]
pub struct Lease(Mutex<Terms>);

/// The term and expiry of a lease.
#[derive(Default)]
struct Terms {
    /// The Raft term in which the node is the leader.
    term: u64,
    /// The expiry time according to the wall clock.
    until_ms: u64,
    /// The correct expiry time, according to the monotonic clock.
    until: Option<Instant>,
}

impl Lease {
    fn lock(&self) -> MutexGuard<'_, Terms> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true if the node holds the lease in `term`.
    pub fn is_held_in(&self, term: u64) -> bool {
        let terms = self.lock();
        let is_held = terms.term == term && clock::now_ms() < terms.until_ms;
        if is_held && terms.until.is_some_and(|until| Instant::now() > until) {
            bugs::took_effect(Bug::LeaseByWallClock);
        }
        is_held
    }

    /// Waits for a majority to confirm leadership, then renews the lease starting from the time of the request.
    pub async fn renew<E>(
        &self,
        term: u64,
        confirmed: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E> {
        let (now, now_ms) = (Instant::now(), clock::now_ms());
        confirmed.await?;
        *self.lock() = Terms {
            term,
            until_ms: now_ms + LASTS.as_millis() as u64,
            until: Some(now + LASTS),
        };
        Ok(())
    }
}
