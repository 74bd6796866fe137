//! The read path of the seeded bug `lease-by-wall-clock`.

use crate::api::Executor;
use crate::bugs::{self, Bug};
use crate::consensus::RequestRejection;

impl Executor {
    /// Returns true if a majority confirmed this node's leadership so recently that no other leader can exist.
    pub(in crate::api) fn has_lease(&self) -> bool {
        bugs::on(Bug::LeaseByWallClock) && self.lease.is_held_in(self.node.status().term)
    }

    /// Waits until the state includes every write acknowledged before the call. With the bug, a valid lease skips the
    /// quorum check.
    pub(in crate::api) async fn read_barrier(&self) -> Result<(), RequestRejection> {
        let confirmed = self.node.read_barrier();
        if !bugs::on(Bug::LeaseByWallClock) {
            return confirmed.await;
        }
        if self.has_lease() {
            Ok(())
        } else {
            self.lease.renew(self.node.status().term, confirmed).await
        }
    }
}
