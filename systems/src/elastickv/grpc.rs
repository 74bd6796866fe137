//! The RawKV client, which uses gRPC.
//!
//! Each client has one channel and connects it explicitly, so that an unreachable node causes a definite failure with
//! nothing sent. The channel is dropped after any error. tonic sends each request once, because it reconnects only
//! before it accepts a request for sending (see `tests/mock/no_hidden_retry.rs`).

use std::net::SocketAddr;

use async_trait::async_trait;
use bytes::Bytes;
use elastickv_wire::raw_kv_client::RawKvClient;
use elastickv_wire::{RawGetRequest, RawPutRequest};
use elle_rs::history::{Action, Key, Value};
use keyquake_formats::canary::Canary;
use keyquake_workloads::ClientErrorKind::{Rejected, Unsupported};
use keyquake_workloads::{Client, Completion};
use tonic::Status;
use tonic::transport::Channel;

use crate::channel;
use crate::encoding::{self, ValueReader};
use crate::errors::{self, Effect};
use crate::slots::in_slot;

/// The store's message size limit.
const MESSAGE_MAX: usize = 64 << 20;

pub(super) struct GrpcClient {
    address: SocketAddr,
    canary: Canary,
    /// Whether key names are prefixed with their slot.
    in_slots: bool,
    connection: Option<RawKvClient<Channel>>,
}

impl GrpcClient {
    pub(super) fn new(address: SocketAddr, canary: Canary, in_slots: bool) -> Self {
        Self {
            address,
            canary,
            in_slots,
            connection: None,
        }
    }

    fn name(&self, key: Key) -> Bytes {
        let name = encoding::register(key);
        let in_slot = in_slot(name.as_bytes()).filter(|_| self.in_slots);
        in_slot.unwrap_or(name).into()
    }
}

#[async_trait]
impl Client for GrpcClient {
    async fn invoke(&mut self, action: &Action) -> Completion {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => match channel::open(self.address).await {
                Ok(channel) => RawKvClient::new(channel).max_decoding_message_size(MESSAGE_MAX),
                Err(error) => return Completion::Fail(errors::not_connected(error)),
            },
        };
        let (result, effect) = match action {
            Action::Read { key, .. } => (read(&mut connection, self, *key).await, Effect::None),
            Action::Write { key, value } => {
                let written = write(&mut connection, self, *key, *value).await;
                (written, Effect::Possible)
            }
            _ => {
                return Completion::Fail(Unsupported.with(format!(
                    "gRPC does not support {action:?}; nothing was sent"
                )));
            }
        };
        match result {
            Ok(outcome) => {
                self.connection = Some(connection);
                outcome
            }
            Err(status) => errors::of_status(&status, effect),
        }
    }
}

async fn read(
    connection: &mut RawKvClient<Channel>,
    client: &GrpcClient,
    key: Key,
) -> Result<Completion, Status> {
    let request = RawGetRequest {
        key: client.name(key),
        ..RawGetRequest::default()
    };
    let response = connection.raw_get(request).await?.into_inner();
    let mut reader = ValueReader::new(&client.canary);
    let value = response.exists.then(|| reader.value(key, &response.value));
    let action = Action::Read { key, value };
    Ok(match reader.note() {
        Some(note) => Completion::Corrupt { action, note },
        None => Completion::Ok(action),
    })
}

async fn write(
    connection: &mut RawKvClient<Channel>,
    client: &GrpcClient,
    key: Key,
    value: Value,
) -> Result<Completion, Status> {
    let request = RawPutRequest {
        key: client.name(key),
        value: Bytes::from(encoding::value(&client.canary, key, value)),
    };
    let response = connection.raw_put(request).await?.into_inner();
    Ok(if response.success {
        Completion::Ok(Action::Write { key, value })
    } else {
        // The protocol does not define this response, so the outcome is unknown.
        Completion::Info(Rejected("unexpected").with("RawPut returned success=false"))
    })
}
