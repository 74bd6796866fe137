//! Seeded bugs that make the cluster or one node unavailable even though a majority is up.

use std::time::Duration;

use elastickv_wire::RawPutRequest;
use futures_util::future::join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::{BARE, shows};
use crate::kit::Lab;

/// An available cluster accepts a write within this time, even on a busy host.
const SERVES_WITHIN: Duration = Duration::from_secs(4);

/// Returns whether a node accepts a write.
async fn serves(lab: &Lab, node: usize) -> bool {
    let put = timeout(SERVES_WITHIN, lab.cluster.put(node, "k", "v"));
    put.await.is_ok_and(|response| response.is_ok())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_member_counts_toward_the_quorum() {
    shows("removed-member-counts", &[BARE; 4], async |lab| {
        lab.lead(0).await;
        lab.settle().await;
        lab.remove(3).await;
        lab.kill(3);
        assert!(serves(lab, 0).await);
        lab.kill(2);
        !serves(lab, 0).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_down_blocks_all_writes() {
    shows("writes-wait-for-slowest", &[BARE; 3], async |lab| {
        lab.lead(0).await;
        lab.kill(2);
        // The bug becomes active only after a new leader has had time to learn its followers' progress.
        sleep(Duration::from_secs(1)).await;
        let kv = lab.cluster.kv(0).await;
        let puts = (0..600).map(|number| {
            let (key, value) = (format!("k{number}").into(), "v".into());
            let mut kv = kv.clone();
            async move { kv.raw_put(RawPutRequest { key, value }).await }
        });
        join_all(puts).await.iter().any(Result::is_err)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_forwards_to_a_dead_leader() {
    shows("forwards-to-old-leader", &[BARE; 3], async |lab| {
        lab.lead(0).await;
        assert!(serves(lab, 1).await && serves(lab, 2).await);
        lab.kill(0);
        let leader = lab.leader().await;
        !serves(lab, 3 - leader).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn abandoned_connections_are_never_freed() {
    shows("connections-never-freed", &[BARE], async |lab| {
        assert!(serves(lab, 0).await);
        let address = lab.cluster.redis_url(0).replace("redis://", "");
        let send = async |command: &[u8]| {
            let mut client = TcpStream::connect(&address).await.expect("a connection");
            client.write_all(command).await.expect("a command sent");
            client
        };
        let set = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";
        for _ in 0..5 {
            // Pause the node, so that each connection is closed before the node reads its command. Open only 100 at a
            // time, because the listen backlog holds at most 128.
            lab.cluster.pause(0);
            for _ in 0..100 {
                send(set).await;
            }
            lab.cluster.resume(0);
            let mut client = send(set).await;
            if timeout(SERVES_WITHIN, client.read_u8()).await.is_err() {
                return true;
            }
            sleep(Duration::from_millis(100)).await;
        }
        false
    })
    .await;
}
