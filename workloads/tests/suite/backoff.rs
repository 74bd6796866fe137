//! Tests in simulated time how the load adapts to a store with limited capacity.

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use elle_rs::history::Action;
use keyquake_workloads::{
    Backoff, Capabilities, Client, Completion, Connect, Protocol, REGISTER, Recorder, Setup,
    WorkloadOptions,
};
use tokio::time::{Instant, sleep_until};

use super::memory::Fixed;
use super::timed::run_for;

/// Returns the milliseconds of work that a request causes, given the second of the run and the node. `None` means that
/// the request hangs.
type Cost = fn(u64, u16) -> Option<u64>;

#[derive(Clone, Debug, PartialEq)]
struct Request {
    second: u64,
    node: u16,
    latency_ms: u128,
}

/// A store that serves one request at a time, even if its client has timed out.
#[derive(Clone)]
struct SerialStore {
    start: Instant,
    cost: Cost,
    node: u16,
    busy_until: Arc<Mutex<Instant>>,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Connect for SerialStore {
    fn connect(&self, _: Protocol, node: u16) -> Box<dyn Client> {
        Box::new(SerialStore {
            node,
            ..self.clone()
        })
    }

    fn capabilities(&self, _: Protocol) -> Capabilities {
        Capabilities {
            registers: true,
            ..Capabilities::NONE
        }
    }
}

#[async_trait]
impl Client for SerialStore {
    async fn invoke(&mut self, action: &Action) -> Completion {
        let (now, second) = (Instant::now(), self.start.elapsed().as_secs());
        let done = match (self.cost)(second, self.node) {
            Some(cost_ms) => {
                let mut busy_until = self.busy_until.lock().unwrap();
                *busy_until = busy_until.max(now) + Duration::from_millis(cost_ms);
                *busy_until
            }
            None => now + Duration::from_secs(60),
        };
        let latency_ms = (done - now).as_millis();
        self.requests.lock().unwrap().push(Request {
            second,
            node: self.node,
            latency_ms,
        });
        sleep_until(done).await;
        Completion::Ok(action.clone())
    }
}

/// Offers 300 operations per second for 20 s, and returns the requests that the store received.
async fn offer(cost: Cost, backoff: Option<Backoff>) -> Vec<Request> {
    offer_with_readers(cost, backoff, 0).await
}

async fn offer_with_readers(cost: Cost, backoff: Option<Backoff>, readers: u32) -> Vec<Request> {
    let dir = tempfile::tempdir().unwrap();
    let start = Instant::now();
    let store = SerialStore {
        start,
        cost,
        node: 0,
        busy_until: Arc::new(Mutex::new(start)),
        requests: Arc::default(),
    };
    let setup = Setup {
        options: vec![WorkloadOptions {
            clients: 48,
            readers,
            backoff: backoff.is_some(),
            ..WorkloadOptions::of(&REGISTER)
        }],
        seed: 1,
        connect: Arc::new(store.clone()),
        leader: Arc::new(Fixed(None)),
        nodes: 3,
        recorder: Recorder::create(&dir.path().join("h"), start.into_std()).unwrap(),
        backoff: backoff.unwrap_or_else(limits),
    };
    run_for(&setup, Duration::from_secs(20)).await.unwrap();
    store.requests.lock().unwrap().clone()
}

fn limits() -> Backoff {
    Backoff::new(Duration::from_secs(5))
}

async fn adaptive(cost: Cost) -> Vec<Request> {
    offer(cost, Some(limits())).await
}

fn during(requests: &[Request], seconds: Range<u64>) -> impl Iterator<Item = &Request> {
    requests
        .iter()
        .filter(move |one| seconds.contains(&one.second))
}

fn successes(requests: &[Request], seconds: Range<u64>) -> usize {
    during(requests, seconds)
        .filter(|one| one.latency_ms < 1_000)
        .count()
}

#[tokio::test(start_paused = true)]
async fn slow_store_serves_at_capacity_unless_the_rate_is_fixed() {
    let slow: Cost = |_, _| Some(40);
    let requests = adaptive(slow).await;
    assert_eq!(successes(&requests, 0..20), requests.len());
    assert!(requests.len() >= 490, "{}", requests.len());
    assert_eq!(requests, adaptive(slow).await, "the load is deterministic");
    assert_eq!(successes(&offer(slow, None).await, 2..20), 0);
}

#[tokio::test(start_paused = true)]
async fn a_workload_slows_down_only_while_another_is_awaited() {
    let sent = async |awaited| {
        let limits = limits();
        limits.slow_all_but([awaited].into());
        offer_with_readers(|_, _| Some(1), Some(limits), 1)
            .await
            .len()
    };
    assert!(sent(0).await > 5_000);
    // The clients together and each of the three readers send one request per second.
    assert!((70..=85).contains(&sent(1).await));
}

#[tokio::test(start_paused = true)]
async fn full_load_returns_when_the_store_recovers() {
    let cost: Cost = |second, _| Some(if second < 10 { 40 } else { 1 });
    let full = successes(&offer(|_, _| Some(1), None).await, 11..20);
    assert_eq!(successes(&adaptive(cost).await, 11..20), full);
}

#[tokio::test(start_paused = true)]
async fn slowdown_remains_visible_in_the_latency() {
    for cost in [
        (|second, _| Some(if second < 5 { 1 } else { 10 })) as Cost,
        |second, _| Some(if second < 5 { 1 } else { 40 }),
    ] {
        let requests = adaptive(cost).await;
        assert!(during(&requests, 6..20).all(|one| one.latency_ms >= 80));
        assert!(during(&requests, 15..20).all(|one| one.latency_ms < 500));
    }
}

#[tokio::test(start_paused = true)]
async fn outage_does_not_reduce_the_attempts() {
    let cost: Cost = |second, _| (second < 5).then_some(1);
    let attempts = during(&offer(cost, None).await, 5..20).count();
    assert_eq!(during(&adaptive(cost).await, 5..20).count(), attempts);
}

#[tokio::test(start_paused = true)]
async fn hanging_node_is_still_tried_and_does_not_starve_the_others() {
    let requests = adaptive(|second, node| (second < 5 || node != 0).then_some(40)).await;
    for second in 6..20 {
        let tried = during(&requests, second..second + 1).filter(|one| one.node == 0);
        assert!(tried.count() >= 3, "at {second} s");
        assert!(
            successes(&requests, second..second + 1) >= 20,
            "at {second} s"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn fault_does_not_reduce_the_load() {
    let backoff = limits();
    backoff.hold(Duration::from_secs(20));
    let cost: Cost = |second, _| Some(if second < 5 { 1 } else { 10 });
    let requests = offer(cost, Some(backoff)).await;
    // All 48 clients are waiting.
    assert!(during(&requests, 6..20).all(|one| one.latency_ms >= 470));
}

#[tokio::test(start_paused = true)]
async fn readers_back_off_too() {
    // The readers alone would send three times as much as the store can serve.
    let requests = offer_with_readers(|_, _| Some(100), Some(limits()), 6).await;
    let (succeeded, sent) = (
        successes(&requests, 10..20),
        during(&requests, 10..20).count(),
    );
    assert!(succeeded == sent && sent >= 90, "{succeeded} of {sent}");
}
