//! The coordinator of cross-group transactions.
//!
//! Every group except the last one prepares its part and locks its keys. The groups do so in order, which prevents
//! deadlocks. The last group is the primary, and the log entry that contains its part commits the transaction. The
//! other groups then apply their writes. If the coordinator is gone, a command that is blocked by one of the
//! transaction's locks gets the outcome from the primary.

use super::Router;
use super::parts::{Parts, refused};
use crate::api::{ExecuteError, ExecuteResult};
use crate::bugs::{self, Bug};
use crate::command::{self, ABORTED};
use crate::wire::command::Body;
use crate::wire::reply::Shape;
use crate::wire::{Batch, Command, Finish, Lock, Part};

/// The number of timestamps that a node reserves per batch.
const BATCH: u64 = 64;
/// The number of low bits of a timestamp that identify the group that issued it.
const GROUP_BITS: u32 = 16;

fn command_of(body: Body) -> Command {
    Command {
        body: Some(body),
        ..Command::default()
    }
}

impl Router {
    /// Runs a transaction, and retries it if it was aborted for holding its locks too long.
    pub(super) async fn transact(&self, parts: &Parts) -> ExecuteResult {
        loop {
            let (reply, index) = self.try_to_transact(parts).await?;
            if !matches!(&reply.shape, Some(Shape::Error(text)) if text == ABORTED) {
                return Ok((reply, index));
            }
        }
    }

    async fn try_to_transact(&self, parts: &Parts) -> ExecuteResult {
        let primary = parts.steps.keys().copied().max().unwrap_or_default();
        let timestamp = self.timestamp(parts.first_group()).await?;
        let lock = Lock { timestamp, primary };
        let only_reads = parts.steps.values().flatten().all(command::only_reads);
        let is_in_turn = only_reads && bugs::acts(Bug::GroupsReadInTurn);
        let (mut prepared, mut replies, mut last_index) = (Vec::new(), Vec::new(), 0);
        for (&group, steps) in &parts.steps {
            let (lock_of_part, steps) = (Some(lock), steps.clone());
            let body = match group == primary {
                _ if is_in_turn => Body::Batch(Batch { steps }),
                true => Body::Commit(Part {
                    lock: lock_of_part,
                    steps,
                }),
                false => {
                    prepared.push(group);
                    Body::Prepare(Part {
                        lock: lock_of_part,
                        steps,
                    })
                }
            };
            match self.run(group, command_of(body)).await {
                Ok((reply, index)) => {
                    let Some(Shape::Array(of_group)) = reply.shape else {
                        self.finish_later(lock, prepared, Some(false));
                        return Ok((refused(reply), index));
                    };
                    replies.push((group, of_group));
                    last_index = index;
                }
                Err(error) => {
                    let may_be_committed = group == primary && !bugs::acts(Bug::LostCommitAborted);
                    self.finish_later(lock, prepared, (!may_be_committed).then_some(false));
                    return Err(error);
                }
            }
        }
        self.finish_later(lock, prepared, Some(true));
        Ok((parts.join(replies), last_index))
    }

    /// Finishes a transaction in the background. `commits` is `None` if only the primary knows the outcome. Until the
    /// transaction is finished, its locks block other commands from accessing its keys.
    fn finish_later(&self, lock: Lock, groups: Vec<u64>, commits: Option<bool>) {
        let router = self.clone();
        tokio::spawn(async move {
            let finished = match commits {
                Some(commits) => router.finish(lock, &groups, commits).await,
                None => router.resolve(lock, &groups).await,
            };
            if let Err(error) = finished {
                tracing::debug!(lock.timestamp, "a transaction's locks stay: {error}");
            }
        });
    }

    /// Gets the primary's decision on a transaction and finishes the transaction in `groups`.
    pub(super) async fn resolve(&self, lock: Lock, groups: &[u64]) -> Result<(), ExecuteError> {
        let decide = command_of(Body::Decide(lock.timestamp));
        let commits = self.integer(lock.primary, decide).await? == 1;
        self.finish(lock, groups, commits).await
    }

    async fn finish(&self, lock: Lock, groups: &[u64], commits: bool) -> Result<(), ExecuteError> {
        let timestamp = lock.timestamp;
        for &group in groups {
            let finish = command_of(Body::Finish(Finish { timestamp, commits }));
            self.send(group, finish).await?;
        }
        Ok(())
    }

    /// Returns a unique transaction timestamp, issued by the given group.
    async fn timestamp(&self, group: u64) -> Result<u64, ExecuteError> {
        let mut reserved = self.group(group).timestamps.lock().await;
        if reserved.is_empty() {
            let reserve = command_of(Body::ReserveTimestamps(true));
            let batch = self.integer(group, reserve).await?;
            *reserved = batch * BATCH..(batch + 1) * BATCH;
        }
        let number = reserved.next().unwrap_or_default();
        let group = if bugs::acts(Bug::TimestampWithoutGroup) {
            0
        } else {
            group
        };
        Ok(number << GROUP_BITS | group)
    }

    async fn integer(&self, group: u64, command: Command) -> Result<u64, ExecuteError> {
        match self.send(group, command).await?.0.shape {
            Some(Shape::Integer(number)) => Ok(number.unsigned_abs()),
            other => Err(ExecuteError::Refused(format!("unexpected reply {other:?}"))),
        }
    }
}
