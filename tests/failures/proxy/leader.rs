//! Tracks the leader as a store without failover would: the role only moves once the previous leader has given it up.
//!
//! No store can be configured to skip elections, so the store behind the proxy still elects a leader. The proxies
//! exchange heartbeats over the nodes' own network, where every fault that isolates a node stops them.

use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use crate::setup::Setup;
use crate::store::{Node, Store};

const HEARTBEAT_PORT: u16 = 19_999;
const INTERVAL: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_millis(700);

#[derive(Default)]
pub struct Leadership {
    /// Whether this node's store reports being the leader.
    leads: AtomicBool,
    /// The leader's last heartbeat.
    leader: Mutex<Option<Heartbeat>>,
}

#[derive(Clone, Copy)]
struct Heartbeat {
    from: IpAddr,
    leads: bool,
    received: Instant,
}

impl Leadership {
    pub fn is_follower(&self) -> bool {
        !self.leads.load(Ordering::Relaxed) && self.leader.lock().unwrap().is_some()
    }

    pub fn is_leader_lost(&self) -> bool {
        let leader = self.leader.lock().unwrap();
        leader.is_some_and(|last| last.received.elapsed() > TIMEOUT)
    }

    pub async fn track(&self, setup: &Setup, node: &Node) -> anyhow::Result<Infallible> {
        let poll = async {
            loop {
                if let Ok(Ok(leads)) = timeout(TIMEOUT, leads(setup.store, node)).await {
                    self.leads.store(leads, Ordering::Relaxed);
                }
                sleep(INTERVAL).await;
            }
        };
        tokio::select! {
            never = poll => never,
            error = self.exchange_heartbeats(*node.status.ip(), setup.nodes) => error,
        }
    }

    async fn exchange_heartbeats(&self, own: Ipv4Addr, nodes: u16) -> anyhow::Result<Infallible> {
        let socket = UdpSocket::bind((own, HEARTBEAT_PORT)).await?;
        let mut ticks = interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut message = [0];
        loop {
            tokio::select! {
                _ = ticks.tick() => {
                    let leads = u8::from(self.leads.load(Ordering::Relaxed));
                    // The last byte of a node's address is its number.
                    for number in 1..=u32::from(nodes) {
                        let peer = Ipv4Addr::from_bits(own.to_bits() & !0xff | number);
                        let _ = socket.send_to(&[leads], (peer, HEARTBEAT_PORT)).await;
                    }
                }
                Ok((_, from)) = socket.recv_from(&mut message) => self.receive(from.ip(), message == [1]),
            }
        }
    }

    fn receive(&self, from: IpAddr, leads: bool) {
        let mut leader = self.leader.lock().unwrap();
        if leader.map_or(leads, |last| last.from == from || (leads && !last.leads)) {
            *leader = Some(Heartbeat {
                from,
                leads,
                received: Instant::now(),
            });
        }
    }
}

/// Returns whether the store reports that this node is the leader.
async fn leads(store: Store, node: &Node) -> anyhow::Result<bool> {
    let json = async |request| anyhow::Ok(query(node, request).await?.1.parse::<Value>()?);
    Ok(match store {
        Store::Reference | Store::Elastickv => query(node, "GET /healthz/leader")
            .await?
            .0
            .contains(" 200 "),
        Store::Etcd => {
            let status = json("POST /v3/maintenance/status").await?;
            status["leader"].is_string() && status["leader"] == status["header"]["member_id"]
        }
        Store::Nats => {
            let status = json("GET /jsz?streams=true").await?;
            let accounts = status["account_details"].as_array().into_iter().flatten();
            accounts
                .filter_map(|account| account["stream_detail"].as_array())
                .flatten()
                .any(|stream| stream["name"] == "KV_kq" && stream["cluster"]["leader"] == node.id)
        }
        Store::Vault => json("GET /v1/sys/leader").await?["is_self"] == true,
        Store::Redis => node.id == "n1",
    })
}

/// Returns the head and body of a response. HTTP/1.0 avoids chunked bodies.
async fn query(node: &Node, request: &str) -> anyhow::Result<(String, String)> {
    let mut stream = TcpStream::connect(node.status).await?;
    let head = format!("{request} HTTP/1.0\r\nContent-Length: 0\r\n\r\n");
    stream.write_all(head.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or_default();
    Ok((head.to_owned(), body.to_owned()))
}
