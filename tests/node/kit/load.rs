//! Clients that write in the background. Acknowledged writes must be readable afterwards, and definitely rejected
//! ones must not be.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use elastickv_wire::RawPutRequest;
use elastickv_wire::raw_kv_client::RawKvClient;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Lab;

/// Errors which guarantee that nothing was proposed.
const DEFINITE: [&str; 3] = [
    "envelope cutover in progress",
    "writer not yet registered",
    "leader not found",
];
/// The number of clients per node. Each has one put in flight at a time.
const CLIENTS_PER_NODE: usize = 2;
/// A client's pause after each write, so that requests do not queue up on a slow disk.
const PAUSE: Duration = Duration::from_millis(2);
/// The pause of a throttled client.
const THROTTLED_PAUSE: Duration = Duration::from_millis(500);

/// The outcomes of the writes.
#[derive(Default)]
pub struct Outcome {
    pub acknowledged: BTreeMap<String, String>,
    /// The keys whose writes were definitely rejected.
    pub refused: Vec<String>,
}

/// A set of running clients.
pub struct Load {
    stop: Arc<AtomicBool>,
    done: Arc<AtomicUsize>,
    /// The clients are throttled while `done` is at least this value.
    throttle_at: Arc<AtomicUsize>,
    clients: JoinSet<Outcome>,
}

impl Load {
    /// Starts two clients for each of the cluster's first `nodes` nodes. Their keys start with `prefix`.
    pub fn start(lab: &Lab, nodes: usize, prefix: &str) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let done = Arc::new(AtomicUsize::new(0));
        let throttle_at = Arc::new(AtomicUsize::new(usize::MAX));
        let mut clients = JoinSet::new();
        for client in 0..nodes * CLIENTS_PER_NODE {
            let url = format!("http://{}", lab.cluster.grpc(client % nodes));
            let name = format!("{prefix}-{client}");
            clients.spawn(run(
                url,
                name,
                stop.clone(),
                done.clone(),
                throttle_at.clone(),
            ));
        }
        Self {
            stop,
            done,
            throttle_at,
            clients,
        }
    }

    /// Lets the clients make `count` more writes at full speed, and then throttles them until the next call.
    pub fn throttle_after(&self, count: usize) {
        let done = self.done.load(Ordering::Relaxed);
        self.throttle_at.store(done + count, Ordering::Relaxed);
    }

    /// Waits until `count` more writes have been acknowledged.
    pub async fn more(&self, count: usize) {
        let goal = self.done.load(Ordering::Relaxed) + count;
        super::wait("more acknowledged writes", async || {
            match self.done.load(Ordering::Relaxed) {
                done if done >= goal => Ok(()),
                done => Err(format!("{done} of {goal}")),
            }
        })
        .await;
    }

    pub async fn stop(mut self) -> Outcome {
        self.stop.store(true, Ordering::Relaxed);
        let mut all = Outcome::default();
        while let Some(client) = self.clients.join_next().await {
            let client = client.expect("the client does not panic");
            all.acknowledged.extend(client.acknowledged);
            all.refused.extend(client.refused);
        }
        all
    }
}

async fn run(
    url: String,
    name: String,
    stop: Arc<AtomicBool>,
    done: Arc<AtomicUsize>,
    throttle_at: Arc<AtomicUsize>,
) -> Outcome {
    let mut outcome = Outcome::default();
    let mut number = 0;
    while !stop.load(Ordering::Relaxed) {
        let Ok(mut kv) = RawKvClient::connect(url.clone()).await else {
            sleep(Duration::from_millis(20)).await;
            continue;
        };
        while !stop.load(Ordering::Relaxed) {
            number += 1;
            let (key, value) = (format!("{name}-{number}"), format!("value-{name}-{number}"));
            let put = RawPutRequest {
                key: key.clone().into(),
                value: value.clone().into(),
            };
            match tokio::time::timeout(Duration::from_secs(8), kv.raw_put(put)).await {
                Ok(Ok(_)) => {
                    done.fetch_add(1, Ordering::Relaxed);
                    outcome.acknowledged.insert(key, value);
                }
                Ok(Err(status)) if DEFINITE.iter().any(|d| status.message().contains(d)) => {
                    outcome.refused.push(key);
                    sleep(Duration::from_millis(5)).await;
                }
                _ => break,
            }
            let is_throttled = done.load(Ordering::Relaxed) >= throttle_at.load(Ordering::Relaxed);
            sleep(if is_throttled { THROTTLED_PAUSE } else { PAUSE }).await;
        }
    }
    outcome
}
