//! Relays one connection through the proxy.

use std::collections::{HashMap, HashSet};
use std::io;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::BytesMut;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::Mutex as AsyncMutex;
use tokio::sync::watch;

use super::WithheldResponses;
use super::frames::{DATA, END_STREAM, Frame, RST_STREAM};
use super::requests::Requests;

/// The connection preface of a cleartext HTTP/2 client.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A proxy's current rule for withholding responses, and counts of the responses that have matched it.
pub(super) struct Rules {
    pub(super) withheld: watch::Sender<Option<WithheldResponses>>,
    pub(super) hit: AtomicU64,
    /// The number of responses that are still waiting for delivery.
    pub(super) waiting: AtomicU64,
}

/// The streams that are still waiting for a response.
#[derive(Default)]
struct OpenStreams {
    methods: HashMap<u32, String>,
    /// The streams that the client has cancelled.
    cancelled: HashSet<u32>,
}

/// Relays all traffic between a client and the node, except for withheld responses.
pub(super) async fn relay(
    client: IpAddr,
    mut near: TcpStream,
    mut far: TcpStream,
    rules: Arc<Rules>,
) -> io::Result<()> {
    let mut first = BytesMut::new();
    while first.len() < PREFACE.len() && PREFACE.starts_with(&first) {
        if near.read_buf(&mut first).await? == 0 {
            break;
        }
    }
    if !first.starts_with(PREFACE) {
        // The connection does not use HTTP/2, so relay raw bytes.
        far.write_all(&first).await?;
        copy_bidirectional(&mut near, &mut far).await?;
        return Ok(());
    }
    far.write_all(&first.split_to(PREFACE.len())).await?;
    let streams = Arc::new(Mutex::new(OpenStreams::default()));
    let ((from_client, to_client), (from_node, to_node)) = (near.into_split(), far.into_split());
    let to_node = Arc::new(AsyncMutex::new(to_node));
    let response_relay = ResponseRelay {
        client,
        to_client,
        to_node: to_node.clone(),
        streams: streams.clone(),
        withheld: Vec::new(),
        lost: HashSet::new(),
        rng: ChaCha8Rng::seed_from_u64(0),
        rules,
    };
    // Close the connection as soon as either side does.
    tokio::select! {
        result = requests(first, from_client, &to_node, &streams) => result,
        result = response_relay.run(from_node) => result,
    }
}

fn lock(streams: &Mutex<OpenStreams>) -> MutexGuard<'_, OpenStreams> {
    streams.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Forwards the client's frames and records the method of each request.
async fn requests(
    mut buffer: BytesMut,
    mut client: OwnedReadHalf,
    node: &AsyncMutex<OwnedWriteHalf>,
    streams: &Mutex<OpenStreams>,
) -> io::Result<()> {
    let mut requests = Requests::new();
    loop {
        let mut out = BytesMut::new();
        while let Some(frame) = Frame::take(&mut buffer) {
            if let Some((stream, method)) = requests.see(&frame) {
                lock(streams).methods.insert(stream, method);
            }
            if frame.kind() == RST_STREAM {
                let mut streams = lock(streams);
                streams.methods.remove(&frame.stream());
                streams.cancelled.insert(frame.stream());
            }
            out.extend_from_slice(&frame.without_table().0);
        }
        node.lock().await.write_all(&out).await?;
        if client.read_buf(&mut buffer).await? == 0 {
            return Ok(());
        }
    }
}

/// The response direction of a connection, from the node to the client.
struct ResponseRelay {
    client: IpAddr,
    to_client: OwnedWriteHalf,
    to_node: Arc<AsyncMutex<OwnedWriteHalf>>,
    streams: Arc<Mutex<OpenStreams>>,
    /// The withheld responses, in their original order.
    withheld: Vec<HeldResponse>,
    /// The streams whose response is dropped.
    lost: HashSet<u32>,
    rng: ChaCha8Rng,
    rules: Arc<Rules>,
}

struct HeldResponse {
    stream: u32,
    frames: BytesMut,
    /// The delivery time, or `None` to hold the response until it is released.
    until: Option<Instant>,
    rules: Arc<Rules>,
}

impl Drop for HeldResponse {
    fn drop(&mut self) {
        self.rules.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

impl ResponseRelay {
    async fn run(mut self, mut node: OwnedReadHalf) -> io::Result<()> {
        let mut rules = self.rules.withheld.subscribe();
        let mut buffer = BytesMut::new();
        loop {
            let next = self
                .withheld
                .iter()
                .filter_map(|held| held.until)
                .min()
                .map(tokio::time::Instant::from_std);
            let due = async {
                match next {
                    Some(next) => tokio::time::sleep_until(next).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                read = node.read_buf(&mut buffer) => {
                    if read? == 0 {
                        return Ok(());
                    }
                    self.pass(&mut buffer).await?;
                }
                () = due => {}
                changed = rules.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                    let is_over = rules.borrow_and_update().is_none();
                    for held in self.withheld.iter_mut().filter(|_| is_over) {
                        held.until = Some(Instant::now());
                    }
                }
            }
            self.deliver().await?;
        }
    }

    /// Forwards or withholds the frames from the node.
    async fn pass(&mut self, buffer: &mut BytesMut) -> io::Result<()> {
        let mut out = BytesMut::new();
        let mut lost = 0;
        while let Some(frame) = Frame::take(buffer) {
            let stream = frame.stream();
            let method = lock(&self.streams).methods.remove(&stream);
            if let Some(method) = method {
                self.decide(stream, &method);
            }
            let withheld = self.withheld.iter_mut().find(|held| held.stream == stream);
            if let Some(held) = withheld {
                held.frames.extend_from_slice(&frame.0);
            } else if self.lost.contains(&stream) {
                lost += if frame.kind() == DATA {
                    frame.content().len() as u32
                } else {
                    0
                };
                if frame.has(END_STREAM) {
                    self.lost.remove(&stream);
                }
            } else {
                out.extend_from_slice(&frame.0);
            }
        }
        self.return_credit(lost).await?;
        self.to_client.write_all(&out).await
    }

    /// Decides whether to forward, delay or drop a response when its first frame arrives.
    fn decide(&mut self, stream: u32, method: &str) {
        let rule = self.rules.withheld.borrow().clone();
        let is_hit =
            |rule: &WithheldResponses| rule.method == method && rule.from.contains(&self.client);
        let Some(rule) = rule.filter(is_hit) else {
            return;
        };
        let share = (self.rng.next_u64() >> 11) as f64 / (1_u64 << 53) as f64;
        let is_lost = share < rule.loss;
        if !is_lost && rule.delay == Some(Duration::ZERO) {
            return;
        }
        self.rules.hit.fetch_add(1, Ordering::Relaxed);
        if is_lost {
            self.lost.insert(stream);
            return;
        }
        self.rules.waiting.fetch_add(1, Ordering::Relaxed);
        self.withheld.push(HeldResponse {
            rules: self.rules.clone(),
            stream,
            frames: BytesMut::new(),
            until: rule.delay.map(|delay| Instant::now() + delay),
        });
    }

    /// Delivers the responses that are due. Cancelled streams are skipped because the client no longer knows them.
    async fn deliver(&mut self) -> io::Result<()> {
        if self.withheld.is_empty() {
            lock(&self.streams).cancelled.clear();
            return Ok(());
        }
        let now = Instant::now();
        let is_due = |held: &mut HeldResponse| held.until.is_some_and(|until| until <= now);
        for held in self.withheld.extract_if(.., is_due) {
            let is_cancelled = lock(&self.streams).cancelled.remove(&held.stream);
            if !is_cancelled {
                self.to_client.write_all(&held.frames).await?;
            }
        }
        Ok(())
    }

    /// Returns the flow control credit for dropped data to the node. The client never receives that data, so it would
    /// never return the credit itself.
    async fn return_credit(&self, bytes: u32) -> io::Result<()> {
        if bytes == 0 {
            return Ok(());
        }
        let update = Frame::window_update(bytes);
        self.to_node.lock().await.write_all(&update.0).await
    }
}
