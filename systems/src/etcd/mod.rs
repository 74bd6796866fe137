//! The etcd client, which uses etcd's native gRPC protocol.
//!
//! Objects are mapped to keys so that each operation takes one request. etcd can compare and write atomically, but it
//! cannot compute a new value from the old one. For such operations, the client reads first and then writes in a
//! transaction that compares the revisions of everything it read. If another client wrote in between, nothing is
//! written and the operation fails.

mod backlog;
mod collections;
mod connection;
mod errors;
mod extra_watchers;
mod inserts;
mod lists;
mod messages;
mod objects;
mod registers;
mod revisions;
mod watch_stream;
mod watchers;

use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;

use async_trait::async_trait;
use elle_rs::history::Action;
use futures_util::future::BoxFuture;
use keyquake_formats::canary::Canary;
use keyquake_workloads::{
    Capabilities, Client, ClientError, Completion, Connect, ObjectAction, Protocol, RevisionLog,
};
use rand_chacha::ChaCha8Rng;
use tokio::sync::Notify;

use self::backlog::Backlog;
use self::connection::{Connection, FailedRequest};
use self::extra_watchers::ExtraWatchers;
use self::watchers::Watcher;
use crate::system::own_protocol;

/// The operations that the clients support.
pub const CAPABILITIES: Capabilities = Capabilities {
    lists: true,
    registers: true,
    swap: true,
    compare_and_set: true,
    transactions: true,
    objects: true,
    multi_key: true,
    mixed_transactions: true,
    late_reads: true,
    inserts: true,
    watches: true,
    // A new leader resets all leases to their full duration.
    late_expiry: true,
    ..Capabilities::NONE
};

/// Returns a connector for the nodes at `addresses`, indexed by node.
pub fn connector(
    addresses: Vec<SocketAddr>,
    canary: Canary,
    capabilities: Capabilities,
) -> Arc<dyn Connect> {
    Arc::new(Connector {
        capabilities,
        watchers: addresses.iter().copied().map(Watcher::new).collect(),
        canary,
        has_others: Arc::default(),
        backlog: Arc::default(),
        log: OnceLock::new(),
        watched_writes: Arc::default(),
    })
}

struct Connector {
    /// The operations and guarantees that the store offers.
    capabilities: Capabilities,
    /// One watcher per node.
    watchers: Vec<Arc<Watcher>>,
    canary: Canary,
    /// Whether the setup keys have been written. Each transaction in [inserts] is conditional on their existence.
    has_others: Arc<AtomicBool>,
    backlog: Arc<Mutex<Backlog>>,
    log: OnceLock<RevisionLog>,
    /// Signals each write of the `watch` workload to the extra watchers.
    watched_writes: Arc<Notify>,
}

impl Connect for Connector {
    fn connect(&self, _: Protocol, node: u16) -> Box<dyn Client> {
        Box::new(EtcdClient {
            node,
            watcher: self.watchers[usize::from(node)].clone(),
            canary: self.canary.clone(),
            has_others: self.has_others.clone(),
            backlog: self.backlog.clone(),
            log: self.log.get().cloned().unwrap_or_default().of_node(node),
            watched_writes: self.watched_writes.clone(),
            connection: None,
        })
    }

    fn capabilities(&self, protocol: Protocol) -> Capabilities {
        own_protocol(protocol, self.capabilities)
    }

    fn record_revisions(&self, log: RevisionLog) {
        for (node, watcher) in (0..).zip(&self.watchers) {
            watcher.log.get_or_init(|| log.of_node(node));
        }
        self.log.get_or_init(|| log);
    }

    fn extra_watchers(&self, nodes: u16, slow: bool, rng: ChaCha8Rng) -> BoxFuture<'static, ()> {
        let nodes = self.watchers[..usize::from(nodes)].to_vec();
        let log = self.log.get().cloned().unwrap_or_default();
        Box::pin(ExtraWatchers::new(nodes, log, self.watched_writes.clone(), slow, rng).run())
    }
}

struct EtcdClient {
    node: u16,
    /// The watcher of the client's node.
    watcher: Arc<Watcher>,
    canary: Canary,
    has_others: Arc<AtomicBool>,
    backlog: Arc<Mutex<Backlog>>,
    log: RevisionLog,
    watched_writes: Arc<Notify>,
    connection: Option<Connection>,
}

impl EtcdClient {
    fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the open connection or opens a new one. An error means that nothing was sent.
    async fn take_connection(&mut self) -> Result<Connection, ClientError> {
        match self.connection.take() {
            Some(connection) => Ok(connection),
            None => Connection::open(self.watcher.address, self.log.clone()).await,
        }
    }

    /// Keeps the connection for reuse, unless a request on it failed.
    fn finish<A>(
        &mut self,
        connection: Connection,
        outcome: Result<Completion<A>, FailedRequest>,
    ) -> Completion<A> {
        match outcome {
            Ok(completion) => {
                self.connection = Some(connection);
                completion
            }
            Err(failure) => failure.map(|never| match never {}),
        }
    }
}

#[async_trait]
impl Client for EtcdClient {
    async fn invoke(&mut self, action: &Action) -> Completion {
        self.backlog().record_request(self.node, Instant::now());
        let mut connection = match self.take_connection().await {
            Ok(connection) => connection,
            Err(error) => return Completion::Fail(error),
        };
        let outcome = match action {
            Action::Txn { steps } => lists::transaction(&mut connection, &self.canary, steps).await,
            _ => registers::perform(&mut connection, &self.canary, action).await,
        };
        if outcome.is_ok() {
            self.backlog().record_success(self.node);
        }
        self.finish(connection, outcome)
    }

    async fn invoke_object(&mut self, action: &ObjectAction) -> Completion<ObjectAction> {
        let is_linearizable = !matches!(
            action,
            ObjectAction::LateRead { .. } | ObjectAction::Watched { .. }
        );
        if is_linearizable {
            self.backlog().record_request(self.node, Instant::now());
        }
        let mut connection = match self.take_connection().await {
            Ok(connection) => connection,
            Err(error) => return Completion::Fail(error),
        };
        let canary = &self.canary;
        let outcome = match action {
            ObjectAction::Insert { to, element } => {
                let is_slow = self.backlog().admit_slow_insert(Instant::now());
                let inserted = inserts::insert(
                    &mut connection,
                    canary,
                    &self.has_others,
                    *to,
                    *element,
                    is_slow,
                );
                let inserted = inserted.await;
                inserted.map(|completion| completion.map(|()| action.clone()))
            }
            ObjectAction::Watched { steps } => {
                if action.changes() {
                    self.watched_writes.notify_one();
                }
                watchers::perform(&mut connection, canary, &self.watcher, steps).await
            }
            _ => objects::perform(&mut connection, canary, action).await,
        };
        if is_linearizable && outcome.is_ok() {
            self.backlog().record_success(self.node);
        }
        self.finish(connection, outcome)
    }
}
