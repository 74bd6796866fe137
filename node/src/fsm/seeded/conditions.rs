//! The seeded bug `conditions-on-old-state`.

use std::sync::PoisonError;
use std::time::{Duration, Instant};

use fjall::Snapshot;

use crate::bugs::{self, Bug};
use crate::clock;
use crate::fsm::{Fsm, FsmError, View, Writes, evaluate};
use crate::wire::{Command, Reply};

/// With the seeded bug, a new leader evaluates conditions against an outdated snapshot for this long.
const OLD_STATE_WINDOW: Duration = Duration::from_secs(2);
/// The last log index at a cluster's first election.
const FIRST_ELECTION: u64 = 2;

/// The state that a leader had when it was elected.
pub(super) struct StateAtElection {
    snapshot: Snapshot,
    elected: Instant,
}

impl Fsm {
    /// Saves the current state when this node becomes the leader with a log that ends at `index`.
    pub(super) fn keep_state_at_election(&self, index: u64) {
        if bugs::on(Bug::ConditionsOnOldState) && index > FIRST_ELECTION {
            let state = StateAtElection {
                snapshot: self.snapshot(),
                elected: Instant::now(),
            };
            let kept = self.seeded.at_election.lock();
            *kept.unwrap_or_else(PoisonError::into_inner) = Some(state);
        }
    }

    /// Returns the reply and writes of a command against the state as of this leader's election, or `None` if the
    /// election was too long ago.
    ///
    /// # Errors
    /// See [`FsmError`].
    pub fn dry_run_at_election(
        &self,
        command: &Command,
    ) -> Result<Option<(Reply, Writes)>, FsmError> {
        let kept = self.seeded.at_election.lock();
        let mut kept = kept.unwrap_or_else(PoisonError::into_inner);
        // Release the snapshot once it is too old, because the storage engine can't drop old rows while it is held.
        kept.take_if(|state| state.elected.elapsed() >= OLD_STATE_WINDOW);
        let Some(state) = kept.as_ref() else {
            return Ok(None);
        };
        let snapshot = state.snapshot.clone();
        let mut view = View::new(self.rows(), &self.encryption, snapshot, clock::now_ms());
        let reply = evaluate::evaluate(&mut view, command)?;
        Ok(Some((reply, view.into_writes())))
    }
}
