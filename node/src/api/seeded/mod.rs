//! Hooks for seeded bugs in command execution. With no bug enabled, the hooks have no effect, and the correct code
//! path does not depend on this file.

mod durations;
mod forwarding;
mod lease;
pub(super) mod outages;
mod responses;

use std::sync::atomic::{AtomicU64, Ordering};

use super::executor::{Executed, Executor, LocalError};
use crate::bugs::{self, Bug};
use crate::clock;
use crate::command;
use crate::consensus::RequestRejection;
use crate::fsm::Writes;
use crate::wire::{self, Command, Replies, Reply, SetIf, Step, command::Body, reply, step::Op};

/// The number of commands that this node has executed with `wrong-reply-type`.
static EXECUTED: AtomicU64 = AtomicU64::new(0);

impl Executor {
    /// Returns true if a seeded bug prevents this node from forwarding the command.
    pub(super) fn is_rejected_by_bug(&self, command: &Command) -> bool {
        let reads_type = matches!(
            &command.body,
            Some(Body::Single(Step {
                op: Some(Op::TypeOf(_))
            }))
        );
        reads_type && !self.node.status().is_leader() && bugs::acts(Bug::TypeAtLeaderOnly)
    }

    /// Executes a command with a seeded bug. Returns `None` if no enabled bug applies to the command.
    pub(super) async fn execute_with_bug(
        &self,
        command: &Command,
    ) -> Result<Option<Executed>, LocalError> {
        if outages::rejects_commands() {
            return Err(super::ExecuteError::NoLeader.into());
        }
        if bugs::on(Bug::WrongReplyType) && EXECUTED.fetch_add(1, Ordering::Relaxed) % 500 == 499 {
            bugs::took_effect(Bug::WrongReplyType);
            let shape = Some(reply::Shape::Array(Replies::default()));
            return Ok(Some((Reply { shape }, 0)));
        }
        match &command.body {
            Some(Body::Single(Step { op: Some(op) })) => {
                // Limiting the number of written rows restricts `lost-increments` to updates of existing members,
                // because adding a member to a collection also writes the collection's head row.
                let most_writes = match op {
                    op if has_condition(op) && bugs::on(Bug::ConditionsOnOldState) => {
                        return self.decide_by_old_state(command).await;
                    }
                    Op::Incr(_) | Op::HincrBy(_) | Op::ZincrBy(_)
                        if bugs::on(Bug::LostIncrements) =>
                    {
                        1
                    }
                    Op::Transfer(_) if bugs::on(Bug::TransferUnchecked) => 2,
                    _ => return Ok(None),
                };
                self.propose_outcome(command, most_writes).await
            }
            Some(Body::Batch(batch))
                if bugs::on(Bug::ReadsInSteps) || bugs::on(Bug::ExecInSteps) =>
            {
                let singles: Vec<_> = batch.steps.iter().cloned().map(single).collect();
                let bug = if singles.iter().all(command::is_read) {
                    Bug::ReadsInSteps
                } else {
                    Bug::ExecInSteps
                };
                if bugs::acts(bug) {
                    self.execute_in_steps(command, singles).await.map(Some)
                } else {
                    Ok(None)
                }
            }
            _ => Ok(None),
        }
    }

    /// Evaluates the command against the current state and proposes the resulting writes, even though other commands
    /// may be applied in between. Returns `None` if the command writes more than `most_writes` rows, deletes a row, or
    /// writes a row with an expiry.
    async fn propose_outcome(
        &self,
        command: &Command,
        most_writes: usize,
    ) -> Result<Option<Executed>, LocalError> {
        let (reply, writes) = self.dry_run(command).await?;
        self.propose_writes(reply, writes, most_writes).await
    }

    /// For `conditions-on-old-state`: evaluates a conditional string write against the state as of this leader's
    /// election. The bug takes effect only if the current state would produce a different reply.
    async fn decide_by_old_state(&self, command: &Command) -> Result<Option<Executed>, LocalError> {
        let foreseen = self.fsm.dry_run_at_election(command);
        let Some((reply, writes)) = foreseen.map_err(super::ExecuteError::from)? else {
            return Ok(None);
        };
        let (right_reply, _) = self.dry_run(command).await?;
        if reply == right_reply {
            return Ok(None);
        }
        bugs::took_effect(Bug::ConditionsOnOldState);
        self.propose_writes(reply, writes, 1).await
    }

    async fn propose_writes(
        &self,
        reply: Reply,
        writes: Writes,
        most_writes: usize,
    ) -> Result<Option<Executed>, LocalError> {
        if writes.is_empty() {
            return Ok(Some((reply, 0)));
        }
        if writes.len() > most_writes {
            return Ok(None);
        }
        let mut puts = Vec::new();
        for (key, value) in writes {
            let Some(value) = value.filter(|value| value.expires_at == 0) else {
                return Ok(None);
            };
            let (key, value) = (key.into(), value.body.into());
            puts.push(Op::RawPut(wire::RawPut { key, value }));
        }
        let (_, index) = self.node.propose(command::batch(puts)).await?;
        Ok(Some((reply, index)))
    }

    /// Runs the commands of a transaction one by one instead of atomically. If a dry run rejects the transaction,
    /// returns that error without running any of them.
    async fn execute_in_steps(
        &self,
        full_command: &Command,
        singles: Vec<Command>,
    ) -> Result<Executed, LocalError> {
        let (foreseen, _) = self.dry_run(full_command).await?;
        if let Some(reply::Shape::Error(_)) = foreseen.shape {
            return Ok((foreseen, 0));
        }
        let (mut items, mut last) = (Vec::new(), 0);
        for single in singles {
            let executed = self.execute_correctly(single).await;
            let (reply, index) = executed.map_err(|error| match error {
                // Once a step has been proposed, the transaction must not be retried on another node.
                LocalError::NotLeader if last > 0 => RequestRejection::LeadershipLost.into(),
                error => error,
            })?;
            if let Some(reply::Shape::Error(_)) = reply.shape {
                return Ok((reply, index));
            }
            items.push(reply);
            last = last.max(index);
        }
        let shape = Some(reply::Shape::Array(Replies { items }));
        Ok((Reply { shape }, last))
    }

    /// Returns the reply and the writes that a command would produce on the current state.
    async fn dry_run(&self, command: &Command) -> Result<(Reply, Writes), LocalError> {
        self.node.read_barrier().await?;
        let time_ms = clock::now_ms();
        let command = Command {
            time_ms,
            ..command.clone()
        };
        let mut writes = Writes::new();
        let reply = self.fsm.speculate(&command, &mut writes);
        Ok((reply.map_err(super::ExecuteError::from)?, writes))
    }
}

/// Returns true if the operation is a string write that is conditional on the key's existence or value.
fn has_condition(op: &Op) -> bool {
    match op {
        Op::Set(set) => set.condition() != SetIf::Always,
        Op::CompareAndSet(_) => true,
        _ => false,
    }
}

fn single(step: Step) -> Command {
    Command {
        body: Some(Body::Single(step)),
        ..Command::default()
    }
}
