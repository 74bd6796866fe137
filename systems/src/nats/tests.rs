//! Tests of the client against mock servers that disconnect or reject requests.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use elle_rs::history::Action;
use keyquake_formats::canary::Canary;
use keyquake_workloads::{Client, Completion, Connect, Protocol};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{CAPABILITIES, connector};

const READ: Action = Action::Read {
    key: 1,
    value: None,
};
const WRITE: Action = Action::Write { key: 1, value: 2 };
const CAS: Action = Action::Cas {
    key: 1,
    expected: 2,
    value: 3,
    swapped: false,
};

fn connect(addresses: Vec<SocketAddr>) -> Arc<dyn Connect> {
    connector(addresses, Canary::of_seed(1), CAPABILITIES)
}

/// Starts a server that handles stream creation itself and passes all other requests to `respond`. The server
/// disconnects if `respond` returns `None`. Also returns a counter of the messages published to the bucket.
async fn mock(respond: fn(&str) -> Option<String>) -> (SocketAddr, Arc<AtomicUsize>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let published: Arc<AtomicUsize> = Arc::default();
    tokio::spawn({
        let published = Arc::clone(&published);
        async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(converse(stream, respond, published.clone()));
            }
        }
    });
    (address, published)
}

async fn converse(
    mut stream: TcpStream,
    respond: fn(&str) -> Option<String>,
    published: Arc<AtomicUsize>,
) {
    let info = b"INFO {\"server_name\":\"n1\",\"max_payload\":100}\r\n";
    stream.write_all(info).await.unwrap();
    let (mut received, mut read) = (Vec::new(), 0);
    while let Ok(1..) = stream.read_buf(&mut received).await {
        let text = String::from_utf8(received[read..].to_vec()).unwrap();
        let Some((complete_lines, _)) = text.rsplit_once("\r\n") else {
            continue;
        };
        read += complete_lines.len() + 2;
        for line in complete_lines.split("\r\n") {
            let tokens: Vec<&str> = line.split(' ').collect();
            match tokens[..] {
                ["PING"] => stream.write_all(b"PONG\r\n").await.unwrap(),
                ["PUB" | "HPUB", subject, reply, ..] => {
                    let is_change = subject.starts_with("$KV.");
                    published.fetch_add(usize::from(is_change), Ordering::SeqCst);
                    let created = subject.contains(".CREATE.").then(|| "{}".to_owned());
                    let Some(text) = created.or_else(|| respond(subject)) else {
                        return;
                    };
                    // Send a PING and a late response to another request first.
                    let others = "PING\r\nMSG _INBOX.old.1 1 2\r\n{}\r\n";
                    let text = format!("{others}MSG {reply} 1 {}\r\n{text}\r\n", text.len());
                    stream.write_all(text.as_bytes()).await.unwrap();
                }
                _ => {}
            }
        }
    }
}

/// Returns the stored message for value 2 of key 1.
fn holds_two() -> String {
    use base64::Engine;
    let value = Canary::of_seed(1).text(1, 2);
    let data = base64::engine::general_purpose::STANDARD.encode(value);
    format!(r#"{{"message":{{"subject":"s","seq":7,"data":"{data}"}}}}"#)
}

#[tokio::test]
async fn write_is_sent_once_and_indeterminate_without_response() {
    let reads_only = |subject: &str| subject.contains(".MSG.GET.").then(holds_two);
    let (address, published) = mock(reads_only).await;
    let mut client = connect(vec![address]).connect(Protocol::Resp, 0);
    for (done, action) in [WRITE, CAS, WRITE].iter().enumerate() {
        let outcome = client.invoke(action).await;
        assert!(matches!(outcome, Completion::Info(_)), "{outcome:?}");
        assert_eq!(published.load(Ordering::SeqCst), done + 1);
    }
    let value = Some(2);
    let read = Completion::Ok(Action::Read { key: 1, value });
    assert_eq!(client.invoke(&READ).await, read);
}

#[tokio::test]
async fn rejection_is_indeterminate_unless_newer_message_exists() {
    let newer = |subject: &str| Some(refusal(subject, 9));
    let older = |subject: &str| Some(refusal(subject, 6));
    let (newer, older) = (mock(newer).await.0, mock(older).await.0);
    let connect = connect(vec![newer, older]);
    let outcome = connect.connect(Protocol::Resp, 0).invoke(&CAS).await;
    assert!(matches!(outcome, Completion::Fail(_)), "{outcome:?}");
    let outcome = connect.connect(Protocol::Resp, 1).invoke(&CAS).await;
    assert!(matches!(outcome, Completion::Info(_)), "{outcome:?}");
}

/// Simulates a bucket that holds the value 2 and rejects writes because its last sequence number is `last`.
fn refusal(subject: &str, last: u64) -> String {
    if subject.contains(".MSG.GET.") {
        holds_two()
    } else {
        format!(
            r#"{{"error":{{"code":400,"err_code":10071,"description":"wrong last sequence: {last}"}}}}"#
        )
    }
}

#[tokio::test]
async fn unsent_operation_fails_definitely() {
    let (address, published) = mock(|_| None).await;
    let mut client = connect(vec![address]).connect(Protocol::Resp, 0);
    // The mock accepts 100 bytes, and this value has 1024.
    let long = Action::Write {
        key: 1,
        value: 1_000_000_017,
    };
    let swap = Action::Swap {
        key: 1,
        value: 2,
        old: None,
    };
    let subnet = keyquake_test_support::LoopbackSubnet::reserve();
    let mut unconnected = connect(vec![subnet.address(0, 24_222)]).connect(Protocol::Resp, 0);
    for (outcome, class) in [
        (client.invoke(&long).await, "too-large: "),
        (client.invoke(&swap).await, "unsupported: "),
        (unconnected.invoke(&WRITE).await, "connect: "),
    ] {
        match outcome {
            Completion::Fail(error) => assert!(error.to_string().starts_with(class), "{error}"),
            other => panic!("{class}{other:?}"),
        }
    }
    assert_eq!(published.load(Ordering::SeqCst), 0);
}
