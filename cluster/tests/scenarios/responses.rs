//! Tests of the proxy that withholds a node's responses to individual methods.

use std::io::{ErrorKind, Read, Write};
use std::time::{Duration, Instant};

use keyquake_cluster::{Network, NetworkKind, ResponseCounts, Wiring, WithheldResponses};
use tokio::time::{sleep, timeout};

use crate::calls::{PORT, call, client, connect, listen, serve};
use crate::stage::{block_on, enter_namespace};

const SOON: Duration = Duration::from_secs(20);
/// How long to wait before concluding that a response is being withheld.
const WITHHELD_AFTER: Duration = Duration::from_millis(200);

/// Runs a scenario with two nodes that have proxies in front of their ports.
fn play(scene: impl AsyncFnOnce(&Network, &NetworkKind)) {
    let kind = enter_namespace();
    block_on(async {
        let proxied = Wiring::Proxied { port: PORT };
        let network = Network::wired(&kind, 2, proxied).await.unwrap();
        scene(&network, &kind).await;
    });
}

pub fn one_method() {
    play(async |network, kind| {
        tokio::spawn(serve(listen(network, kind)));
        let client = client(network, kind).await;
        let (slow, fast) = ("/store.Raft/Register", "/store.Raft/Heartbeat");
        for method in [slow, fast, slow] {
            assert_eq!(call(&client, method).await, method);
        }
        let withhold = async |selection| network.withhold_responses(1, selection).await.unwrap();
        let withheld = |delay, loss| WithheldResponses {
            method: slow.to_owned(),
            from: vec![kind.node_ip(0)],
            delay,
            loss,
        };
        withhold(Some(withheld(None, 0.0))).await;
        let mut held = Box::pin(call(&client, slow));
        assert!(timeout(WITHHELD_AFTER, &mut held).await.is_err());
        for _ in 0..10 {
            assert_eq!(call(&client, fast).await, fast);
        }
        wait_for_counts(network, 1, 1, true).await;
        withhold(None).await;
        assert_eq!(timeout(SOON, held).await.unwrap(), slow);
        wait_for_counts(network, 1, 0, false).await;

        withhold(Some(withheld(None, 1.0))).await;
        let mut lost = Box::pin(call(&client, slow));
        assert!(timeout(WITHHELD_AFTER, &mut lost).await.is_err());
        wait_for_counts(network, 2, 0, true).await;
        drop(lost);

        // The connection stays usable after the proxy releases a response whose request was cancelled.
        withhold(Some(withheld(None, 0.0))).await;
        let mut cancelled = Box::pin(call(&client, slow));
        assert!(timeout(WITHHELD_AFTER, &mut cancelled).await.is_err());
        wait_for_counts(network, 3, 1, true).await;
        drop(cancelled);
        assert_eq!(call(&client, fast).await, fast);
        withhold(None).await;
        wait_for_counts(network, 3, 0, false).await;

        withhold(Some(withheld(Some(WITHHELD_AFTER), 0.0))).await;
        let start = Instant::now();
        assert_eq!(timeout(SOON, call(&client, slow)).await.unwrap(), slow);
        assert!(start.elapsed() >= WITHHELD_AFTER);
        assert_eq!(call(&client, fast).await, fast);
    });
}

/// Polls the counts of n2's proxy. The proxy runs concurrently, so a client can see a response before it is counted.
async fn wait_for_counts(network: &Network, withheld: u64, waiting: u64, continues: bool) {
    let expected = ResponseCounts {
        withheld,
        waiting,
        goes_on: continues,
    };
    let deadline = Instant::now() + SOON;
    while network.response_counts(1).await.unwrap() != expected && Instant::now() < deadline {
        sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(network.response_counts(1).await.unwrap(), expected);
}

pub fn other_protocol() {
    play(async |network, kind| {
        let refused = connect(network, kind).and_then(|mut near| near.read(&mut [0]));
        assert_eq!(refused.unwrap_err().kind(), ErrorKind::ConnectionReset);
        let listener = listen(network, kind);
        let mut near = connect(network, kind).unwrap();
        near.write_all(b"*1\r\n").unwrap();
        let (mut far, _) = listener.accept().unwrap();
        let mut received = [0; 4];
        far.read_exact(&mut received).unwrap();
        far.write_all(b"+OK\n").unwrap();
        assert_eq!(&received, b"*1\r\n");
        near.read_exact(&mut received).unwrap();
        assert_eq!(&received, b"+OK\n");
        drop(far);
        assert_eq!(
            near.read(&mut received).unwrap(),
            0,
            "expected EOF after the node closed"
        );
    });
}
