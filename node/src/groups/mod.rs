//! Multiple Raft groups on one node. Each command is routed to the group that owns its keys, and a command that spans
//! groups runs as a two-phase transaction.

mod catalog;
mod parts;
mod ranges;
mod two_phase;

use std::ops::Range;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

pub use self::catalog::CatalogService;
pub use self::ranges::Ranges;

use self::parts::Parts;
use crate::api::{BUDGET, ExecuteError, ExecuteResult, Executor};
use crate::bugs::{self, Bug};
use crate::command;
use crate::encryption::Encryption;
use crate::wire::{Command, IsSealing, Lock, Reply, reply, step};

/// The group that stores the encryption keys and the range catalog.
pub const DEFAULT_GROUP: u64 = 1;
/// A transaction that holds a lock for this long is assumed to have lost its coordinator.
const LOCK_TIMEOUT: Duration = Duration::from_millis(300);
/// The initial and maximum backoff of a command that is blocked by a lock.
const WAITS: Range<Duration> = Duration::from_millis(1)..Duration::from_millis(16);

/// Executes commands in the groups that own their keys. Cheap to clone.
#[derive(Clone)]
pub struct Router {
    groups: Arc<[GroupAccess]>,
    ranges: Arc<RwLock<Ranges>>,
    encryption: Arc<Encryption>,
}

struct GroupAccess {
    executor: Executor,
    /// The transaction timestamps that this node has reserved from the group but not yet used.
    timestamps: Mutex<Range<u64>>,
}

impl Router {
    /// Creates a router for the groups 1, 2, ….
    pub fn new(executors: Vec<Executor>, ranges: Ranges, encryption: Arc<Encryption>) -> Self {
        let access = |executor| GroupAccess {
            executor,
            timestamps: Mutex::default(),
        };
        Self {
            groups: executors.into_iter().map(access).collect(),
            ranges: Arc::new(RwLock::new(ranges)),
            encryption,
        }
    }

    fn group(&self, group: u64) -> &GroupAccess {
        &self.groups[(group - 1) as usize]
    }

    pub fn default_group(&self) -> &Executor {
        &self.group(DEFAULT_GROUP).executor
    }

    pub fn group_count(&self) -> u64 {
        self.groups.len() as u64
    }

    /// Executes a client command on the leaders of the groups that own its keys.
    ///
    /// # Errors
    /// See [`Executor::execute`].
    pub async fn execute(&self, command: Command) -> ExecuteResult {
        if self.groups.len() == 1 {
            return self.default_group().execute(command).await;
        }
        let parts = {
            let ranges = self.ranges.read().unwrap_or_else(PoisonError::into_inner);
            Parts::of(&command, &ranges)
        };
        let work = async {
            match parts.only_group() {
                Some(group) => self.run(group, command).await,
                None => self.transact(&parts).await,
            }
        };
        let executed = timeout(BUDGET, work).await;
        executed.unwrap_or(Err(ExecuteError::Deadline))
    }

    /// Runs a command in one group as soon as its keys are unlocked.
    async fn run(&self, group: u64, mut command: Command) -> ExecuteResult {
        command.respects_locks = true;
        let mut wait = WAITS.start;
        let mut blocked_by: Option<(Lock, Instant)> = None;
        loop {
            let (reply, index) = match self.still_locked(group, &command, blocked_by) {
                Some(reply) => (reply, 0),
                None => self.send(group, command.clone()).await?,
            };
            let Some(reply::Shape::Locked(lock)) = reply.shape else {
                return Ok((reply, index));
            };
            blocked_by = blocked_by.filter(|(before, _)| *before == lock);
            let (_, since) = blocked_by.get_or_insert((lock, Instant::now()));
            if since.elapsed() >= LOCK_TIMEOUT && !bugs::acts(Bug::LockNeverCleared) {
                self.resolve(lock, &[group]).await?;
                blocked_by = None;
            }
            sleep(wait).await;
            wait = (2 * wait).min(WAITS.end);
        }
    }

    /// Evaluates a blocked command on the local replica, and returns the reply if the same lock still blocks it.
    /// Polling locally avoids appending retries to the log while the lock is held.
    fn still_locked(
        &self,
        group: u64,
        command: &Command,
        blocked_by: Option<(Lock, Instant)>,
    ) -> Option<Reply> {
        let (lock, _) = blocked_by?;
        let reply = self.group(group).executor.try_out(command)?;
        Some(reply).filter(|reply| reply.shape == Some(reply::Shape::Locked(lock)))
    }

    /// Sends a command to the leader of a group, without retrying.
    async fn send(&self, group: u64, mut command: Command) -> ExecuteResult {
        if group != DEFAULT_GROUP && !command::is_read(&command) {
            command.must_seal = self.is_sealing().await?;
        }
        self.group(group).executor.execute(command).await
    }

    /// Returns true if the storage cutover has taken effect, even if this node has not applied it yet.
    async fn is_sealing(&self) -> Result<bool, ExecuteError> {
        let is_sealing = self.encryption.has_storage_cutover();
        if is_sealing || !self.encryption.enabled() {
            return Ok(is_sealing);
        }
        let query = command::single(step::Op::IsSealing(IsSealing {}));
        let (reply, _) = self.default_group().execute(query).await?;
        Ok(reply.shape == Some(reply::Shape::Integer(1)))
    }
}
