//! Stores described by a store file, which defines how to start a node, how to find the leader and what clients can
//! do.
//!
//! [`file`] defines the format, [`check`] validates it, and [`names`] and [`text`] fill in a node's values.
//! [`DescribedSystem`] then implements [`System`] like the stores that are defined in code.

mod adapter;
mod ask;
mod check;
mod command;
mod executed;
mod facts;
mod file;
mod hooks;
mod key_life;
mod keys;
mod launch;
mod lint;
mod maintenance;
mod members;
mod names;
mod snapshots;
mod store;
#[cfg(test)]
mod tests;
mod text;

use std::path::Path;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use elle_rs::history::{Action, Key};
use futures_util::future::join_all;
use keyquake_cluster::{Cluster, NetworkKind, NodeSpec};
use keyquake_formats::canary::Canary;
use keyquake_operator::{Maintenance, Operator, SupportedSteps, UNNAMED_RELEASE};
use keyquake_workloads::ClientErrorKind::{ConnectionRefused, Rejected};
use keyquake_workloads::{ClientError, Completion, Connect, ObjectAction, Protocol};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use self::adapter::{Adapter, AdapterConnect};
use self::file::{Clients, Speaks, StoreFile};
use self::hooks::Hooks;
use self::maintenance::{FalseSecrets, FileMaintenance, InitNames};
use self::names::{NodeKeys, NodeText};
use self::text::{Names, fill};
use crate::binaries::Programs;
use crate::key_inspector::KeyInspector;
use crate::system::{NODES, QUERY_TIMEOUT, System, SystemError, SystemOptions, absolute};
use crate::{StoreFacts, addresses, aws, errors, etcd, nats, resp, vault};

pub use names::FILES as STORE_FILES;
pub(crate) use store::named;
pub use store::{Store, in_directory};

/// The timeout of the `[ready]` query doubles up to this limit whenever it expires, because a slow node is still ready.
const READY_TIMEOUT_MAX: Duration = Duration::from_secs(4);
/// The timeout for one probe write, after which it is retried.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The register that is written to check that the store is serving. No workload uses it.
const PROBED: Key = Key::MAX;

pub(crate) struct DescribedSystem {
    store: Store,
    /// The store's file, with the settings for the run's snapshot interval.
    file: Mutex<&'static StoreFile>,
    binaries: Programs,
    facts: OnceLock<StoreFacts>,
    /// The adapter, if the clients use one.
    adapter: OnceLock<Arc<Adapter>>,
    /// All nodes of the run, which any node's templates may refer to.
    nodes: Mutex<Vec<NodeSpec>>,
    /// The number of initial cluster members. They come first in `nodes`, followed by the spares.
    members: AtomicU16,
    init_names: InitNames,
    false_secrets: FalseSecrets,
    hooks: OnceLock<Arc<Hooks>>,
}

impl DescribedSystem {
    pub(crate) fn new(store: Store, binaries: Programs) -> DescribedSystem {
        DescribedSystem {
            store,
            file: Mutex::new(store.file()),
            binaries,
            facts: OnceLock::new(),
            adapter: OnceLock::new(),
            nodes: Mutex::default(),
            members: AtomicU16::new(u16::MAX),
            init_names: InitNames::default(),
            false_secrets: FalseSecrets::default(),
            hooks: OnceLock::new(),
        }
    }

    fn file(&self) -> &'static StoreFile {
        *self.file.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the port that clients use.
    fn client_port(&self) -> &'static str {
        let file = self.file();
        file.clients.port.as_ref().unwrap_or(&file.ports[0])
    }

    /// Returns all nodes of the run.
    fn all_nodes(&self) -> Vec<NodeSpec> {
        let nodes = self.nodes.lock();
        nodes.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the nodes' template values as of the start of the run.
    fn texts(&self, nodes: &[NodeSpec]) -> Vec<NodeText> {
        let members = self.members.load(Ordering::Relaxed);
        let text = |node: &NodeSpec| NodeText {
            is_member: node.index < members,
            ..NodeText::of(node)
        };
        nodes.iter().map(text).collect()
    }

    /// Returns the placeholder values for a query to this node. The store file's templates were validated when the file
    /// was read.
    fn names(&self, node: &NodeSpec) -> Names {
        let nodes = self.all_nodes();
        let texts = self.texts(&nodes);
        let index = nodes.iter().position(|one| one.id == node.id);
        let names = index.map(|index| names::names(self.file(), &texts, index, None));
        let mut names = names.and_then(Result::ok).unwrap_or_default();
        names.extend(self.init_names.get());
        names
    }

    fn file_maintenance(&self, nodes: &[NodeSpec]) -> FileMaintenance {
        FileMaintenance {
            file: self.file(),
            store: self.store,
            binaries: self.binaries.clone(),
            nodes: self.texts(nodes),
            init_names: self.init_names.clone(),
            false_secrets: self.false_secrets.clone(),
        }
    }

    fn make_adapter(&self, command: &Option<Vec<String>>, nodes: &[NodeSpec]) -> Arc<Adapter> {
        let (names, log_dir) = match nodes {
            [] => Default::default(),
            [first, ..] => (self.names(first), first.log_dir.clone()),
        };
        let argv = command
            .iter()
            .flatten()
            .map(|arg| fill(arg, &names).unwrap_or_else(|_| arg.clone()));
        let dir = self.file().working_dir().to_owned();
        Adapter::new(argv.collect(), dir, log_dir.join("adapter.log"))
    }

    /// Reads a register through a node, as a client would.
    async fn read(&self, node: &NodeSpec) -> Result<(), ClientError> {
        let read = Action::Read {
            key: PROBED,
            value: None,
        };
        self.probe(std::slice::from_ref(node), 0, read).await
    }

    async fn probe(
        &self,
        nodes: &[NodeSpec],
        index: u16,
        action: Action,
    ) -> Result<(), ClientError> {
        let connect = self.connect(nodes, Canary::of_seed(0));
        let mut client = connect.connect(Protocol::Resp, index);
        errors::within(PROBE_TIMEOUT, async {
            let completion = if self.facts().capabilities(Protocol::Resp).queues {
                // A queue store has no register to write. A new client creates its queue first, which tests that writes
                // work.
                client
                    .invoke_object(&ObjectAction::peek(PROBED))
                    .await
                    .map(drop)
            } else {
                match client.invoke(&action).await {
                    // A new client may take an error for an empty store. The workloads' clients can tell them apart.
                    Completion::Ok(Action::Read { value: None, .. })
                        if self.false_secrets.get().is_some() =>
                    {
                        return Err(Rejected("no-data").with("it does not return a stored value"));
                    }
                    other => other.map(drop),
                }
            };
            match completion {
                Completion::Ok(()) | Completion::Corrupt { .. } => Ok(()),
                // Readiness errors display only the error text, so add the error class to that text.
                Completion::Fail(error) | Completion::Info(error) => {
                    Err(error.kind.with(error.to_string()))
                }
            }
        })
        .await
    }

    /// Returns whether the node's client port refuses connections.
    async fn is_port_closed(&self, node: &NodeSpec) -> bool {
        let connect = async {
            let stream = TcpStream::connect(addresses::of(node, self.client_port())).await;
            stream.map_err(|error| errors::connect_failed(&error))
        };
        let connected = errors::within(QUERY_TIMEOUT, connect).await;
        connected.is_err_and(|error| error.kind == ConnectionRefused)
    }

    /// Checks that a node's hooks have succeeded and that it reports being ready, if the store file defines a readiness query.
    async fn check_reports_ready(
        &self,
        node: &NodeSpec,
        timeout: Duration,
    ) -> Result<(), ClientError> {
        let pending = self.hooks.get().map(|hooks| hooks.pending(node.index));
        if let Some(pending) = pending.filter(|pending| !pending.is_empty()) {
            return Err(Rejected("not-ready").with(pending.join("; ")));
        }
        let Some(ready) = &self.file().ready else {
            return Ok(());
        };
        let mut names = self.names(node);
        if ready.names_leader() {
            let nodes = self.all_nodes();
            let leader = self
                .leader(&nodes)
                .await
                .ok_or_else(|| Rejected("no-leader").with("no leader is known"))?;
            let leader = nodes.iter().find(|node| node.index == leader);
            names.extend(
                leader
                    .into_iter()
                    .flat_map(|node| NodeText::of(node).names_as("leader")),
            );
        }
        let response = ask::ask(
            &ready.ask,
            self.file(),
            self.client_port(),
            node,
            &names,
            timeout,
        )
        .await?;
        let mismatches: Option<Vec<String>> = ready
            .any
            .iter()
            .map(|pairs| ask::mismatch(pairs, &response, &names))
            .collect();
        match mismatches {
            None => Ok(()),
            Some(mismatches) => Err(Rejected("not-ready").with(format!(
                "the response to the [ready] query does not have the expected values: {response} ({})",
                mismatches.join("; ")
            ))),
        }
    }
}

#[async_trait]
impl System for DescribedSystem {
    fn facts(&self) -> &StoreFacts {
        let steps = || SupportedSteps::of(&self.file_maintenance(&[]));
        self.facts.get_or_init(|| facts::of(self.file(), steps()))
    }

    fn prepare(
        &self,
        nodes: u16,
        dir: &Path,
        network: &NetworkKind,
        options: &SystemOptions,
    ) -> Result<Vec<NodeSpec>, SystemError> {
        let name = self.store.name();
        let ids = options.node_names(nodes)?;
        if !options.bugs.is_empty() {
            return Err(SystemError::NoBugs(name));
        }
        let configured = match options.snapshot_every {
            Some(entries) => self.store.with_snapshot_every(entries),
            None => Some(self.store),
        };
        let file = configured.ok_or(SystemError::NoSnapshots(name))?.file();
        if options.encryption && !self.facts().has_encryption {
            return Err(SystemError::NoEncryption(name));
        }
        let dir = absolute(dir)?;
        let ports: Vec<&str> = file.ports.iter().map(String::as_str).collect();
        let at = addresses::assign(&ports, ids.len() as u16, network, options.first_port)?;
        let texts = (0_u16..)
            .zip(&ids)
            .zip(&at)
            .map(|((index, id), addresses)| {
                let binary = self
                    .store
                    .program(&self.binaries, &options.release_of(id, UNNAMED_RELEASE));
                Ok(NodeText {
                    id: id.clone(),
                    number: index + 1,
                    addresses: addresses.clone(),
                    data_dir: dir.join(NODES).join(id),
                    files: dir.join(names::FILES).join(id),
                    program: binary?,
                    is_member: index < nodes,
                })
            });
        let texts: Vec<NodeText> = texts.collect::<Result<_, SystemError>>()?;
        let spec = |(index, id): (u16, String)| {
            let position = usize::from(index);
            let mut launch = launch::launch(
                file,
                &texts,
                position,
                options.encryption.then_some(NodeKeys::FIRST),
            )
            .map_err(|name| SystemError::StoreFile {
                file: file.name.clone(),
                reason: format!("unknown placeholder {{{name}}}"),
            })?;
            launch.env.extend(options.env.iter().cloned());
            Ok(NodeSpec {
                index,
                release: options.release_of(&id, UNNAMED_RELEASE),
                data_dir: texts[position].data_dir.clone(),
                log_dir: dir.join("logs"),
                addresses: at[position].clone(),
                launch,
                id,
            })
        };
        let specs: Vec<NodeSpec> = (0..).zip(ids).map(spec).collect::<Result<_, _>>()?;
        *self.file.lock().unwrap_or_else(PoisonError::into_inner) = file;
        self.members.store(nodes, Ordering::Relaxed);
        self.nodes
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone_from(&specs);
        Ok(specs)
    }

    fn start_hooks(&self, cluster: &Arc<Cluster>) -> Result<JoinSet<()>, SystemError> {
        let nodes = self.all_nodes();
        if let Some(shared) = nodes.first().map(|node| NodeText::of(node).shared_dir()) {
            std::fs::create_dir_all(&shared).map_err(|source| SystemError::Io {
                what: format!("create {}", shared.display()),
                source,
            })?;
        }
        let (hooks, tasks) = Hooks::start(self.file_maintenance(&nodes), cluster, nodes);
        self.hooks.get_or_init(|| hooks);
        Ok(tasks)
    }

    async fn ready(&self, node: &NodeSpec, deadline: Instant) -> Result<(), SystemError> {
        let mut timeout = QUERY_TIMEOUT;
        loop {
            let started = Instant::now();
            let seen = match self.check_reports_ready(node, timeout).await {
                Ok(()) => self.read(node).await,
                not_ready => {
                    if started.elapsed() >= timeout {
                        timeout = READY_TIMEOUT_MAX.min(2 * timeout);
                    }
                    not_ready
                }
            };
            let Err(mut last) = seen else { return Ok(()) };
            if Instant::now() >= deadline {
                // Adapters and commands report errors as free text, so a closed port has to be detected separately.
                let is_free_text =
                    self.file().clients.command.is_some() || self.store.has_query_commands();
                if is_free_text && self.is_port_closed(node).await {
                    last.kind = ConnectionRefused;
                }
                return Err(SystemError::NotReady {
                    node: node.id.clone(),
                    waiting_for: "it does not respond to reads",
                    last,
                    log: node.log_dir.join(format!("{}.log", node.id)),
                });
            }
            sleep_until(deadline.min(Instant::now() + POLL_INTERVAL)).await;
        }
    }

    async fn serving(&self, nodes: &[NodeSpec], deadline: Instant) -> Result<u16, SystemError> {
        let all = nodes.iter().map(|node| self.ready(node, deadline));
        join_all(all).await.into_iter().collect::<Result<(), _>>()?;
        loop {
            // Send the write even if there is no leader, because some stores only create their Raft group and elect a
            // leader on the first write.
            let leader = self.leader(nodes).await;
            let position = nodes.iter().position(|node| Some(node.index) == leader);
            let write = Action::Write {
                key: PROBED,
                value: 1,
            };
            let written = match self
                .probe(nodes, position.unwrap_or_default() as u16, write)
                .await
            {
                Ok(()) => leader.ok_or_else(|| "no node reports a leader".to_owned()),
                Err(error) if leader.is_none() => {
                    Err(format!("no node reports a leader ({})", error.text))
                }
                Err(error) => Err(error.text),
            };
            match written {
                Ok(leader) => return Ok(leader),
                Err(last) if Instant::now() >= deadline => return Err(SystemError::NoLeader(last)),
                Err(_) => sleep_until(deadline.min(Instant::now() + POLL_INTERVAL)).await,
            }
        }
    }

    async fn leader_within(&self, nodes: &[NodeSpec], timeout: Duration) -> Option<u16> {
        // In a single-node cluster, the node is the leader if it serves requests, regardless of the cluster state that
        // it reports.
        let leader = self.file().leader.as_ref();
        let Some(leader) = leader.filter(|_| nodes.len() > 1) else {
            // With a single node or without a `[leader]` section, return the first node that serves a read.
            let ready = join_all(nodes.iter().map(|node| self.read(node))).await;
            let first = ready.iter().position(Result::is_ok)?;
            return Some(nodes[first].index);
        };
        let names: Vec<Names> = nodes.iter().map(|node| self.names(node)).collect();
        let port = self.client_port();
        let queries = nodes.iter().zip(&names);
        let queries = queries
            .map(|(node, names)| ask::ask(&leader.ask, self.file(), port, node, names, timeout));
        let responses = join_all(queries).await;
        // For each node, the highest term in which it is reported as the leader, and the number of such reports.
        let mut votes = vec![(0, 0); nodes.len()];
        for (index, response) in responses.iter().enumerate() {
            let Ok(response) = response else { continue };
            let term = leader
                .term
                .as_deref()
                .and_then(|term| ask::number(response, term, &names[index]))
                .unwrap_or_default();
            let reported_leader: Option<usize> = match (&leader.itself, &leader.names) {
                (Some(pairs), _) => ask::all_same(pairs, response, &names[index]).then_some(index),
                (_, Some(pairs)) => names
                    .iter()
                    .position(|names| ask::all_same(pairs, response, names)),
                (None, None) => None,
            };
            if let Some(leads) = reported_leader {
                let (highest, count) = votes[leads];
                votes[leads] = match term.cmp(&highest) {
                    std::cmp::Ordering::Less => (highest, count),
                    std::cmp::Ordering::Equal => (highest, count + 1),
                    std::cmp::Ordering::Greater => (term, 1),
                };
            }
        }
        let most = votes
            .iter()
            .copied()
            .enumerate()
            .max_by_key(|(_, votes)| *votes);
        // Require a majority, because a single node may name a leader that the others have replaced.
        let members = self.members.load(Ordering::Relaxed).into();
        let enough = match leader.names {
            Some(_) => nodes.len().min(members) / 2 + 1,
            None => 1,
        };
        let (index, _) = most.filter(|(_, (_, count))| *count >= enough)?;
        Some(nodes[index].index)
    }

    fn connect(&self, nodes: &[NodeSpec], canary: Canary) -> Arc<dyn Connect> {
        let port = self.client_port();
        let addresses = nodes.iter().map(|node| addresses::of(node, port)).collect();
        let Clients {
            speaks, command, ..
        } = &self.file().clients;
        let capabilities = self.facts().capabilities(Protocol::Resp);
        match (speaks, command) {
            (Some(Speaks::Redis), _) => resp::connector(addresses, canary, capabilities),
            (Some(Speaks::Nats), _) => nats::connector(addresses, canary, capabilities),
            (Some(Speaks::Etcd), _) => etcd::connector(addresses, canary, capabilities),
            (Some(Speaks::Vault), _) => {
                let headers = |node: &NodeSpec| ask::headers(self.file(), &self.names(node));
                vault::connector(
                    addresses,
                    nodes.iter().map(headers).collect(),
                    canary,
                    capabilities,
                )
            }
            (Some(speaks), _) if let Some(service) = speaks.service() => {
                aws::connector(service, addresses, canary, capabilities)
            }
            (_, command) => {
                let adapter = self
                    .adapter
                    .get_or_init(|| self.make_adapter(command, nodes));
                let connect = AdapterConnect::new(adapter.clone(), nodes, canary, capabilities);
                Arc::new(connect)
            }
        }
    }

    fn key_inspector(&self, nodes: &[NodeSpec]) -> Option<Arc<dyn KeyInspector>> {
        self.facts()
            .has_encryption
            .then(|| Arc::new(self.file_maintenance(nodes)) as _)
    }

    fn operator(&self, _: &[NodeSpec]) -> Option<Arc<dyn Operator>> {
        None
    }

    fn maintenance(&self, nodes: &[NodeSpec]) -> Option<Arc<dyn Maintenance>> {
        Some(Arc::new(self.file_maintenance(nodes)))
    }
}
