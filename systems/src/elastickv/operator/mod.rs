//! Operator steps for elastickv and the reference store.

mod disk_state;
mod members;
mod queries;

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use async_trait::async_trait;
use keyquake_cluster::{Ending, KmsKey, NodeSpec, node_name};
use keyquake_operator::{
    Answer, CallRequest, DiskState, ExitReason, InFlight, KeyPaths, KeyState, MemberChange,
    Operator, Outcome, Progress, RaftGroups, Roll, Setup, Tamper,
};
use std::sync::Arc;
use tokio::time::Instant;

use super::disk::NodeFiles;
use super::encryption::{Caller, Membership, QueryClient, Sidecar, full_node_id, node_id};
use super::exit_reason::{exit_reason, reason_of};
use super::groups::StoreGroups;
use super::{change, joining, key_files, process_log, raft_id, setup};
use crate::SystemName;
use crate::binaries::Programs;
use members::MembershipChanges;

/// The timeout for nodes to apply an entry that the leader has accepted.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait after a process exits for its last lines to appear in the log.
const LOG_FLUSH_TIMEOUT: Duration = Duration::from_millis(300);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct StoreOperator {
    name: SystemName,
    binaries: Programs,
    nodes: Vec<NodeSpec>,
    /// A client for each node, or an error if the node has no address.
    queries: Vec<Result<QueryClient, String>>,
    /// Set once the run has keys.
    caller: OnceLock<Caller>,
    changes: MembershipChanges,
    groups: StoreGroups,
}

impl StoreOperator {
    pub(super) fn new(name: SystemName, binaries: Programs, nodes: &[NodeSpec]) -> Self {
        Self {
            name,
            binaries,
            nodes: nodes.to_vec(),
            queries: nodes.iter().map(QueryClient::of).collect(),
            caller: OnceLock::new(),
            changes: MembershipChanges::default(),
            groups: StoreGroups {
                nodes: nodes.to_vec(),
                status: Default::default(),
            },
        }
    }

    fn caller(&self) -> Result<&Caller, String> {
        let caller = self.caller.get();
        caller.ok_or_else(|| "the run has no encryption keys".to_owned())
    }

    fn membership(&self) -> Membership {
        Membership::of(&self.nodes)
    }
}

fn log_of(node: &NodeSpec) -> PathBuf {
    node.log_dir.join(format!("{}.log", node.id))
}

#[async_trait]
impl Operator for StoreOperator {
    async fn call(&self, request: &CallRequest, at: Option<u16>, flight: &InFlight) -> Answer {
        match self.caller() {
            Ok(caller) => caller.call(request, at, Some(flight)).await,
            Err(why) => Answer::failed(why),
        }
    }

    async fn applied(&self, index: u64, of: &[u16]) -> Result<String, String> {
        let until = Instant::now() + APPLY_TIMEOUT;
        let applied = self.caller()?.caught_up(index, of, until).await;
        let name = |&node: &u16| Some(self.nodes.get(usize::from(node))?.id.as_str());
        let names: Vec<_> = applied.iter().filter_map(name).collect();
        let (count, of, names) = (names.len(), of.len(), names.join(", "));
        if count * 2 > of {
            Ok(format!(
                "{names} applied all key changes up to log index {index}"
            ))
        } else {
            Err(format!(
                "the key change has not reached a majority: only {count} of {of} nodes have applied it [{names}]"
            ))
        }
    }

    async fn progress(&self, node: u16) -> Result<Progress, String> {
        self.progress_of(node).await
    }

    async fn query(&self, node: u16, query: &str) -> Result<String, String> {
        self.run_query(node, query).await
    }

    async fn keys(&self, node: u16) -> Option<KeyState> {
        let state = self.caller.get()?.state(node).await?;
        Some(KeyState {
            storage_key: state.active_storage_id,
            raft_key: state.active_raft_id,
            storage_cutover: state.storage_envelope_active,
            raft_cutover: state.raft_envelope_cutover_index,
        })
    }

    async fn has_no_keys(&self, node: u16) -> bool {
        match self.caller.get() {
            Some(caller) => caller.has_no_sidecar(node).await,
            None => false,
        }
    }

    fn setup(&self, node: &NodeSpec) -> Result<Setup, String> {
        setup::of(node, &key_files(node))
    }

    fn rolled(&self, node: &NodeSpec, roll: &Roll) -> Result<NodeSpec, String> {
        let changed = change::changed(self.name, &self.binaries, node, roll);
        changed.map_err(|error| error.to_string())
    }

    fn provide_files(&self, node: &NodeSpec, roll: &Roll) -> Result<(), String> {
        let Some(kek) = roll.flags.kek else {
            return Ok(());
        };
        let provided = key_files(node).provide(kek);
        provided.map_err(|error| error.to_string())
    }

    async fn check_rolled(&self, node: &NodeSpec, roll: &Roll) -> Result<String, String> {
        change::check(self.name, node, roll).await
    }

    fn names_release(&self) -> bool {
        self.name == SystemName::Reference
    }

    fn joining(&self, node: &NodeSpec, change: MemberChange) -> Result<NodeSpec, String> {
        let members = self.changes.members(&self.nodes);
        joining::joining(self.name, node, &members, change)
    }

    fn joins_as_learner(&self, node: &NodeSpec, change: MemberChange) -> bool {
        joining::joins_as_learner(self.name, node, change)
    }

    fn joined(&self, node: &NodeSpec) -> NodeSpec {
        joining::joined(node)
    }

    async fn member(&self, change: MemberChange, node: &NodeSpec) -> Answer {
        let result = self.membership().change(change, node.index).await;
        if result.outcome == Outcome::Accepted {
            self.changes.note(change, node.index);
        }
        result
    }

    async fn reads_compressed(&self, node: u16) -> Option<bool> {
        let report = self.query_client(node).ok()?.capability().await.ok()?;
        Some(
            report.is_some_and(|report| {
                report.encryption_capable && report.storage_envelope_v2_capable
            }),
        )
    }

    fn collides(&self, node: &NodeSpec) -> bool {
        let short = |spec: &NodeSpec| node_id(full_node_id(raft_id(spec)));
        let members = self.changes.members(&self.nodes);
        let mut others = members.iter().filter(|other| other.index != node.index);
        others.any(|other| short(other) == short(node))
    }

    async fn transfer(&self, to: u16) -> Answer {
        self.membership().transfer(to).await
    }

    fn groups(&self) -> Option<&dyn RaftGroups> {
        Some(&self.groups)
    }

    fn save(&self, node: &NodeSpec) -> Result<String, String> {
        NodeFiles::of(node).save()
    }

    fn tamper(
        &self,
        node: &NodeSpec,
        what: &[Tamper],
        from: Option<u16>,
    ) -> Result<Vec<String>, String> {
        NodeFiles::of(node).tamper(what, from.map(node_name).as_deref())
    }

    fn disk_state(&self, node: &NodeSpec) -> Result<Box<dyn DiskState>, String> {
        disk_state::of(self.name, node)
    }

    /// Waits briefly for a log line with an error name. Returns `None` if the log cannot be read.
    fn exit_reason(
        &self,
        node: &NodeSpec,
        from: u64,
        exit_status: Option<Ending>,
    ) -> Option<ExitReason> {
        let log = log_of(node);
        let read = || exit_reason(&log, from, exit_status).ok().flatten();
        let until = Instant::now() + LOG_FLUSH_TIMEOUT;
        let mut reason = read();
        while reason.as_ref().is_none_or(|reason| reason.name.is_none()) && Instant::now() < until {
            // `block_in_place` lets clients and other faults continue while this thread sleeps.
            tokio::task::block_in_place(|| std::thread::sleep(POLL_INTERVAL));
            reason = read();
        }
        reason
    }

    fn resumed_at(&self, node: &NodeSpec, from: u64) -> Option<u64> {
        process_log::resumed_at(&process_log::read(&log_of(node), from).ok()?)
    }

    fn reason_in(&self, lines: &[String], exit_status: Option<Ending>) -> Option<ExitReason> {
        reason_of(lines, exit_status)
    }

    fn make_keys(&self) -> Result<KeyPaths, String> {
        let first = self.nodes.first().ok_or("there are no nodes")?;
        let files = key_files(first);
        let names = self.nodes.iter().map(|node| node.id.as_str());
        let kek = files.make(names).map_err(|error| error.to_string())?;
        let caller = self.caller.set(Caller::new(&self.nodes, kek));
        caller.map_err(|_| "the run's encryption keys were already created")?;
        Ok(KeyPaths {
            kek: files.kek(),
            of_nodes: self
                .nodes
                .iter()
                .map(|node| files.sidecar(&node.id))
                .collect(),
        })
    }

    fn use_kms(&self, key: Arc<KmsKey>) {
        if let Some(caller) = self.caller.get() {
            caller.use_kms(key);
        }
    }

    fn kms_timeout(&self) -> Duration {
        Duration::from_secs(match self.name {
            SystemName::Reference => 5,
            _ => 30,
        })
    }

    fn wrapped_keys(&self, node: &NodeSpec) -> Vec<Vec<u8>> {
        let sidecar = Sidecar::read(&key_files(node).sidecar(&node.id));
        let keys = sidecar.iter().flat_map(|sidecar| sidecar.keys.values());
        keys.map(|key| key.wrapped.as_bytes().to_vec()).collect()
    }

    fn is_retrying_registration(&self, node: u16) -> bool {
        self.nodes.get(usize::from(node)).is_some_and(|node| {
            process_log::read(&log_of(node), 0)
                .is_ok_and(|text| process_log::is_retrying_registration(&text))
        })
    }

    fn sidecar(&self, node: u16) -> Option<PathBuf> {
        let node = self.nodes.get(usize::from(node))?;
        Some(key_files(node).sidecar(&node.id))
    }

    fn read_keys(&self, file: &Path) -> Option<(KeyState, u16)> {
        let sidecar = Sidecar::read(file).ok()?;
        let state = KeyState {
            storage_key: sidecar.active.storage,
            raft_key: sidecar.active.raft,
            storage_cutover: sidecar.storage_envelope_active,
            raft_cutover: sidecar.raft_envelope_cutover_index,
        };
        let key = sidecar.keys.get(&state.storage_key);
        Some((state, key.map_or(0, |key| key.local_epoch)))
    }

    async fn raw_responses(&self, node: u16) -> Vec<(&'static str, Vec<u8>)> {
        match self.query_client(node) {
            Ok(client) => client.raw_responses().await,
            Err(_) => Vec::new(),
        }
    }
}
