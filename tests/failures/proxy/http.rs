//! Proxies gRPC, Vault's API and the AWS protocols.

use std::net::SocketAddrV4;
use std::sync::Arc;

use bytes::Bytes;
use etcd_wire::request_op::Request::RequestRange;
use etcd_wire::{PutRequest, TxnRequest};
use http_body_util::{BodyExt, Full};
use hyper::body::{Frame, Incoming};
use hyper::http::request::Parts;
use hyper::service::service_fn;
use hyper::{HeaderMap, Response, StatusCode, Version};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use prost::Message;
use serde_json::json;
use tokio::net::TcpStream;
use tonic::body::Body;

use super::injector::{Injector, Kind, Request};

/// The length of the prefix of a gRPC message.
const GRPC_PREFIX: usize = 5;
/// The gRPC methods that read or write keys.
const GRPC_DATA: [&str; 7] = [
    "Range",
    "Put",
    "DeleteRange",
    "Txn",
    "RawGet",
    "RawPut",
    "RawDelete",
];
/// The DynamoDB and SQS actions that contain one of these words only read.
const AWS_READS: [&str; 5] = ["Get", "Query", "Scan", "List", "Describe"];

/// A response with its body and trailers.
type Buffered = Response<(Bytes, Option<HeaderMap>)>;

/// One client's connections to the store.
struct Upstream {
    address: SocketAddrV4,
    http1: Client<HttpConnector, Body>,
    http2: Client<HttpConnector, Body>,
}

struct Call {
    head: Parts,
    target: Vec<u8>,
    body: Vec<u8>,
    store: Arc<Upstream>,
}

pub async fn serve(
    client: TcpStream,
    store: SocketAddrV4,
    injector: Arc<Injector<Buffered>>,
) -> anyhow::Result<()> {
    let store = Arc::new(Upstream::new(store));
    let service = service_fn(move |request| respond(request, store.clone(), injector.clone()));
    auto::Builder::new(TokioExecutor::new())
        .serve_connection(TokioIo::new(client), service)
        .await
        .map_err(anyhow::Error::from_boxed)
}

async fn respond(
    request: hyper::Request<Incoming>,
    store: Arc<Upstream>,
    injector: Arc<Injector<Buffered>>,
) -> anyhow::Result<Response<Body>> {
    let (head, body) = request.into_parts();
    let target = Vec::from(head.uri.path_and_query().map_or("/", |path| path.as_str()));
    if !accesses_data(&head) {
        // Watches and leases are streams, so they cannot be buffered.
        let is_watch = grpc_method(&head) == Some("Watch");
        let filter = move |frame: Frame<Bytes>| {
            if is_watch && frame.is_data() && injector.stops_watch() {
                Frame::data(Bytes::new())
            } else {
                frame
            }
        };
        let response = store.send(head, &target, Body::new(body)).await?;
        return Ok(response.map(|body| Body::new(body.map_frame(filter))));
    }
    let body = body.collect().await?.to_bytes().into();
    let call = Call {
        head,
        target,
        body,
        store,
    };
    let response = injector.handle(call.kind()?, call).await?;
    Ok(response.map(|(data, trailers)| match trailers {
        Some(trailers) => Body::new(Full::new(data).with_trailers(async { Some(Ok(trailers)) })),
        None => Body::new(Full::new(data)),
    }))
}

fn grpc_method(head: &Parts) -> Option<&str> {
    let method = head.uri.path().rsplit('/').next();
    method.filter(|_| head.version == Version::HTTP_2)
}

fn accesses_data(head: &Parts) -> bool {
    match grpc_method(head) {
        Some(method) => GRPC_DATA.contains(&method),
        None => !["/healthz", "/v1/sys/", "/v3/"]
            .iter()
            .any(|admin| head.uri.path().starts_with(admin)),
    }
}

impl Upstream {
    fn new(address: SocketAddrV4) -> Upstream {
        let client = |http2| {
            let mut connector = HttpConnector::new();
            connector.set_nodelay(true);
            Client::builder(TokioExecutor::new())
                .http2_only(http2)
                .build(connector)
        };
        Upstream {
            address,
            http1: client(false),
            http2: client(true),
        }
    }

    async fn send(
        &self,
        mut head: Parts,
        target: &[u8],
        body: Body,
    ) -> anyhow::Result<Response<Incoming>> {
        head.uri = format!("http://{}{}", self.address, str::from_utf8(target)?).parse()?;
        let client = match head.version {
            Version::HTTP_2 => &self.http2,
            _ => &self.http1,
        };
        Ok(client
            .request(hyper::Request::from_parts(head, body))
            .await?)
    }
}

impl Call {
    fn kind(&self) -> anyhow::Result<Kind> {
        let message = self.body.get(GRPC_PREFIX..).unwrap_or_default();
        let or_write = |condition, kind| if condition { kind } else { Kind::Write };
        Ok(match grpc_method(&self.head) {
            Some("Range" | "RawGet") => Kind::Read,
            Some("RawPut") => Kind::Put,
            Some("Put") => {
                let put = PutRequest::decode(message)?;
                or_write(put.key.starts_with(b"kq-r-") && !put.prev_kv, Kind::Put)
            }
            Some("Txn") => {
                let steps = TxnRequest::decode(message)?.success;
                let reads = steps
                    .iter()
                    .all(|step| matches!(step.request, Some(RequestRange(_))));
                or_write(reads, Kind::Read)
            }
            Some(_) => Kind::Write,
            None if self.head.method.is_safe() => Kind::Read,
            None if let Some(action) = self.head.headers.get("x-amz-target") => {
                let action = action.to_str()?;
                or_write(
                    AWS_READS.iter().any(|word| action.contains(word)),
                    Kind::Read,
                )
            }
            None => {
                let is_register = self.target.starts_with(b"/v1/secret/data/kq-r-");
                or_write(
                    is_register && self.body.ends_with(br#""options":{}}"#),
                    Kind::Put,
                )
            }
        })
    }
}

impl Request for Call {
    type Response = Buffered;

    fn parts(&mut self) -> Vec<&mut [u8]> {
        vec![&mut self.target, &mut self.body]
    }

    fn body(response: &Buffered) -> &[u8] {
        &response.body().0
    }

    fn rejection(&self, message: &str) -> Buffered {
        if grpc_method(&self.head).is_some() {
            return tonic::Status::internal(message).into_http();
        }
        // Vault's clients read `errors`, and AWS clients read `message`.
        let body = json!({"errors": [message], "message": message}).to_string();
        let mut response = Response::new((body.into(), None));
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        response
    }

    async fn forward(self) -> anyhow::Result<Buffered> {
        let request = Body::new(Full::new(Bytes::from(self.body)));
        let response = self.store.send(self.head, &self.target, request).await?;
        let (head, body) = response.into_parts();
        let body = body.collect().await?;
        let trailers = body.trailers().cloned();
        Ok(Response::from_parts(head, (body.to_bytes(), trailers)))
    }
}
