//! Executes client commands. The leader executes them locally, and any other node forwards them to the leader with a
//! single RPC. The executor waits for a leader and retries only as long as the command has not been sent or proposed.
//! After that, it returns the outcome to the client and never retries.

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

use super::idle::{LastCommand, Running};
use super::lease::Lease;
use super::responses::PendingResponses;
use crate::bugs::{self, Bug};
use crate::command;
use crate::consensus::{Node, RequestRejection};
use crate::fsm::{Fsm, FsmError};
use crate::transport::{MESSAGE_LIMIT, connect};
use crate::wire::forward_client::ForwardClient;
use crate::wire::{Command, ExecuteRequest, Reply};

/// The overall timeout of a command.
pub const BUDGET: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(25);
/// How long `late-local-read` waits for a leader.
const LATE: Duration = Duration::from_millis(1500);

/// The reason why a command produced no reply.
#[derive(Debug, Error)]
pub enum ExecuteError {
    /// The command was rejected or lost. Contains elastickv's error message.
    #[error("{0}")]
    Refused(String),
    /// No leader was found before the timeout. Nothing was sent.
    #[error("leader not found")]
    NoLeader,
    /// The timeout expired after the command was submitted.
    #[error("context deadline exceeded")]
    Deadline,
    /// The RPC to the leader failed, so the outcome is unknown.
    #[error("rpc error: code = {code:?} desc = {text}")]
    Call {
        /// The gRPC status code.
        code: Code,
        /// The gRPC status message.
        text: String,
        /// Whether the connection was reset.
        is_reset: bool,
    },
    /// The state could not be read.
    #[error(transparent)]
    State(#[from] FsmError),
}

impl From<RequestRejection> for ExecuteError {
    fn from(refusal: RequestRejection) -> Self {
        ExecuteError::Refused(refusal.to_string())
    }
}

impl From<Status> for ExecuteError {
    /// Converts the status of a failed RPC, whose outcome is unknown.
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

/// A reply and the log index that produced it (0 for reads).
pub(super) type Executed = (Reply, u64);
/// The result of executing a command.
pub type ExecuteResult = Result<Executed, ExecuteError>;

/// Executes commands. Cheap to clone.
#[derive(Clone)]
pub struct Executor {
    pub(super) node: Node,
    pub(super) fsm: Arc<Fsm>,
    channels: Arc<Mutex<HashMap<String, Channel>>>,
    /// For `forwards-nothing`: whether this node has ever been the leader.
    has_led: Arc<AtomicBool>,
    last_command: LastCommand,
    forwarding: Arc<Forwarding>,
    pub(super) responses: Arc<PendingResponses<ExecuteResult>>,
    pub(super) lease: Arc<Lease>,
}

/// The state of the seeded bugs that affect command forwarding.
#[derive(Default)]
pub(super) struct Forwarding {
    /// For `forwards-to-old-leader`: the address of the leader that accepted the last command.
    pub leader: std::sync::Mutex<Option<String>>,
    /// For `reconnected-node-late`: whether a connection to a leader has ever failed.
    pub has_reconnected: AtomicBool,
}

impl Executor {
    /// Creates an executor for this node.
    pub fn new(node: Node, fsm: Arc<Fsm>) -> Self {
        Self {
            node,
            fsm,
            channels: Arc::default(),
            has_led: Arc::default(),
            last_command: LastCommand::default(),
            forwarding: Arc::default(),
            responses: Arc::default(),
            lease: Arc::default(),
        }
    }

    /// Returns this node's applied index.
    pub fn applied(&self) -> u64 {
        self.node.status().applied
    }

    /// Evaluates a command against this node's state without modifying it.
    pub fn try_out(&self, command: &Command) -> Option<Reply> {
        Some(self.fsm.read(command).ok()?.0)
    }

    /// Executes a command on the leader, forwarding it if necessary.
    ///
    /// # Errors
    /// See [`ExecuteError`]. Only [`ExecuteError::NoLeader`] guarantees that the command had no effect.
    pub async fn execute(&self, command: Command) -> ExecuteResult {
        let running = self.last_command.start(&self.node);
        if running.as_ref().is_some_and(Running::is_alone) && command::is_read(&command) {
            return Ok((self.fsm.read(&command)?.0, 0));
        }
        let _timed = self.time(&command);
        self.execute_anywhere(command).await
    }

    async fn execute_anywhere(&self, command: Command) -> ExecuteResult {
        if self.is_rejected_by_bug(&command) {
            return Err(ExecuteError::NoLeader);
        }
        let deadline = Instant::now() + BUDGET;
        let stale = bugs::on(Bug::StaleRead) || self.node.status().halted;
        if stale && command::is_read(&command) {
            bugs::took_effect(Bug::StaleRead);
            return Ok((self.fsm.read(&command)?.0, 0));
        }
        // For `lost-answer-repeated`: the term and outcome of the previous attempt.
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
                    Err(LocalError::Failed(error)) => return Err(error),
                    Ok(executed) => return Ok(executed),
                }
            } else if let Some(leader) = status.leader_peer()
                && !(self.has_led.load(Ordering::Relaxed) && bugs::acts(Bug::ForwardsNothing))
            {
                let address = self.forwarding.address(&leader.address);
                if let Some(channel) = self.channel(&address, deadline).await {
                    self.forwarding.wait().await;
                    let leader = (&*address, status.term);
                    let outcome = self.forward_in_term(leader, channel, command.clone(), deadline);
                    let outcome = outcome.await;
                    self.forwarding
                        .finished(outcome.as_ref().err().map(ToString::to_string));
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

    /// Executes a command on this node without forwarding it. Used for commands that another node forwarded.
    ///
    /// # Errors
    /// See [`ExecuteError`].
    pub async fn execute_here(&self, command: Command, budget: Duration) -> ExecuteResult {
        let _running = self.last_command.start(&self.node);
        let deadline = Instant::now() + budget.min(BUDGET);
        self.execute_local(command, deadline)
            .await
            .map_err(|end| match end {
                LocalError::NotLeader => RequestRejection::NotLeader.into(),
                LocalError::Failed(error) => error,
            })
    }

    /// Returns true if a majority confirms this node's leadership within `timeout`.
    pub async fn verify_leader(&self, timeout: Duration) -> bool {
        self.node.status().is_leader()
            && matches!(
                tokio::time::timeout(timeout, self.node.read_barrier()).await,
                Ok(Ok(()))
            )
    }

    async fn execute_local(
        &self,
        command: Command,
        deadline: Instant,
    ) -> Result<Executed, LocalError> {
        let work = async {
            let outcome = match self.execute_with_bug(&command).await? {
                Some(executed) => Ok(executed),
                None => self.execute_correctly(command).await,
            };
            self.delay_response().await;
            outcome
        };
        match timeout_at(deadline, work).await {
            Ok(outcome) => outcome,
            Err(_) => Err(LocalError::Failed(ExecuteError::Deadline)),
        }
    }

    /// Serves a read after a majority has confirmed this node's leadership, or proposes the command.
    pub(super) async fn execute_correctly(&self, command: Command) -> Result<Executed, LocalError> {
        if command::is_read(&command) {
            self.read_barrier().await?;
            let (reply, is_valid) = self.fsm.read(&command).map_err(ExecuteError::from)?;
            if is_valid {
                return Ok((reply, 0));
            }
        }
        Ok(self.node.propose(command).await?)
    }

    /// Returns a cached or new connection to the leader, or `None` if it is unreachable.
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
                // The connection may be broken, so make the next command reconnect.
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

/// An error from executing a command on this node.
pub(super) enum LocalError {
    /// Nothing was proposed.
    NotLeader,
    Failed(ExecuteError),
}

impl From<RequestRejection> for LocalError {
    fn from(refusal: RequestRejection) -> Self {
        match refusal {
            RequestRejection::NotLeader => LocalError::NotLeader,
            other => LocalError::Failed(other.into()),
        }
    }
}

impl From<ExecuteError> for LocalError {
    fn from(error: ExecuteError) -> Self {
        LocalError::Failed(error)
    }
}
