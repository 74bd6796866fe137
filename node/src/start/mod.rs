//! Node startup. The listeners are bound first, so that a port conflict leaves the disk untouched. Then the disk is
//! opened, and the consensus thread and the services are started.

mod encryption;
mod initial;
mod kms;
mod registration;
mod rotation;
mod services;

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::time::Instant;

use thiserror::Error;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use self::initial::{InitialMembers, check, open, own_dir};
use self::rotation::StartupRotation;
use self::services::{GroupParts, ServiceContext, bind, bind_public, serve_grpc, serve_public};
use crate::api::Executor;
use crate::consensus::{Driver, DriverSetup, EngineError, LogError, Node, RaftLog, Status};
use crate::encryption::{Encryption, GuardError, KekError, SidecarError};
use crate::flags::Flags;
use crate::fsm::{Fsm, FsmError};
use crate::groups::{DEFAULT_GROUP, Ranges, Router};
use crate::peers;
use crate::release::Release;
use crate::transport::Transport;

const SNAPSHOT_COUNT: &str = "ELASTICKV_RAFT_SNAPSHOT_COUNT";
const DEFAULT_SNAPSHOT_COUNT: u64 = 10_000;
/// The capacity of the consensus thread's inbox. Further inputs are rejected or dropped.
const INBOX: usize = 16_384;

/// The reason why a node stopped or failed to start.
#[derive(Debug, Error)]
pub enum StartError {
    /// The combination of flags is invalid.
    #[error("{0}")]
    Usage(String),
    /// An address cannot be bound.
    #[error(
        "failed to listen on {address} (--{flag}): {source}; choose another address, or stop the process using it"
    )]
    Listen {
        address: String,
        flag: &'static str,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The data directory is unusable.
    #[error("data directory {path}: {source}")]
    Disk {
        /// The affected file or directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The log could not be opened.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The state could not be opened.
    #[error(transparent)]
    Fsm(#[from] FsmError),
    /// The KEK source is unusable.
    #[error(transparent)]
    Kek(#[from] KekError),
    /// A startup guard prevented the node from starting, or the running node later detected one of the conditions that
    /// the guards reject.
    #[error("{0}")]
    Guard(String),
    /// The sidecar could not be written.
    #[error(transparent)]
    Sidecar(#[from] SidecarError),
    /// The engine stopped while the node was running.
    #[error("failed to serve: raft group {0} engine stopped: {1}")]
    Engine(u64, String),
    /// A service stopped while the node was running.
    #[error("failed to serve: {0}")]
    Serve(String),
}

impl From<GuardError> for StartError {
    fn from(error: GuardError) -> Self {
        StartError::Guard(error.0)
    }
}

/// Sets up logging to stderr, with one timestamped line per event. `RUST_LOG` sets the level.
pub fn log_to_stderr() {
    // The storage engine logs too much at `info`.
    let usual = Targets::new()
        .with_default(LevelFilter::INFO)
        .with_targets(["fjall", "lsm_tree"].map(|name| (name, LevelFilter::WARN)));
    let requested = std::env::var("RUST_LOG")
        .ok()
        .and_then(|levels| levels.parse::<Targets>().ok());
    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(false)
        .with_writer(io::stderr)
        .with_filter(requested.unwrap_or(usual));
    // The binary that embeds this store may have installed a subscriber already.
    let _ = tracing_subscriber::registry().with(lines).try_init();
}

/// Runs a node with these flags until it fails.
///
/// # Errors
/// See [`StartError`].
pub fn run(flags: Flags) -> Result<(), StartError> {
    let groups = check(&flags)?;
    let ranges = Ranges::parse(&flags.shard_ranges, groups.len() as u64)
        .map_err(|text| StartError::Usage(format!("--shardRanges: {text}")))?;
    // On a single CPU, a second worker thread would only add context switches.
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(cpus.min(2))
        .enable_all()
        .build()
        .map_err(|error| StartError::Serve(error.to_string()))?;
    let outcome = runtime.block_on(serve(flags, groups, ranges));
    // Open connections must not delay the exit.
    runtime.shutdown_background();
    outcome
}

fn snapshot_count() -> u64 {
    match std::env::var(SNAPSHOT_COUNT) {
        Ok(text) => match text.parse() {
            Ok(count) if count > 0 => count,
            _ => {
                tracing::warn!(
                    "{SNAPSHOT_COUNT}='{text}' is not a positive number; using the default"
                );
                DEFAULT_SNAPSHOT_COUNT
            }
        },
        Err(_) => DEFAULT_SNAPSHOT_COUNT,
    }
}

fn announce(flags: &Flags) {
    tracing::info!(release = %flags.release, raft_id = flags.raft_id, "node starting");
    if !flags.unused.is_empty() {
        tracing::info!("ignoring unsupported flags: {}", flags.unused.join(", "));
    }
    for bug in &flags.bugs {
        tracing::warn!("seeded bug {} is enabled", bug.name());
    }
}

async fn serve(
    flags: Flags,
    initial: Vec<InitialMembers>,
    ranges: Ranges,
) -> Result<(), StartError> {
    let started = Instant::now();
    announce(&flags);
    let encryption = encryption::load(&flags)?;
    kms::fetch_keys(&encryption).await?;
    let mut listeners = Vec::new();
    for group in &initial {
        let flag = if flags.raft_groups.is_empty() {
            "address"
        } else {
            "raftGroups"
        };
        listeners.push(bind(flag, &group.address).await?);
    }
    let waits = flags.raft_join_as_learner;
    let public = if waits {
        None
    } else {
        Some(bind_public(&flags).await?)
    };
    let (mut groups, mut ends) = (Vec::new(), JoinSet::new());
    for initial in &initial {
        let dir = own_dir(&flags, initial.group)?;
        let (log, stored, new) = open(&dir, initial, encryption.clone())?;
        let fsm = Arc::new(if initial.group == DEFAULT_GROUP {
            encryption::settle(&encryption, stored, &log, initial, &dir).await?
        } else {
            stored.recover()?.following_keys()
        });
        let (node, exit_rx) = spawn_engine(&flags, initial, log, &fsm, &encryption, new)?;
        ends.spawn(wait_for_engine_exit(initial.group, exit_rx, dir));
        groups.push(GroupParts {
            executor: Executor::new(node.clone(), fsm.clone()),
            node,
            fsm,
        });
    }
    let executors = groups.iter().map(|group| group.executor.clone());
    let shared = ServiceContext {
        router: Router::new(executors.collect(), ranges, encryption.clone()),
        default_group: groups[0].clone(),
        encryption: encryption.clone(),
    };
    for (listener, group) in listeners.into_iter().zip(groups) {
        ends.spawn(serve_grpc(listener, group, shared.clone()));
    }
    let GroupParts { node, fsm, .. } = shared.default_group;
    let rotates = flags.encryption_rotate_on_startup
        && flags.release >= Release::Stage6F
        && encryption.may_mutate();
    let rotation = rotates.then(|| StartupRotation {
        node: node.clone(),
        fsm,
        encryption: encryption.clone(),
    });
    let registration = registration::keep(node.clone(), encryption);
    let clients = async {
        let public = match public {
            Some(public) => public,
            None => {
                // A joining node keeps its client listeners closed until it has caught up.
                let mut watch = node.watch();
                if watch.wait_for(|status| status.has_joined()).await.is_err() {
                    // The engine has stopped. Wait here until `wait_for_engine_exit` returns its error.
                    return std::future::pending().await;
                }
                bind_public(&flags).await?
            }
        };
        if let Some(rotation) = rotation {
            rotation.start().await;
        }
        let elapsed_ms = started.elapsed().as_millis();
        tracing::info!(address = initial[0].address, redis = flags.redis_address, %elapsed_ms, "serving");
        serve_public(public, shared.router).await
    };
    tokio::select! {
        Some(exit_rx) = ends.join_next() => exit_rx.map_err(|error| StartError::Serve(error.to_string()))?,
        outcome = clients => outcome,
        refused = registration => Err(refused),
    }
}

/// Waits until a group's engine stops, which terminates the node.
async fn wait_for_engine_exit(
    group: u64,
    exit_rx: EngineExit,
    dir: PathBuf,
) -> Result<(), StartError> {
    let reason = match exit_rx.await {
        Ok(Ok(())) => "closed".to_owned(),
        Ok(Err(error)) => {
            tracing::error!("etcd raft engine shutting down due to error: {error}");
            encryption::mark_if_seeded(&dir);
            error.to_string()
        }
        Err(_) => "panicked; see above".to_owned(),
    };
    Err(StartError::Engine(group, reason))
}

type EngineExit = oneshot::Receiver<Result<(), EngineError>>;

fn spawn_engine(
    flags: &Flags,
    initial: &InitialMembers,
    log: RaftLog,
    fsm: &Arc<Fsm>,
    encryption: &Arc<Encryption>,
    new: bool,
) -> Result<(Node, EngineExit), StartError> {
    let id = peers::raft_id(&flags.raft_id);
    let (reports, inbox) = mpsc::sync_channel(INBOX);
    let (status, watched) = watch::channel(Arc::new(Status::default()));
    let node = Node::new(reports.clone(), watched);
    let runtime = tokio::runtime::Handle::current();
    let outbox = Transport::new(id, runtime, node.clone(), fsm.files().clone());
    let first = initial.members.first();
    let driver = Driver::new(DriverSetup {
        id,
        log,
        fsm: fsm.clone(),
        encryption: encryption.clone(),
        outbox,
        inbox,
        reports,
        status,
        snapshot_count: snapshot_count(),
        campaign_first: new && first.is_some_and(|peer| peer.id == flags.raft_id),
    })
    .map_err(|error| StartError::Engine(initial.group, error.to_string()))?;
    let (end, exit_rx) = oneshot::channel();
    std::thread::Builder::new()
        .name("consensus".to_owned())
        .spawn(move || {
            // If the receiver is gone, the node is already shutting down.
            let _ = end.send(driver.run());
        })
        .map_err(|error| StartError::Serve(error.to_string()))?;
    Ok((node, exit_rx))
}
