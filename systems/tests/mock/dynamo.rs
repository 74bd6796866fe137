//! Tests the DynamoDB client against a mock server: the requests that it sends, how it parses responses, and that it
//! never sends a request twice.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use elle_rs::history::{Action, Step};
use keyquake_cluster::{Launch, NodeAddresses, NodeSpec};
use keyquake_systems::{Canary, SystemName, system};
use keyquake_workloads::ClientErrorKind::ConnectionLost;
use keyquake_workloads::{CORRUPT_VALUE, Client, Completion, Protocol};
use serde_json::{Value as Json, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// The received requests in order, as operation and body.
type Requests = Arc<Mutex<Vec<(String, Json)>>>;

/// The status and body of a response. `None` makes the server close the connection.
type MockResponse = Option<(u16, Json)>;

fn canary() -> Canary {
    Canary::of_seed(1)
}

fn text(key: u64, value: u64) -> Json {
    json!({"S": canary().text(key, value)})
}

/// Returns a client for a mock server that accepts `CreateTable` and sends `response` to all other requests.
async fn client(response: MockResponse) -> (Box<dyn Client>, Requests) {
    client_of(move |stream, requests| serve(stream, response.clone(), requests)).await
}

/// Returns a client for a mock server that handles each connection with `serve`.
async fn client_of<F>(
    serve: impl Fn(TcpStream, Requests) -> F + Send + 'static,
) -> (Box<dyn Client>, Requests)
where
    F: Future<Output = ()> + Send + 'static,
{
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let requests = Requests::default();
    tokio::spawn({
        let requests = requests.clone();
        async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, requests.clone()));
            }
        }
    });
    let connect = system(SystemName::Elastickv).connect(&[node(address)], canary());
    (connect.connect(Protocol::Dynamo, 0), requests)
}

async fn serve(mut stream: TcpStream, response: MockResponse, requests: Requests) {
    while let Some((operation, body)) = next_request(&mut stream).await {
        let response = match operation.as_str() {
            "CreateTable" => Some((200, json!({"TableDescription": {"TableStatus": "ACTIVE"}}))),
            _ => response.clone(),
        };
        requests.lock().unwrap().push((operation, body));
        let Some((status, body)) = response else {
            return;
        };
        respond(&mut stream, status, &body).await;
    }
}

async fn respond(stream: &mut TcpStream, status: u16, body: &Json) {
    let body = body.to_string();
    let length = body.len();
    let response = format!("HTTP/1.1 {status} x\r\ncontent-length: {length}\r\n\r\n{body}");
    stream.write_all(response.as_bytes()).await.unwrap();
}

async fn next_request(stream: &mut TcpStream) -> Option<(String, Json)> {
    let mut received = Vec::new();
    loop {
        let text = String::from_utf8_lossy(&received).into_owned();
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let header = |name: &str| {
                let mut lines = head
                    .lines()
                    .filter_map(|line| line.split_once(": "))
                    .filter(|(other, _)| other.eq_ignore_ascii_case(name));
                lines.next().map(|(_, value)| value.to_owned())
            };
            let length: usize = header("content-length").unwrap().parse().unwrap();
            if body.len() == length {
                let signed = header("authorization").unwrap();
                assert!(
                    signed.starts_with("AWS4-HMAC-SHA256 Credential="),
                    "{signed}"
                );
                let target = header("x-amz-target").unwrap();
                let operation = target.strip_prefix("DynamoDB_20120810.").unwrap();
                return Some((operation.to_owned(), serde_json::from_str(body).unwrap()));
            }
        }
        if stream.read_buf(&mut received).await.ok()? == 0 {
            return None;
        }
    }
}

fn node(address: SocketAddr) -> NodeSpec {
    let ports = ["grpc", "resp", "dynamo"].map(|service| (service.to_owned(), address.port()));
    NodeSpec {
        id: "n1".to_owned(),
        index: 0,
        release: "6f".to_owned(),
        data_dir: PathBuf::new(),
        log_dir: PathBuf::new(),
        addresses: NodeAddresses {
            ip: address.ip(),
            ports: ports.into(),
        },
        launch: Launch::default(),
    }
}

fn read(value: Option<u64>) -> Action {
    Action::Read { key: 1, value }
}

fn swap(old: Option<u64>) -> Action {
    let (key, value) = (1, 2);
    Action::Swap { key, value, old }
}

fn cas(swapped: bool) -> Action {
    Action::Cas {
        key: 1,
        expected: 2,
        value: 3,
        swapped,
    }
}

fn txn(steps: Vec<Step>) -> Action {
    Action::Txn { steps }
}

fn list(key: u64, list: Option<Vec<u64>>) -> Step {
    Step::Read { key, list }
}

const WRITE: Action = Action::Write { key: 1, value: 2 };
const APPEND: Step = Step::Append { key: 1, value: 5 };

fn error(status: u16, kind: &str) -> MockResponse {
    let kind = format!("com.amazonaws.dynamodb.v20120810#{kind}");
    Some((status, json!({"__type": kind, "message": "no"})))
}

#[tokio::test]
async fn each_action_sends_one_request() {
    let item = |value: u64| json!({"k": {"S": "kq-r-1"}, "v": text(1, value), "t": {"NULL": true}});
    let elements = json!({"Item": {"l": {"L": [text(1, 5), text(1, 6)]}}});
    let two = vec![
        APPEND,
        Step::Append { key: 2, value: 6 },
        Step::Append { key: 1, value: 7 },
    ];
    let reads = |first, second| vec![list(1, first), list(2, second)];
    for (action, operation, response, expected) in [
        (read(None), "GetItem", json!({}), read(None)),
        (
            read(None),
            "GetItem",
            json!({"Item": item(4)}),
            read(Some(4)),
        ),
        (WRITE, "PutItem", json!({}), WRITE),
        (swap(None), "PutItem", json!({}), swap(None)),
        (
            swap(None),
            "PutItem",
            json!({"Attributes": item(14)}),
            swap(Some(14)),
        ),
        (cas(false), "PutItem", json!({}), cas(true)),
        (
            txn(vec![APPEND]),
            "UpdateItem",
            json!({}),
            txn(vec![APPEND]),
        ),
        (txn(two.clone()), "TransactWriteItems", json!({}), txn(two)),
        (
            txn(vec![list(1, None)]),
            "GetItem",
            elements.clone(),
            txn(vec![list(1, Some(vec![5, 6]))]),
        ),
        (
            txn(reads(None, None)),
            "TransactGetItems",
            json!({"Responses": [elements, {}]}),
            txn(reads(Some(vec![5, 6]), Some(vec![]))),
        ),
    ] {
        let (mut client, requests) = client(Some((200, response))).await;
        assert_eq!(client.invoke(&action).await, Completion::Ok(expected));
        let requests = requests.lock().unwrap();
        let operations: Vec<&str> = requests.iter().map(|(name, _)| name.as_str()).collect();
        // The two lists are in different tables.
        let tables = 1 + usize::from(operation.starts_with("Transact"));
        assert_eq!(
            operations,
            [vec!["CreateTable"; tables], vec![operation]].concat()
        );
        let body = &requests[tables].1;
        if operation == "GetItem" {
            assert_eq!(body["ConsistentRead"], json!(true));
        }
        if operation == "TransactWriteItems" {
            // Each item appears in only one entry of `TransactItems`.
            let parts = body["TransactItems"].as_array().unwrap();
            let new = |at: usize| &parts[at]["Update"]["ExpressionAttributeValues"][":new"]["L"];
            assert_eq!(parts.len(), 2);
            assert_eq!(new(0), &json!([text(1, 5), text(1, 7)]));
        }
    }
}

#[tokio::test]
async fn error_is_info_for_writes_and_fail_for_reads() {
    let refused = error(400, "ConditionalCheckFailedException");
    let (mut compares, _) = client(refused).await;
    assert_eq!(
        compares.invoke(&cas(false)).await,
        Completion::Ok(cas(false))
    );
    for (response, class) in [
        (error(400, "TransactionCanceledException"), "txn-canceled: "),
        (error(400, "ValidationException"), "unknown: "),
        (error(500, "InternalServerError"), "unknown: "),
        (error(503, "ServiceUnavailable"), "unavailable: "),
        (Some((502, json!("no map"))), "unknown: "),
        (None, "connection: "),
    ] {
        let (mut client, requests) = client(response).await;
        for (done, action) in [WRITE, cas(false), txn(vec![APPEND]), read(None)]
            .iter()
            .enumerate()
        {
            let outcome = client.invoke(action).await;
            match (&outcome, done) {
                (Completion::Fail(error), 3) | (Completion::Info(error), 0..3) => {
                    assert!(error.to_string().starts_with(class), "{error}");
                }
                _ => panic!("{action:?}: {outcome:?}"),
            }
            // The table was created once, and each request was sent once.
            assert_eq!(requests.lock().unwrap().len(), done + 2);
        }
    }
}

#[tokio::test]
async fn reports_unwritten_value_as_corrupt() {
    let response = json!({"Item": {"v": {"N": "5"}}});
    let (mut client, _) = client(Some((200, response))).await;
    match client.invoke(&read(None)).await {
        Completion::Corrupt { action, note } => {
            assert_eq!(action, read(Some(CORRUPT_VALUE)));
            assert!(note.contains("N"), "{note}");
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn unsupported_action_is_not_sent() {
    let (mut client, requests) = client(Some((200, json!({})))).await;
    let mixed = txn(vec![APPEND, list(1, None)]);
    assert!(matches!(client.invoke(&mixed).await, Completion::Fail(_)));
    assert!(requests.lock().unwrap().is_empty());
}

/// The next operation recreates a missing table.
#[tokio::test]
async fn recreates_missing_table() {
    let (mut client, requests) = client(error(400, "ResourceNotFoundException")).await;
    for _ in 0..2 {
        assert!(matches!(client.invoke(&WRITE).await, Completion::Info(_)));
    }
    let requests = requests.lock().unwrap();
    let operations: Vec<&str> = requests.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(
        operations,
        ["CreateTable", "PutItem", "CreateTable", "PutItem"]
    );
}

/// Responds to one request, closes the write side after a varying delay, and records any requests that still arrive.
async fn serve_one(mut stream: TcpStream, requests: Requests) {
    let Some(request) = next_request(&mut stream).await else {
        return;
    };
    let yields = {
        let mut requests = requests.lock().unwrap();
        requests.push(request);
        requests.len() % 20
    };
    respond(&mut stream, 200, &json!({})).await;
    for _ in 0..yields {
        tokio::task::yield_now().await;
    }
    stream.shutdown().await.unwrap();
    while let Some(request) = next_request(&mut stream).await {
        requests.lock().unwrap().push(request);
    }
}

#[tokio::test]
async fn write_on_closing_connection_is_sent_once() {
    let (mut client, requests) = client_of(serve_one).await;
    let mut acknowledged = Vec::new();
    // All of these values use `PutItem` rather than `UpdateItem`.
    let values = (1..=500).map(|number| 20 * number);
    for value in values.clone() {
        match client.invoke(&Action::Write { key: 1, value }).await {
            Completion::Ok(_) => acknowledged.push(true),
            Completion::Info(error) if error.kind == ConnectionLost => acknowledged.push(false),
            other => panic!("{other:?}"),
        }
    }
    assert!(
        acknowledged.contains(&false),
        "no write hit a closing connection"
    );
    let requests = requests.lock().unwrap();
    for (value, acknowledged) in values.zip(acknowledged) {
        let value = text(1, value);
        let sent = requests
            .iter()
            .filter(|(_, body)| body["Item"]["v"] == value);
        let times = sent.count();
        assert!(
            times == 1 || (times == 0 && !acknowledged),
            "{value}: {times}"
        );
    }
}
