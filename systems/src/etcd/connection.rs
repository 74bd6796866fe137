//! A connection that sends each request once: tonic connects anew only before it takes a request.

use std::convert::Infallible;
use std::net::SocketAddr;

use etcd_wire::kv_client::KvClient;
use etcd_wire::lease_client::LeaseClient;
use etcd_wire::request_op::Request;
use etcd_wire::response_op::Response;
use etcd_wire::{
    Compare, DeleteRangeResponse, KeyValue, LeaseGrantRequest, PutRequest, PutResponse,
    RangeRequest, RangeResponse, RequestOp, TxnRequest,
};
use keyquake_workloads::{ClientError, Completion};
use tonic::Status;
use tonic::transport::Channel;

use super::errors as etcd_errors;
use super::messages::get;
use crate::channel;
use crate::errors::{self, Effect};

/// The end of an operation without an answer to its request.
pub(super) type Unanswered = Completion<Infallible>;

/// A response may hold a whole collection.
const MESSAGE_MAX: usize = 64 << 20;

pub(super) struct Connection {
    keys: KvClient<Channel>,
    leases: LeaseClient<Channel>,
}

impl Connection {
    pub async fn open(address: SocketAddr) -> Result<Self, ClientError> {
        let channel = channel::open(address)
            .await
            .map_err(errors::not_connected)?;
        Ok(Self {
            keys: KvClient::new(channel.clone()).max_decoding_message_size(MESSAGE_MAX),
            leases: LeaseClient::new(channel),
        })
    }

    pub async fn range(&mut self, request: RangeRequest) -> Result<RangeResponse, Unanswered> {
        answer(self.keys.range(request).await, Effect::None)
    }

    pub async fn put(&mut self, request: PutRequest) -> Result<PutResponse, Unanswered> {
        answer(self.keys.put(request).await, Effect::Possible)
    }

    /// Returns the number of deleted keys.
    pub async fn delete(&mut self, request: Request) -> Result<i64, Unanswered> {
        match self
            .transaction(Vec::new(), vec![request])
            .await?
            .as_deref()
        {
            Some([Response::ResponseDeleteRange(DeleteRangeResponse { deleted })]) => Ok(*deleted),
            other => Err(etcd_errors::unexpected(
                &format!("a deletion was answered {other:?}"),
                Effect::Possible,
            )),
        }
    }

    /// Does all steps at once if every comparison holds, and returns their answers. `None`: one did not hold, and
    /// nothing was written.
    pub async fn transaction(
        &mut self,
        compare: Vec<Compare>,
        steps: Vec<Request>,
    ) -> Result<Option<Vec<Response>>, Unanswered> {
        let reads = |step: &Request| matches!(step, Request::RequestRange(_));
        let effect = match steps.iter().all(reads) {
            true => Effect::None,
            false => Effect::Possible,
        };
        let count = steps.len();
        let steps = steps.into_iter().map(Some);
        let request = TxnRequest {
            compare,
            success: steps.map(|request| RequestOp { request }).collect(),
        };
        let done = answer(self.keys.txn(request).await, effect)?;
        if !done.succeeded {
            return Ok(None);
        }
        let answers = done.responses.into_iter();
        let answers: Vec<_> = answers.filter_map(|answer| answer.response).collect();
        match answers.len() == count {
            true => Ok(Some(answers)),
            false => Err(etcd_errors::unexpected(
                &format!("{count} steps got the answers {answers:?}"),
                effect,
            )),
        }
    }

    /// Reads several keys at one moment.
    pub async fn get_each(
        &mut self,
        keys: impl IntoIterator<Item = String>,
    ) -> Result<Vec<Option<KeyValue>>, Unanswered> {
        let reads = keys.into_iter().map(|key| Request::RequestRange(get(key)));
        match self.transaction(Vec::new(), reads.collect()).await? {
            Some(answers) => {
                let found = answers
                    .into_iter()
                    .map(|answer| found(answer, Effect::None));
                found.collect()
            }
            None => Err(etcd_errors::unexpected(
                "a comparison did not hold, in a transaction without any",
                Effect::None,
            )),
        }
    }

    /// A lease of at least so many seconds. A key under it is deleted when it ends.
    pub async fn lease(&mut self, seconds: i64) -> Result<i64, Unanswered> {
        let request = LeaseGrantRequest { ttl: seconds };
        let lease = answer(self.leases.lease_grant(request).await, Effect::None)?;
        match lease.error.is_empty() && lease.ttl >= seconds {
            true => Ok(lease.id),
            false => Err(etcd_errors::unexpected(
                &format!("a lease of {seconds} s was asked for, and answered {lease:?}"),
                Effect::None,
            )),
        }
    }
}

/// The key that a read found, within a transaction with this effect.
pub(super) fn found(answer: Response, effect: Effect) -> Result<Option<KeyValue>, Unanswered> {
    match answer {
        Response::ResponseRange(mut range) => Ok(range.kvs.pop()),
        other => Err(etcd_errors::unexpected(
            &format!("a read was answered {other:?}"),
            effect,
        )),
    }
}

fn answer<T>(result: Result<tonic::Response<T>, Status>, effect: Effect) -> Result<T, Unanswered> {
    match result {
        Ok(response) => Ok(response.into_inner()),
        Err(status) => Err(etcd_errors::of_status(&status, effect)),
    }
}
