//! Makes the admin calls of operator steps, either on a chosen node or on the leader. Calls are retried for a bounded
//! time, but only if they definitely had no effect.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::{join, join_all};
use keyquake_cluster::{KmsKey, NodeSpec};
use keyquake_operator::{Answer, Call, CallRequest, InFlight, Mistake, Outcome, Send};
use std::sync::{Arc, OnceLock};
use tokio::time::Instant;

use super::node::{MAX_QUERY_TIMEOUT, Node, QUERY_TIMEOUT, leading};
use super::reply::{Attempt, attempt_result, combined_result};
use super::request::Request;
use super::{AdminError, Dek, Kek, Refusal, SidecarStateReport};

/// The timeout for finding a leader that accepts the call.
const FIND_LEADER_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Calls the nodes of a cluster and records the requests that it sent.
pub struct Caller {
    nodes: Vec<Node>,
    kek: Kek,
    /// If set, new keys are wrapped by this KMS instead of `kek`.
    kms: OnceLock<Arc<KmsKey>>,
    /// The requests sent so far for each kind of admin call, oldest first.
    sent: Mutex<HashMap<Call, Vec<Request>>>,
}

#[derive(Clone, Copy)]
enum RequestSource<'a> {
    /// A new request, built for the node that receives it.
    New,
    /// An exact copy of a request that was sent before.
    Earlier(&'a Request),
}

impl Caller {
    /// Creates a caller for these nodes, which are addressed by index. New keys are wrapped with `kek`.
    pub fn new(nodes: &[NodeSpec], kek: Kek) -> Self {
        Self {
            nodes: nodes.iter().map(Node::of).collect(),
            kek,
            kms: OnceLock::new(),
            sent: Mutex::default(),
        }
    }

    /// Wraps all new keys with a KMS from now on.
    pub fn use_kms(&self, key: Arc<KmsKey>) {
        self.kms.get_or_init(|| key);
    }

    /// Builds a request for a node. New keys are first wrapped with the local KEK. With a KMS, they are then replaced
    /// by keys that the KMS has wrapped, so the code that builds requests needs no KMS support.
    async fn compose(&self, node: &Node, order: &CallRequest) -> Result<Request, String> {
        let mut request = node
            .compose(order, &self.kek)
            .await
            .map_err(|error| error.to_string())?;
        if let Some(kms) = self
            .kms
            .get()
            .filter(|_| order.mistake != Some(Mistake::ForeignKek))
        {
            for wrapped in request.new_keys() {
                let key = Dek::generate().map_err(|error| error.to_string())?;
                *wrapped = kms.wrap(key.expose()).await?.into();
            }
        }
        Ok(request)
    }

    /// Makes a call, either exactly once on the node `at` or on the leader. A call on the leader is retried only if it
    /// definitely had no effect for one of these reasons: there was no leader, the leader was busy or had just changed,
    /// or a member had not yet registered its epoch. Any other rejection is final.
    pub async fn call(
        &self,
        order: &CallRequest,
        at: Option<u16>,
        flight: Option<&InFlight>,
    ) -> Answer {
        let attempts = CallAttempts {
            caller: self,
            order,
            at,
            flight,
        };
        match order.send {
            Send::Once => attempts.run(RequestSource::New).await.0,
            Send::Concurrent => {
                let (one, two) = join(
                    attempts.run(RequestSource::New),
                    attempts.run(RequestSource::New),
                )
                .await;
                combined_result(one.0, two.0)
            }
            Send::Twice => {
                let (first, request) = attempts.run(RequestSource::New).await;
                match request {
                    Some(request) => {
                        let second = attempts.run(RequestSource::Earlier(&request)).await.0;
                        combined_result(first, second)
                    }
                    None => first,
                }
            }
            Send::Late | Send::Older => match self.earlier(order.call, order.send) {
                Some(request) => attempts.run(RequestSource::Earlier(&request)).await.0,
                None if order.send == Send::Older => Answer::failed(format!(
                    "cannot resend the second-to-last {} request, because fewer than two were sent",
                    order.call
                )),
                None => Answer::failed(format!("there is no earlier {} to resend", order.call)),
            },
        }
    }

    /// Returns the request that `Send::Late` or `Send::Older` resends.
    fn earlier(&self, call: Call, send: Send) -> Option<Request> {
        let sent = self.sent.lock().unwrap_or_else(PoisonError::into_inner);
        let back = usize::from(send == Send::Older);
        sent.get(&call)?.iter().rev().nth(back).cloned()
    }

    fn remember(&self, call: Call, request: &Request) {
        let mut sent = self.sent.lock().unwrap_or_else(PoisonError::into_inner);
        sent.entry(call).or_default().push(request.clone());
    }

    /// Returns a node's report of its keys, or `None` if it has no keys or does not respond in time.
    pub async fn state(&self, node: u16) -> Option<SidecarStateReport> {
        let node = self.nodes.get(usize::from(node))?;
        node.queries.sidecar_state().await.ok()
    }

    /// Returns whether a node responds that it has no sidecar.
    pub async fn has_no_sidecar(&self, node: u16) -> bool {
        let Some(node) = self.nodes.get(usize::from(node)) else {
            return false;
        };
        let error = node.queries.sidecar_state().await.err();
        let refusal = error.as_ref().and_then(AdminError::refusal);
        matches!(
            refusal,
            Some(Refusal::SidecarMissing | Refusal::SidecarPathNotConfigured)
        )
    }

    /// Returns the log index up to which a node has applied key changes. If the release doesn't track this, returns the
    /// node's Raft applied index instead. That is safe, because the applied index never includes an entry that halted
    /// the node.
    async fn applied_index(&self, node: u16) -> Option<u64> {
        let state = self.state(node).await?;
        if !keeps_no_index(&state) {
            return Some(state.latest_applied_index);
        }
        let node = self.nodes.get(usize::from(node))?;
        Some(node.queries.raft_view().await.ok()?.applied_index)
    }

    /// Waits until the nodes in `of` have applied all key changes up to log index `index`, or until `deadline`. Returns
    /// the nodes that have caught up.
    pub async fn caught_up(&self, index: u64, of: &[u16], deadline: Instant) -> Vec<u16> {
        loop {
            let indexes = join_all(of.iter().map(|&node| self.applied_index(node))).await;
            let there = |(&node, applied): (&u16, Option<u64>)| (applied? >= index).then_some(node);
            let there: Vec<u16> = of.iter().zip(indexes).filter_map(there).collect();
            if there.len() == of.len() || Instant::now() >= deadline {
                return there;
            }
            tokio::time::sleep_until(deadline.min(Instant::now() + RETRY_INTERVAL)).await;
        }
    }
}

/// Returns true if a node has keys but its sidecar's applied index is 0. elastickv's release 6B never updates this
/// index.
fn keeps_no_index(state: &SidecarStateReport) -> bool {
    state.latest_applied_index == 0 && state.active_storage_id != 0
}

/// The state for sending and retrying one admin call.
struct CallAttempts<'a> {
    caller: &'a Caller,
    order: &'a CallRequest,
    at: Option<u16>,
    flight: Option<&'a InFlight>,
}

impl CallAttempts<'_> {
    /// Retries the call until the outcome is final. Also returns the last request that was sent.
    async fn run(&self, source: RequestSource<'_>) -> (Answer, Option<Request>) {
        let until = Instant::now() + FIND_LEADER_TIMEOUT;
        let (mut request, mut timeout) = (None, QUERY_TIMEOUT);
        loop {
            let attempt = self.once(source, timeout, &mut request).await;
            // Double the timeout, because a host that was too busy for this attempt needs more time for the next.
            timeout = (timeout * 2).min(MAX_QUERY_TIMEOUT);
            let again = self.at.is_none() && self.is_retryable(&attempt, source);
            if !again || Instant::now() >= until {
                let result = attempt_result(&attempt, request.as_ref());
                // Only record new requests that were actually sent, for resending later.
                if let (RequestSource::New, Some(request)) = (source, &request)
                    && result.outcome != Outcome::Failed
                {
                    self.caller.remember(self.order.call, request);
                }
                return (result, request);
            }
            tokio::time::sleep_until(until.min(Instant::now() + RETRY_INTERVAL)).await;
        }
    }

    /// Makes one attempt. `timeout` applies to each query that is needed to build the request.
    async fn once(
        &self,
        source: RequestSource<'_>,
        timeout: Duration,
        sent: &mut Option<Request>,
    ) -> Attempt {
        let node = match self.at {
            Some(at) => self.caller.nodes.get(usize::from(at)),
            None => leading(&self.caller.nodes).await,
        };
        let Some(node) = node else {
            return Attempt::Unsent(match self.at {
                Some(at) => format!("there is no node with index {at}"),
                None => "no node reports being the leader".to_owned(),
            });
        };
        let request = match source {
            RequestSource::Earlier(request) => request.clone(),
            RequestSource::New => {
                match self.caller.compose(&node.within(timeout), self.order).await {
                    Ok(request) => request,
                    Err(error) => return Attempt::Unsent(error),
                }
            }
        };
        let client = match self.flight {
            Some(flight) => node.calls.watched(flight.clone()),
            None => node.calls.clone(),
        };
        let result = client
            .send(&request, self.order.deadline.map(|deadline| deadline.0))
            .await;
        if !matches!(result, Err(AdminError::Failed { .. })) {
            *sent = Some(request);
        }
        Attempt::Sent {
            node: node.id.clone(),
            result,
        }
    }

    /// Returns true if the attempt definitely had no effect and a retry may succeed.
    fn is_retryable(&self, attempt: &Attempt, source: RequestSource<'_>) -> bool {
        // A request that was rejected for its epoch is only worth retrying if the retry looks up the epoch again.
        let own_epoch = matches!(source, RequestSource::New) && self.order.epoch.is_none();
        let refusal = match attempt {
            Attempt::Unsent(_) => return true,
            Attempt::Sent { result, .. } => match result {
                Err(AdminError::Failed { .. }) => return true,
                Err(AdminError::Refused { refusal, .. }) => *refusal,
                _ => return false,
            },
        };
        match refusal {
            Refusal::NotLeader
            | Refusal::LeaderNotVerified
            | Refusal::RacedRotation
            | Refusal::AnotherChangePending
            | Refusal::WritesNotDrained
            | Refusal::RewriteRunning
            | Refusal::RotationPending => true,
            // These errors are transient while a node that has just started re-registers its epoch.
            Refusal::EpochBehindRegistry
            | Refusal::EpochNotRegistered
            | Refusal::WriterNotRegistered
            | Refusal::MemberNotRegistered => own_epoch,
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests;
