//! Sends the gRPC calls of a script: `SERVICE/METHOD KEY [VALUE]`, or `SERVICE/METHOD START END LIMIT [FLAGS]` for a scan.

use std::net::SocketAddr;

use async_trait::async_trait;
use elastickv_wire::{RawGetResponse, RawPutResponse};
use keyquake_workloads::ClientErrorKind::{ClientBug, Rejected};
use keyquake_workloads::{ClientError, ScriptSession};
use prost::Message;
use serde_json::{Value as Json, json};
use tonic::Code;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic_prost::ProstCodec;

use super::text::{arguments, escaped, rejection};
use crate::{channel, errors};

/// The fields of all requests of `RawKV` and `TransactionalKV`. Protobuf omits those that a call leaves empty.
#[derive(Message)]
struct AnyKvRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value_or_end: Vec<u8>,
    #[prost(uint64, tag = "3")]
    limit: u64,
    #[prost(bool, tag = "5")]
    reverse: bool,
    #[prost(bool, tag = "7")]
    keys_only: bool,
}

#[derive(Message)]
struct ScannedRows {
    #[prost(message, repeated, tag = "1")]
    rows: Vec<ScannedRow>,
}

/// The key and value are the first two fields in `RawKV`, and the last two in `TransactionalKV`.
#[derive(Message)]
struct ScannedRow {
    #[prost(bytes = "vec", optional, tag = "1")]
    first: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "2")]
    second: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "3")]
    third: Option<Vec<u8>>,
}

/// The error of a call that had no effect, and may succeed later.
const ABORTED: &str = "ABORTED";

pub(super) struct GrpcSession(pub SocketAddr);

#[async_trait]
impl ScriptSession for GrpcSession {
    async fn send(&mut self, request: &str) -> Result<Json, ClientError> {
        let (method, rest) = request.split_once(' ').unwrap_or((request, ""));
        let mut words = arguments(rest).into_iter();
        let request = AnyKvRequest {
            key: words.next().unwrap_or_default(),
            value_or_end: words.next().unwrap_or_default(),
            limit: String::from_utf8_lossy(&words.next().unwrap_or_default())
                .parse()
                .unwrap_or(0),
            reverse: words.as_slice().contains(&b"reverse".to_vec()),
            keys_only: words.as_slice().contains(&b"keys-only".to_vec()),
        };
        if method.contains("Scan") {
            self.call(method, request, keys_and_values).await
        } else if method.ends_with("Get") {
            self.call(method, request, |got: RawGetResponse| {
                json!((got.exists || !got.value.is_empty()).then(|| escaped(&got.value)))
            })
            .await
        } else {
            self.call(method, request, |done: RawPutResponse| json!(done.success))
                .await
        }
    }

    fn is_retryable(&self, response: &Json) -> bool {
        response["error"] == ABORTED
    }
}

impl GrpcSession {
    async fn call<R: Message + Default + 'static>(
        &self,
        method: &str,
        request: AnyKvRequest,
        to_json: fn(R) -> Json,
    ) -> Result<Json, ClientError> {
        let path = PathAndQuery::try_from(format!("/{method}"))
            .map_err(|error| ClientBug.with(error.to_string()))?;
        let mut client = Grpc::new(channel::open(self.0).await?);
        client
            .ready()
            .await
            .map_err(|error| errors::connection_lost(&error))?;
        let codec = ProstCodec::<AnyKvRequest, R>::default();
        match client
            .unary(tonic::Request::new(request), path, codec)
            .await
        {
            Ok(response) => Ok(to_json(response.into_inner())),
            Err(status) => match errors::status_kind(&status, None) {
                Rejected(_) if status.code() == Code::Aborted => {
                    rejection(ABORTED, status.message())
                }
                Rejected("unknown") => rejection("ERR", status.message()),
                kind => Err(kind.with(status.message())),
            },
        }
    }
}

fn keys_and_values(scanned: ScannedRows) -> Json {
    let fields = scanned
        .rows
        .into_iter()
        .flat_map(|row| [row.first, row.second, row.third]);
    fields.flatten().map(|bytes| escaped(&bytes)).collect()
}
