//! Carries a client's command out: here if this node leads, else by one call to the
//! leader. Waits for a leader only while nothing was sent or proposed; after that
//! whatever happens goes back to the client, once, and nothing is ever tried again.

use std::collections::HashMap;
use std::error::Error as _;
use std::iter::successors;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use thiserror::Error;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::answers::Answers;
use super::forwarding::Forwarding;
use super::idle::{LastCommand, Running};
use super::lease::Lease;
use crate::bugs::{self, Bug};
use crate::command;
use crate::consensus::{Node, Refusal};
use crate::fsm::{Fsm, FsmError};
use crate::transport::{MESSAGE_LIMIT, connect};
use crate::wire::forward_client::ForwardClient;
use crate::wire::{Command, ExecuteRequest, Reply};

/// How long a command may take in all.
pub const BUDGET: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(25);
/// How long `late-local-read` looks for a leader.
const LATE: Duration = Duration::from_millis(1500);

/// Why a command has no answer.
#[derive(Debug, Error)]
pub enum ExecuteError {
    /// Refused, or lost, with elastickv's text.
    #[error("{0}")]
    Refused(String),
    /// No leader showed within the budget; nothing was sent.
    #[error("leader not found")]
    NoLeader,
    /// The budget ran out after the command was handed over.
    #[error("context deadline exceeded")]
    Deadline,
    /// The call to the leader broke: the outcome is unknown.
    #[error("rpc error: code = {code:?} desc = {text}")]
    Call {
        /// The call's code.
        code: Code,
        /// The call's text.
        text: String,
        /// Whether the connection was reset.
        is_reset: bool,
    },
    /// The state could not be read.
    #[error(transparent)]
    State(#[from] FsmError),
}

impl From<Refusal> for ExecuteError {
    fn from(refusal: Refusal) -> Self {
        ExecuteError::Refused(refusal.to_string())
    }
}

impl From<Status> for ExecuteError {
    /// The error of a call that broke: the outcome is unknown.
    fn from(status: Status) -> Self {
        ExecuteError::Call {
            code: match status.code() {
                Code::InvalidArgument => Code::InvalidArgument,
                _ => Code::Unavailable,
            },
            text: status.message().to_owned(),
            is_reset: successors(status.source(), |&error| error.source())
                .any(|cause| cause.to_string().contains("connection reset")),
        }
    }
}

/// An answer and the log index it was given at (0 for reads).
pub(super) type Executed = (Reply, u64);
/// How a command ended.
pub type ExecuteResult = Result<Executed, ExecuteError>;

/// Carries commands out. Cheap to clone.
#[derive(Clone)]
pub struct Executor {
    pub(super) node: Node,
    pub(super) fsm: Arc<Fsm>,
    channels: Arc<Mutex<HashMap<String, Channel>>>,
    /// `forwards-nothing`: whether this node has led.
    has_led: Arc<AtomicBool>,
    last_command: LastCommand,
    forwarding: Arc<Forwarding>,
    pub(super) answers: Arc<Answers<ExecuteResult>>,
    pub(super) lease: Arc<Lease>,
}

impl Executor {
    /// An executor on this node.
    pub fn new(node: Node, fsm: Arc<Fsm>) -> Self {
        Self {
            node,
            fsm,
            channels: Arc::default(),
            has_led: Arc::default(),
            last_command: LastCommand::default(),
            forwarding: Arc::default(),
            answers: Arc::default(),
            lease: Arc::default(),
        }
    }

    /// How far this node has applied the log.
    pub fn applied(&self) -> u64 {
        self.node.status().applied
    }

    /// What a command would answer on this node's state, which stays as it is.
    pub fn try_out(&self, command: &Command) -> Option<Reply> {
        Some(self.fsm.read(command).ok()?.0)
    }

    /// Carries a command out, wherever the leader is.
    ///
    /// # Errors
    /// [`ExecuteError`]; only [`ExecuteError::NoLeader`] is certain to have had no effect.
    pub async fn execute(&self, command: Command) -> ExecuteResult {
        let running = self.last_command.begin(&self.node);
        if running.as_ref().is_some_and(Running::is_alone) && command::is_read(&command) {
            return Ok((self.fsm.read(&command)?.0, 0));
        }
        let _timed = self.time(&command);
        self.execute_anywhere(command).await
    }

    async fn execute_anywhere(&self, command: Command) -> ExecuteResult {
        if self.is_wrongly_refused(&command) {
            return Err(ExecuteError::NoLeader);
        }
        let deadline = Instant::now() + BUDGET;
        let stale = bugs::on(Bug::StaleRead) || self.node.status().halted;
        if stale && command::is_read(&command) {
            bugs::took_effect(Bug::StaleRead);
            return Ok((self.fsm.read(&command)?.0, 0));
        }
        // `lost-answer-repeated`: how the command ended that was sent, and in which term.
        let mut lost: Option<(u64, ExecuteResult)> = None;
        if command::is_read(&command) && self.has_lease() {
            return Ok((self.fsm.read(&command)?.0, 0));
        }
        loop {
            let status = self.node.status();
            if let Some((_, outcome)) = lost.take_if(|(term, _)| *term != status.term) {
                return outcome;
            }
            if status.is_leader() {
                self.has_led.store(true, Ordering::Relaxed);
                match self.execute_local(command.clone(), deadline).await {
                    Err(LocalError::NotLeader) => {}
                    Err(LocalError::Ended(error)) => return Err(error),
                    Ok(executed) => return Ok(executed),
                }
            } else if let Some(leader) = status.leader_peer()
                && !(self.has_led.load(Ordering::Relaxed) && bugs::acts(Bug::ForwardsNothing))
            {
                let address = self.forwarding.address(&leader.address);
                if let Some(channel) = self.channel(&address, deadline).await {
                    self.forwarding.wait().await;
                    let leader = (&*address, status.term);
                    let outcome = self.pass_on(leader, channel, command.clone(), deadline);
                    let outcome = outcome.await;
                    self.forwarding
                        .ended(outcome.as_ref().err().map(ToString::to_string));
                    if !self.repeats(status.term, &outcome) {
                        return outcome;
                    }
                    lost = Some((status.term, outcome));
                }
            }
            let is_late = Instant::now() + BUDGET >= deadline + LATE;
            if is_late && command::is_read(&command) && bugs::acts(Bug::LateLocalRead) {
                return Ok((self.fsm.read(&command)?.0, 0));
            }
            if Instant::now() + POLL >= deadline {
                return lost.map_or(Err(ExecuteError::NoLeader), |(_, outcome)| outcome);
            }
            sleep(POLL).await;
        }
    }

    /// Carries a command out on this node only: what a forwarded command gets.
    ///
    /// # Errors
    /// [`ExecuteError`].
    pub async fn execute_here(&self, command: Command, budget: Duration) -> ExecuteResult {
        let _running = self.last_command.begin(&self.node);
        let deadline = Instant::now() + budget.min(BUDGET);
        self.execute_local(command, deadline)
            .await
            .map_err(|end| match end {
                LocalError::NotLeader => Refusal::NotLeader.into(),
                LocalError::Ended(error) => error,
            })
    }

    /// Whether a majority confirms that this node leads, within `patience`.
    pub async fn verify_leader(&self, patience: Duration) -> bool {
        self.node.status().is_leader()
            && matches!(
                tokio::time::timeout(patience, self.node.read_barrier()).await,
                Ok(Ok(()))
            )
    }

    async fn execute_local(
        &self,
        command: Command,
        deadline: Instant,
    ) -> Result<Executed, LocalError> {
        let work = async {
            let outcome = match self.execute_wrongly(&command).await? {
                Some(executed) => Ok(executed),
                None => self.execute_rightly(command).await,
            };
            self.delay_response().await;
            outcome
        };
        match timeout_at(deadline, work).await {
            Ok(outcome) => outcome,
            Err(_) => Err(LocalError::Ended(ExecuteError::Deadline)),
        }
    }

    /// Reads once a majority has confirmed that this node leads, or proposes.
    pub(super) async fn execute_rightly(&self, command: Command) -> Result<Executed, LocalError> {
        if command::is_read(&command) {
            self.read_barrier().await?;
            let (reply, stands) = self.fsm.read(&command).map_err(ExecuteError::from)?;
            if stands {
                return Ok((reply, 0));
            }
        }
        Ok(self.node.propose(command).await?)
    }

    /// A standing connection to the leader; `None` if nothing answers there now.
    async fn channel(&self, address: &str, deadline: Instant) -> Option<Channel> {
        if let Some(channel) = self.channels.lock().await.get(address) {
            return Some(channel.clone());
        }
        let channel = timeout_at(deadline, connect(address)).await.ok()?.ok()?;
        let mut channels = self.channels.lock().await;
        Some(
            channels
                .entry(address.to_owned())
                .or_insert(channel)
                .clone(),
        )
    }

    pub(super) async fn forward(
        &self,
        address: &str,
        channel: Channel,
        command: Command,
        deadline: Instant,
    ) -> ExecuteResult {
        let mut client = ForwardClient::new(channel)
            .max_encoding_message_size(MESSAGE_LIMIT)
            .max_decoding_message_size(MESSAGE_LIMIT);
        let left = deadline.saturating_duration_since(Instant::now());
        let request = ExecuteRequest {
            command: Some(command),
            budget_ms: u64::try_from(left.as_millis()).unwrap_or(u64::MAX),
        };
        match timeout_at(deadline, client.execute(request)).await {
            Ok(Ok(response)) => {
                let response = response.into_inner();
                if response.error.is_empty() {
                    Ok((response.reply.unwrap_or_default(), response.index))
                } else {
                    Err(ExecuteError::Refused(response.error))
                }
            }
            Ok(Err(status)) => {
                // The connection may be broken: the next command makes its own.
                self.channels.lock().await.remove(address);
                Err(status.into())
            }
            Err(_) => {
                self.channels.lock().await.remove(address);
                Err(ExecuteError::Deadline)
            }
        }
    }
}

/// How a command ended on this node.
pub(super) enum LocalError {
    /// Nothing was proposed.
    NotLeader,
    Ended(ExecuteError),
}

impl From<Refusal> for LocalError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NotLeader => LocalError::NotLeader,
            other => LocalError::Ended(other.into()),
        }
    }
}

impl From<ExecuteError> for LocalError {
    fn from(error: ExecuteError) -> Self {
        LocalError::Ended(error)
    }
}
