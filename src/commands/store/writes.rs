//! Kills a node while clients write, and checks that the stored data matches each response.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Context, ensure};
use elle_rs::history::{Action, Key};
use futures_util::future::join_all;
use keyquake_workloads::{Completion, Connect, Protocol};
use tokio::time::{Instant, sleep, timeout};

use super::cluster::TestCluster;

const CLIENTS: u64 = 8;
/// How long clients write before the kill, and again after it.
const EACH_SIDE: Duration = Duration::from_secs(1);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The size of each client's key range. Every write uses a different key.
const KEYS_PER_CLIENT: Key = 1_000_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Promise {
    Done,
    Failed,
    Unknown,
}

/// Runs the test and returns a summary, or an error that describes the incorrect response.
pub(super) async fn during_a_kill(one: &TestCluster) -> anyhow::Result<String> {
    let connect = one.connect();
    let until = Instant::now() + 2 * EACH_SIDE;
    let writers = (1..=CLIENTS).map(|client| write(&*connect, client * KEYS_PER_CLIENT, until));
    let kill = async {
        sleep(EACH_SIDE).await;
        one.cluster.kill(0).await
    };
    let (written, killed) = tokio::join!(join_all(writers), kill);
    killed?;
    one.cluster.start(0).await?;
    one.serves().await.context("after a kill")?;
    let promises: HashMap<Key, Promise> = written.into_iter().flatten().collect();
    let mut client = connect.connect(Protocol::Resp, 0);
    for (key, promises) in &promises {
        let read = Action::Read {
            key: *key,
            value: None,
        };
        let response = timeout(RESPONSE_TIMEOUT, client.invoke(&read)).await;
        let Ok(Completion::Ok(Action::Read { value, .. })) = response else {
            continue;
        };
        ensure!(
            *promises != Promise::Done || value.is_some(),
            "an acknowledged write was lost after a kill: either the store responds before it syncs to disk (check \
             its options), or the client reported `ok` too early"
        );
        ensure!(
            *promises != Promise::Failed || value.is_none(),
            "a write that was reported as `fail` took effect; a client must report `info` unless the write \
             definitely had no effect"
        );
    }
    let count = |which| {
        promises
            .values()
            .filter(|promises| **promises == which)
            .count()
    };
    let acknowledged = count(Promise::Done);
    ensure!(
        acknowledged > 0,
        "no write was acknowledged before the kill"
    );
    Ok(format!(
        "after the node was killed during writes, its data is consistent with every response: {acknowledged} ok, {} \
         fail, {} info",
        count(Promise::Failed),
        count(Promise::Unknown)
    ))
}

async fn write(connect: &dyn Connect, first: Key, until: Instant) -> Vec<(Key, Promise)> {
    let mut client = connect.connect(Protocol::Resp, 0);
    let mut written = Vec::new();
    for key in first.. {
        if Instant::now() >= until {
            break;
        }
        let write = Action::Write { key, value: 1 };
        let promise = match timeout(RESPONSE_TIMEOUT, client.invoke(&write)).await {
            Ok(Completion::Ok(_) | Completion::Corrupt { .. }) => Promise::Done,
            Ok(Completion::Fail(_)) => Promise::Failed,
            Ok(Completion::Info(_)) => Promise::Unknown,
            Err(_) => {
                // Reconnect, so that a late response is not mistaken for the response to the next write.
                client = connect.connect(Protocol::Resp, 0);
                Promise::Unknown
            }
        };
        if promise != Promise::Done {
            sleep(Duration::from_millis(20)).await;
        }
        written.push((key, promise));
    }
    written
}
