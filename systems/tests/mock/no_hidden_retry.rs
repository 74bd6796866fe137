//! Tests that no client library resends an operation on its own.
//!
//! A server reads the request and then aborts it, in each of the ways that a library might consider safe to retry.
//! The test counts the requests across all connections.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use elle_rs::history::{Action, Step};
use keyquake_cluster::{Launch, NodeAddresses, NodeSpec};
use keyquake_systems::{Canary, SystemName, system};
use keyquake_workloads::ClientErrorKind::ConnectionRefused;
use keyquake_workloads::{Completion, Protocol};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

#[derive(Clone, Copy, Debug)]
enum Break {
    Close,
    /// Closes the connection with a reset.
    Reset,
    /// HTTP/2: refuses the stream, which signals that the request was not processed.
    RefuseStream,
    /// HTTP/2: sends GOAWAY, signaling that no stream was processed.
    GoAway,
}

struct Server {
    address: SocketAddr,
    requests: Arc<AtomicUsize>,
    task: JoinHandle<()>,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Server {
    /// Starts a server. `requests_in` counts the complete requests in the bytes received on a connection so far.
    async fn start(how: Break, requests_in: fn(&[u8]) -> usize) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let requests = Arc::new(AtomicUsize::new(0));
        let task = tokio::spawn({
            let requests = requests.clone();
            async move {
                while let Ok((stream, _)) = listener.accept().await {
                    tokio::spawn(serve(stream, how, requests_in, requests.clone()));
                }
            }
        });
        Self {
            address,
            requests,
            task,
        }
    }

    fn requests(&self) -> usize {
        self.requests.load(Ordering::SeqCst)
    }
}

async fn serve(
    mut stream: TcpStream,
    how: Break,
    requests_in: fn(&[u8]) -> usize,
    requests: Arc<AtomicUsize>,
) {
    let mut received = Vec::new();
    let mut counted = 0;
    while let Ok(1..) = stream.read_buf(&mut received).await {
        let now = requests_in(&received);
        requests.fetch_add(now - counted, Ordering::SeqCst);
        let first = counted == 0 && now > 0;
        counted = now;
        if !first {
            continue;
        }
        match how {
            Break::Close => return,
            Break::Reset => {
                stream.set_zero_linger().unwrap();
                return;
            }
            // Send an empty SETTINGS frame and then the error frame. The connection stays open.
            Break::RefuseStream => {
                let reset = [0, 0, 4, 3, 0, 0, 0, 0, 1, 0, 0, 0, 7];
                stream
                    .write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0])
                    .await
                    .unwrap();
                stream.write_all(&reset).await.unwrap();
            }
            Break::GoAway => {
                let away = [0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
                stream
                    .write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0])
                    .await
                    .unwrap();
                stream.write_all(&away).await.unwrap();
            }
        }
    }
}

/// Counts the HTTP/2 frames that open a stream.
fn http2_requests(received: &[u8]) -> usize {
    const PREFACE: usize = 24;
    let mut rest = received.get(PREFACE..).unwrap_or_default();
    let mut headers = 0;
    while let [a, b, c, kind, _, _, _, _, _, after @ ..] = rest {
        let length = usize::from(*a) << 16 | usize::from(*b) << 8 | usize::from(*c);
        if after.len() < length {
            break;
        }
        headers += usize::from(*kind == 1);
        rest = &after[length..];
    }
    headers
}

fn occurrences(received: &[u8], needle: &[u8]) -> usize {
    received
        .windows(needle.len())
        .filter(|window| *window == needle)
        .count()
}

fn sets(received: &[u8]) -> usize {
    occurrences(received, b"\r\nSET\r\n")
}

fn execs(received: &[u8]) -> usize {
    occurrences(received, b"\r\nEXEC\r\n")
}

fn canary() -> Canary {
    Canary::of_seed(1)
}

/// Returns a node whose ports all point to this server.
fn node(address: SocketAddr) -> NodeSpec {
    let services = ["grpc", "resp", "dynamo", "s3", "sqs", "metrics"];
    NodeSpec {
        id: "n1".to_owned(),
        index: 0,
        release: "6f".to_owned(),
        data_dir: PathBuf::new(),
        log_dir: PathBuf::new(),
        addresses: NodeAddresses {
            ip: address.ip(),
            ports: services
                .map(|service| (service.to_owned(), address.port()))
                .into(),
        },
        launch: Launch::default(),
    }
}

/// Sends one operation to an aborting server, and returns its completion and the number of requests.
async fn ask(
    protocol: Protocol,
    how: Break,
    requests_in: fn(&[u8]) -> usize,
    action: &Action,
) -> (Completion, usize) {
    let server = Server::start(how, requests_in).await;
    let connect = system(SystemName::Elastickv).connect(&[node(server.address)], canary());
    let mut client = connect.connect(protocol, 0);
    let outcome = tokio::time::timeout(Duration::from_secs(10), client.invoke(action))
        .await
        .expect("the operation should complete after the server aborts it");
    (outcome, server.requests())
}

const WRITE: Action = Action::Write { key: 1, value: 2 };
const READ: Action = Action::Read {
    key: 1,
    value: None,
};

#[tokio::test]
async fn grpc_sends_once() {
    for how in [
        Break::Close,
        Break::Reset,
        Break::RefuseStream,
        Break::GoAway,
    ] {
        let (outcome, requests) = ask(Protocol::Grpc, how, http2_requests, &WRITE).await;
        assert_eq!(requests, 1, "{how:?}: {outcome:?}");
        assert!(
            matches!(outcome, Completion::Info(_)),
            "{how:?}: {outcome:?}"
        );
        let (outcome, requests) = ask(Protocol::Grpc, how, http2_requests, &READ).await;
        assert_eq!(requests, 1, "{how:?}: {outcome:?}");
        assert!(
            matches!(outcome, Completion::Fail(_)),
            "{how:?}: {outcome:?}"
        );
    }
}

#[tokio::test]
async fn resp_sends_once() {
    let transaction = Action::Txn {
        steps: vec![Step::Append { key: 1, value: 2 }],
    };
    for how in [Break::Close, Break::Reset] {
        let (outcome, requests) = ask(Protocol::Resp, how, sets, &WRITE).await;
        assert_eq!(requests, 1, "{how:?}: {outcome:?}");
        assert!(
            matches!(outcome, Completion::Info(_)),
            "{how:?}: {outcome:?}"
        );
        let (outcome, requests) = ask(Protocol::Resp, how, execs, &transaction).await;
        assert_eq!(requests, 1, "{how:?}: {outcome:?}");
        assert!(
            matches!(outcome, Completion::Info(_)),
            "{how:?}: {outcome:?}"
        );
    }
}

#[tokio::test]
async fn client_reconnects_after_broken_connection() {
    let server = Server::start(Break::Close, sets).await;
    let connect = system(SystemName::Elastickv).connect(&[node(server.address)], canary());
    let mut client = connect.connect(Protocol::Resp, 0);
    for done in 1..=3 {
        assert!(matches!(client.invoke(&WRITE).await, Completion::Info(_)));
        assert_eq!(server.requests(), done);
    }
}

#[tokio::test]
async fn duplicate_reply_is_not_matched_to_next_command() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let spec = node(listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut received = Vec::new();
                while let Ok(1..) = stream.read_buf(&mut received).await {
                    let twice: &[u8] = match sets(&received) {
                        0 => b"$-1\r\n$-1\r\n",
                        _ => b"+OK\r\n+OK\r\n",
                    };
                    stream.write_all(twice).await.unwrap();
                    received.clear();
                }
            });
        }
    });
    let connect = system(SystemName::Elastickv).connect(&[spec], canary());
    let mut client = connect.connect(Protocol::Resp, 0);
    for action in [WRITE, READ, WRITE] {
        assert_eq!(client.invoke(&action).await, Completion::Ok(action));
    }
}

#[tokio::test]
async fn connect_failure_is_definite() {
    let subnet = keyquake_test_support::LoopbackSubnet::reserve();
    let address = subnet.address(0, 20_051);
    let connect = system(SystemName::Elastickv).connect(&[node(address)], canary());
    for protocol in [Protocol::Grpc, Protocol::Resp, Protocol::Dynamo] {
        match connect.connect(protocol, 0).invoke(&WRITE).await {
            Completion::Fail(error) => assert_eq!(error.kind, ConnectionRefused, "{error}"),
            other => panic!("{protocol}: {other:?}"),
        }
    }
}

/// Health and status queries are not operations, but each is still sent only once.
#[tokio::test]
async fn node_that_drops_connections_is_never_ready() {
    let server = Server::start(Break::Close, http2_requests).await;
    let spec = node(server.address);
    let store = system(SystemName::Reference);
    let deadline = tokio::time::Instant::now() + Duration::from_millis(200);
    let error = store.ready(&spec, deadline).await.unwrap_err().to_string();
    assert!(
        error.starts_with("n1 is not ready: its gRPC port does not respond"),
        "{error}"
    );
    assert!(error.contains("see its log n1.log"), "{error}");
    assert_eq!(store.leader(&[spec]).await, None);
}
