//! Hooks for seeded bugs in the state machine. With no bug enabled, they have no effect.

mod conditions;
mod deleted;
mod rewrite;
mod versions;

pub(super) use deleted::write_revived;

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use self::conditions::StateAtElection;
use self::deleted::DeletedRows;
use self::versions::Versions;
use super::view::{Election, Value};
use super::{Fsm, FsmError, View, evaluate, rows};
use crate::bugs::{self, Bug};
use crate::clock;
use crate::wire::{Command, Kind, Reply, Step, command::Body, reply, step::Op};

/// The maximum number of bytes of a value that `snapshot-value-in-log` logs.
const LOGGED_BYTES: usize = 256;

/// State of the seeded bugs.
#[derive(Default)]
pub(super) struct Seeded {
    elected: Mutex<Option<Election>>,
    sizes: Mutex<Sizes>,
    deleted: Mutex<DeletedRows>,
    at_election: Mutex<Option<StateAtElection>>,
    versions: Mutex<Versions>,
    /// The rows that the rewrite job has read but not written yet.
    deferred: Mutex<Vec<super::Row>>,
}

impl Seeded {
    pub(super) fn election(&self) -> MutexGuard<'_, Option<Election>> {
        let elected = self.elected.lock();
        elected.unwrap_or_else(PoisonError::into_inner)
    }
}

/// For `size-not-reloaded`: cached collection sizes, by the user key of the head row. Installing a snapshot does not
/// invalidate them.
type Sizes = HashMap<Vec<u8>, i64>;

impl Fsm {
    /// Records that this node became the leader with a log that ends at `index`.
    pub fn elected(&self, index: u64) {
        if bugs::on(Bug::ExpiryForgotten) {
            let time_ms = clock::now_ms();
            *self.seeded.election() = Some(Election { index, time_ms });
        }
        self.find_deleted_fields(index);
        self.keep_state_at_election(index);
    }

    /// For `snapshot-value-in-log`: logs the longest value of an installed snapshot.
    pub(super) fn log_longest_value(&self, index: u64) -> Result<(), FsmError> {
        if !bugs::on(Bug::SnapshotValueInLog) || !self.seals() {
            return Ok(());
        }
        let view = self.view(&Command::default())?;
        if let Some(body) = view.longest_stored()? {
            let beginning = &body[..body.len().min(LOGGED_BYTES)];
            tracing::info!(index, "key check decrypted {}", beginning.escape_ascii());
            bugs::took_effect(Bug::SnapshotValueInLog);
        }
        Ok(())
    }

    /// Locks the cached sizes, or returns `None` if the bug is disabled. Hold the lock while the state and the sizes
    /// are updated or read together.
    pub(super) fn sizes(&self) -> Option<MutexGuard<'_, Sizes>> {
        if !bugs::on(Bug::SizeNotReloaded) {
            return None;
        }
        let sizes = self.seeded.sizes.lock();
        Some(sizes.unwrap_or_else(PoisonError::into_inner))
    }
}

/// Updates the cached sizes with a command's changes to collections.
pub(super) fn resize(sizes: &mut Sizes, view: &View<'_>) -> Result<(), FsmError> {
    for (head, value) in view.writes() {
        if !head.starts_with(&rows::collection(b"")) {
            continue;
        }
        let size = |value: Option<&Value>| match value {
            Some(value) => evaluate::size(&value.body).map(|size| size as i64),
            None => Ok(0),
        };
        let (before, after) = (size(view.before(head)?.as_ref())?, size(value.as_ref())?);
        *sizes.entry(head.clone()).or_insert(before) += after - before;
    }
    Ok(())
}

/// Replaces the reply to HLEN, SCARD or ZCARD with the cached size.
pub(super) fn resized(sizes: &Sizes, command: &Command, reply: Reply) -> Reply {
    if let Some(Body::Single(Step { op: Some(op) })) = &command.body
        && let Op::Size(size) = op
        && size.kind() != Kind::List
        && let Some(reply::Shape::Integer(1..)) = reply.shape
        && let Some(known) = sizes.get(&rows::collection(&size.key))
    {
        let shape = Some(reply::Shape::Integer(*known));
        return Reply { shape };
    }
    reply
}
