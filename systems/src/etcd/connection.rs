//! A connection that sends each request once. tonic reconnects only before it accepts a request for sending.

use std::convert::Infallible;
use std::net::SocketAddr;

use etcd_wire::kv_client::KvClient;
use etcd_wire::lease_client::LeaseClient;
use etcd_wire::request_op::Request;
use etcd_wire::response_op::Response;
use etcd_wire::{
    CompactionRequest, Compare, DeleteRangeResponse, KeyValue, LeaseGrantRequest,
    LeaseKeepAliveRequest, PutRequest, PutResponse, RangeRequest, RangeResponse, RequestOp,
    TxnRequest,
};
use futures_util::stream;
use keyquake_record::{KeyChange, RequestKind};
use keyquake_workloads::{ClientError, Completion, RevisionLog};
use tonic::Status;
use tonic::transport::Channel;

use super::errors as etcd_errors;
use super::messages::get;
use super::revisions;
use crate::channel;
use crate::errors::{self, Effect};

/// The completion of an operation whose request got no usable response.
pub(super) type FailedRequest = Completion<Infallible>;

/// The maximum message size, which is large because a response may contain an entire collection.
pub(super) const MESSAGE_MAX: usize = 64 << 20;

pub(super) struct Connection {
    keys: KvClient<Channel>,
    leases: LeaseClient<Channel>,
    log: RevisionLog,
    revision: i64,
}

impl Connection {
    pub async fn open(address: SocketAddr, log: RevisionLog) -> Result<Self, ClientError> {
        let channel = channel::open(address)
            .await
            .map_err(errors::not_connected)?;
        Ok(Self {
            keys: KvClient::new(channel.clone()).max_decoding_message_size(MESSAGE_MAX),
            leases: LeaseClient::new(channel),
            log,
            revision: 0,
        })
    }

    /// Returns the store's revision after the last transaction on this connection.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Discards the history before this revision.
    pub async fn compact(&mut self, revision: i64) -> Result<(), FailedRequest> {
        let response = self.keys.compact(CompactionRequest { revision }).await;
        into_response(response, Effect::None).map(|_| ())
    }

    pub async fn range(&mut self, request: RangeRequest) -> Result<RangeResponse, FailedRequest> {
        let kind = if request.serializable || request.revision != 0 {
            RequestKind::PastRead
        } else {
            RequestKind::Read
        };
        let sent_ns = self.log.sending(&[]);
        let done = into_response(self.keys.range(request).await, Effect::None)?;
        self.log.received(revisions::of_range(sent_ns, kind, &done));
        Ok(done)
    }

    pub async fn put(&mut self, request: PutRequest) -> Result<PutResponse, FailedRequest> {
        let changes = vec![KeyChange::put(&request.key, &request.value)];
        let sent_ns = self.log.sending(&changes);
        let done = into_response(self.keys.put(request).await, Effect::Possible)?;
        self.log
            .received(revisions::of_put(sent_ns, changes, &done));
        Ok(done)
    }

    /// Returns the number of deleted keys.
    pub async fn delete(&mut self, request: Request) -> Result<i64, FailedRequest> {
        match self
            .transaction(Vec::new(), vec![request])
            .await?
            .as_deref()
        {
            Some([Response::ResponseDeleteRange(DeleteRangeResponse { deleted })]) => Ok(*deleted),
            other => Err(etcd_errors::unexpected(
                &format!("unexpected response to a delete: {other:?}"),
                Effect::Possible,
            )),
        }
    }

    /// Runs all steps atomically if every comparison holds, and returns their responses. Returns `None` if a
    /// comparison failed, in which case nothing was written.
    pub async fn transaction(
        &mut self,
        compare: Vec<Compare>,
        steps: Vec<Request>,
    ) -> Result<Option<Vec<Response>>, FailedRequest> {
        let reads = |step: &Request| matches!(step, Request::RequestRange(_));
        let effect = if steps.iter().all(reads) {
            Effect::None
        } else {
            Effect::Possible
        };
        let count = steps.len();
        let changes: Vec<_> = steps.iter().map(revisions::change).collect();
        let attempted: Vec<_> = changes.iter().flatten().cloned().collect();
        let sent_ns = self.log.sending(&attempted);
        let steps = steps.into_iter().map(Some);
        let request = TxnRequest {
            compare,
            success: steps.map(|request| RequestOp { request }).collect(),
        };
        let done = into_response(self.keys.txn(request).await, effect)?;
        let recorded = revisions::of_transaction(sent_ns, changes, &done);
        self.log.received(recorded);
        self.revision = done.header.unwrap_or_default().revision;
        if !done.succeeded {
            return Ok(None);
        }
        let responses: Vec<_> = done
            .responses
            .into_iter()
            .filter_map(|response| response.response)
            .collect();
        if responses.len() == count {
            Ok(Some(responses))
        } else {
            Err(etcd_errors::unexpected(
                &format!("expected one response per step ({count}), but got {responses:?}"),
                effect,
            ))
        }
    }

    /// Reads several keys atomically.
    pub async fn get_each(
        &mut self,
        keys: impl IntoIterator<Item = String>,
    ) -> Result<Vec<Option<KeyValue>>, FailedRequest> {
        let reads = keys.into_iter().map(|key| Request::RequestRange(get(key)));
        match self.transaction(Vec::new(), reads.collect()).await? {
            Some(responses) => {
                let found = responses
                    .into_iter()
                    .map(|response| found(response, Effect::None));
                found.collect()
            }
            None => Err(etcd_errors::unexpected(
                "a transaction without comparisons reported a failed comparison",
                Effect::None,
            )),
        }
    }

    /// Grants a lease of at least `seconds`. Keys that are attached to it are deleted when it expires.
    pub async fn lease(&mut self, seconds: i64) -> Result<i64, FailedRequest> {
        let request = LeaseGrantRequest { ttl: seconds };
        let lease = into_response(self.leases.lease_grant(request).await, Effect::None)?;
        if lease.error.is_empty() && lease.ttl >= seconds {
            Ok(lease.id)
        } else {
            Err(etcd_errors::unexpected(
                &format!("requested a lease of {seconds} s, but got {lease:?}"),
                Effect::None,
            ))
        }
    }

    /// Restarts the TTL of a lease. Returns false if the lease has expired.
    pub async fn keep_alive(&mut self, id: i64) -> Result<bool, FailedRequest> {
        let requests = stream::iter([LeaseKeepAliveRequest { id }]);
        let opened = self.leases.lease_keep_alive(requests).await;
        let mut responses = into_response(opened, Effect::Possible)?;
        match responses.message().await {
            Ok(Some(response)) => Ok(response.ttl > 0),
            Ok(None) => Err(etcd_errors::unexpected(
                "the keep-alive stream ended without a response",
                Effect::Possible,
            )),
            Err(status) => Err(etcd_errors::of_status(&status, Effect::Possible)),
        }
    }
}

/// Extracts the result of a read step. `effect` is the effect of the enclosing transaction.
pub(super) fn found(response: Response, effect: Effect) -> Result<Option<KeyValue>, FailedRequest> {
    match response {
        Response::ResponseRange(mut range) => Ok(range.kvs.pop()),
        other => Err(etcd_errors::unexpected(
            &format!("unexpected response to a read: {other:?}"),
            effect,
        )),
    }
}

fn into_response<T>(
    result: Result<tonic::Response<T>, Status>,
    effect: Effect,
) -> Result<T, FailedRequest> {
    match result {
        Ok(response) => Ok(response.into_inner()),
        Err(status) => Err(etcd_errors::of_status(&status, effect)),
    }
}
