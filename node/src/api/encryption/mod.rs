//! elastickv's EncryptionAdmin service. Any node can serve queries. Mutating requests are validated here and on the
//! consensus thread before they are proposed.
//!
//! The checks run in the same order as in elastickv: leadership, whether this node may propose, the arguments, and
//! finally the keys and members that the arguments refer to.

mod arguments;
mod capability;
mod lifecycle;
mod local_lifecycle;
mod membership;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use elastickv_wire::encryption_admin_server::EncryptionAdmin;
use elastickv_wire::{
    BootstrapEncryptionRequest, BootstrapEncryptionResponse, CapabilityReport, CapabilityVerdict,
    Empty, EnableRaftEnvelopeRequest, EnableRaftEnvelopeResponse, EnableStorageEnvelopeRequest,
    EnableStorageEnvelopeResponse, RegisterEncryptionWriterRequest,
    RegisterEncryptionWriterResponse, ResyncSidecarRequest, ResyncSidecarResponse,
    RetireDekRequest, RetireDekResponse, RewrapDeksResponse, RewriteResponse, RotateDekRequest,
    RotateDekResponse, SidecarStateReport,
};
use tonic::{Code, Request, Response, Status};

pub use local_lifecycle::LifecycleService;
pub use membership::Admission;

use crate::api::seeded::outages::block_commands;
use crate::bugs::{self, Bug};
use crate::consensus::{KeysApplied, Node, RequestRejection};
use crate::encryption::{Encryption, KeyEntry, Purpose, Sidecar, SidecarError, WriterRow};
use crate::fsm::Fsm;
use crate::groups::Router;
use crate::release::Release;

/// The timeout for a majority to confirm leadership.
const VERIFY: Duration = Duration::from_secs(5);
/// The timeout for an entry to be applied.
const APPLY: Duration = Duration::from_secs(10);
const NOT_BOOTSTRAPPED: &str = "encryption: ErrEncryptionNotBootstrapped: cluster is not \
     bootstrapped: cluster not bootstrapped (Active.Storage == 0) — call BootstrapEncryption first";

/// The EncryptionAdmin service, which runs on every node.
pub struct EncryptionService {
    node: Node,
    router: Router,
    fsm: Arc<Fsm>,
    encryption: Arc<Encryption>,
}

/// Returns the name of this build, which has the release as its suffix.
pub fn build(release: Release) -> String {
    format!("keyquake-{}-{release}", env!("CARGO_PKG_VERSION"))
}

impl EncryptionService {
    /// Creates the service for a node.
    pub fn new(node: Node, router: Router, fsm: Arc<Fsm>, encryption: Arc<Encryption>) -> Self {
        Self {
            node,
            router,
            fsm,
            encryption,
        }
    }

    fn not_leader(&self) -> Status {
        Status::failed_precondition(match self.node.status().leader_peer() {
            None => "encryption: not leader (no known leader)".to_owned(),
            Some(leader) => format!(
                "encryption: not leader (current leader id={:?} address={:?})",
                leader.id, leader.address
            ),
        })
    }

    /// Checks that this node is the leader and that a majority confirms its leadership.
    async fn require_leader(&self) -> Result<(), Status> {
        if !self.node.status().is_leader() {
            return Err(self.not_leader());
        }
        if !self.router.default_group().verify_leader(VERIFY).await {
            return Err(Status::failed_precondition(
                "encryption: VerifyLeader failed, refusing to act on stale-leader state: a majority did not confirm \
                 this node's leadership",
            ));
        }
        Ok(())
    }

    /// Runs the checks that all mutating calls share. `since` is the first release that supports the call.
    async fn require_mutator(&self, since: Release) -> Result<(), Status> {
        self.require_leader().await?;
        let inert = bugs::on(Bug::InertProposes) && since == Release::Stage6B;
        if !self.encryption.may_mutate() || (self.encryption.release() < since && !inert) {
            return Err(Status::failed_precondition(
                "encryption: proposer is not configured on this node",
            ));
        }
        if self.encryption.rotation_pending() {
            return Err(Status::unavailable(
                "encryption: startup rotation has not completed",
            ));
        }
        Ok(())
    }

    async fn propose(&self, opcode: u8, entry: KeyEntry) -> Result<KeysApplied, Status> {
        self.fetch_keys(&entry).await?;
        let proposed = tokio::time::timeout(APPLY, self.node.keys(entry)).await;
        let Ok(outcome) = proposed else {
            return Err(Status::deadline_exceeded(format!(
                "encryption: propose 0x{opcode:02x} failed: timed out waiting for the entry to be applied"
            )));
        };
        outcome.map_err(|refusal| match refusal {
            RequestRejection::NotLeader => self.not_leader(),
            RequestRejection::Refused(text) => Status::failed_precondition(text),
            RequestRejection::TransferInProgress | RequestRejection::LeadershipLost => {
                Status::failed_precondition(format!(
                    "encryption: propose 0x{opcode:02x} rejected by raft engine: {refusal}"
                ))
            }
            other => Status::new(
                Code::Unavailable,
                format!("encryption: propose 0x{opcode:02x} failed: {other}"),
            ),
        })
    }

    /// Unwraps an entry's new keys, so that nothing is proposed while the KMS is unavailable. The consensus thread
    /// rejects a key that the KEK can't unwrap.
    async fn fetch_keys(&self, entry: &KeyEntry) -> Result<(), Status> {
        let wraps = match entry {
            KeyEntry::Bootstrap { storage, raft, .. } => vec![&storage.1, &raft.1],
            KeyEntry::Rotate { wrapped, .. } => vec![wrapped],
            _ => Vec::new(),
        };
        let Some(kek) = self.encryption.kek() else {
            return Ok(());
        };
        for wrapped in wraps {
            if let Err(error) = kek.fetch(wrapped).await
                && error.is_transient()
            {
                return Err(Status::failed_precondition(format!("encryption: {error}")));
            }
        }
        Ok(())
    }

    fn path(&self) -> Result<&Path, Status> {
        self.encryption.path().ok_or_else(|| {
            Status::failed_precondition("encryption: sidecar path is not configured on this node")
        })
    }

    fn read_sidecar(&self) -> Result<Sidecar, Status> {
        Sidecar::read(self.path()?).map_err(|error| match error {
            SidecarError::Missing => {
                Status::failed_precondition("encryption: sidecar file is missing")
            }
            SidecarError::Version(_) => Status::failed_precondition(format!("encryption: {error}")),
            SidecarError::Disk { .. } | SidecarError::Parse(_) => {
                Status::internal(format!("encryption: read sidecar: {error}"))
            }
        })
    }

    /// Returns a node's last registered epoch for each key, according to the leader's writer registry.
    fn last_seen(&self, full_node_id: u64) -> Result<Vec<(u32, u32)>, Status> {
        let seen = self
            .fsm
            .last_seen(full_node_id)
            .map_err(|error| Status::internal(format!("encryption: {error}")))?;
        Ok(seen.into_iter().map(|(id, at)| (id, at.into())).collect())
    }

    /// Performs a storage or Raft cutover. `since` is the first release that supports it.
    async fn cut_over(
        &self,
        purpose: Purpose,
        since: Release,
        (proposer_node_id, proposer_local_epoch): (u64, u32),
    ) -> Result<(KeysApplied, Vec<CapabilityVerdict>), Status> {
        self.require_mutator(since).await?;
        let (full_node_id, local_epoch) =
            arguments::proposer(proposer_node_id, proposer_local_epoch)?;
        let state = self.fsm.keys();
        if !state.is_bootstrapped()
            && purpose == Purpose::Raft
            && bugs::on(Bug::CutsOverWithoutKeys)
        {
            let (index, already) = (self.node.status().applied, false);
            return Ok((KeysApplied { index, already }, Vec::new()));
        }
        if !state.is_bootstrapped() {
            return Err(Status::failed_precondition(NOT_BOOTSTRAPPED));
        }
        let (active, index) = match purpose {
            Purpose::Storage => (
                state.storage_envelope_active,
                state.storage_envelope_cutover_index,
            ),
            Purpose::Raft => {
                let index = state.raft_envelope_cutover_index;
                (index != 0 && !bugs::on(Bug::CutoverMoves), index)
            }
        };
        if active {
            let already = true;
            return Ok((KeysApplied { index, already }, Vec::new()));
        }
        let members = self.node.status().membership.clone();
        let summary = capability::poll(&members, since, "cutover").await?;
        let row = WriterRow {
            dek_id: state.active.of(purpose),
            full_node_id,
            local_epoch,
        };
        let entry = match purpose {
            Purpose::Storage => KeyEntry::EnableStorage { row },
            Purpose::Raft => KeyEntry::EnableRaft { row },
        };
        Ok((self.propose(0x05, entry).await?, summary))
    }
}

#[tonic::async_trait]
impl EncryptionAdmin for EncryptionService {
    async fn get_capability(
        &self,
        _request: Request<Empty>,
    ) -> Result<Response<CapabilityReport>, Status> {
        Ok(Response::new(capability::report(&self.encryption)))
    }

    async fn get_sidecar_state(
        &self,
        _request: Request<Empty>,
    ) -> Result<Response<SidecarStateReport>, Status> {
        let sidecar = self.read_sidecar()?;
        let status = self.node.status();
        let registry = if status.is_leader() {
            self.last_seen(self.encryption.full_node_id())?
        } else {
            Vec::new()
        };
        let mut wrapped_deks_by_id = sidecar.wrapped();
        if bugs::acts(Bug::DekInAnswer) {
            for wrapped in wrapped_deks_by_id.values_mut() {
                if let Ok(dek) = self.encryption.unwrap(wrapped) {
                    *wrapped = bytes::Bytes::copy_from_slice(&dek[..]);
                }
            }
        }
        Ok(Response::new(SidecarStateReport {
            wrapped_deks_by_id,
            active_storage_id: sidecar.active.storage,
            active_raft_id: sidecar.active.raft,
            storage_envelope_active: sidecar.storage_envelope_active,
            raft_envelope_cutover_index: sidecar.raft_envelope_cutover_index,
            latest_applied_index: status.applied,
            writer_registry_for_caller: registry.into_iter().collect(),
        }))
    }

    async fn resync_sidecar(
        &self,
        request: Request<ResyncSidecarRequest>,
    ) -> Result<Response<ResyncSidecarResponse>, Status> {
        self.require_leader().await?;
        let caller = request.into_inner().caller_full_node_id;
        if caller == 0 {
            return Err(Status::invalid_argument(
                "encryption: caller_full_node_id must be non-zero",
            ));
        }
        let sidecar = self.read_sidecar()?;
        Ok(Response::new(ResyncSidecarResponse {
            wrapped_deks_by_id: sidecar.wrapped(),
            active_storage_id: sidecar.active.storage,
            active_raft_id: sidecar.active.raft,
            leader_latest_applied_index: self.node.status().applied,
            writer_registry_for_caller: self.last_seen(caller)?.into_iter().collect(),
        }))
    }

    async fn bootstrap_encryption(
        &self,
        request: Request<BootstrapEncryptionRequest>,
    ) -> Result<Response<BootstrapEncryptionResponse>, Status> {
        self.require_mutator(Release::Stage6B).await?;
        let entry = arguments::bootstrap(request.into_inner())?;
        let applied = self.propose(0x04, entry).await?;
        Ok(Response::new(BootstrapEncryptionResponse {
            applied_index: applied.index,
        }))
    }

    async fn rotate_dek(
        &self,
        request: Request<RotateDekRequest>,
    ) -> Result<Response<RotateDekResponse>, Status> {
        block_commands(Bug::RotationBlocksCommands).await;
        self.require_mutator(Release::Stage6B).await?;
        let entry = arguments::rotate(&request.into_inner())?;
        let applied = self.propose(0x05, entry).await?;
        Ok(Response::new(RotateDekResponse {
            applied_index: applied.index,
        }))
    }

    async fn register_encryption_writer(
        &self,
        request: Request<RegisterEncryptionWriterRequest>,
    ) -> Result<Response<RegisterEncryptionWriterResponse>, Status> {
        self.require_mutator(Release::Stage6B).await?;
        let row = arguments::register(&request.into_inner())?;
        let applied = self.propose(0x03, KeyEntry::Register(row)).await?;
        Ok(Response::new(RegisterEncryptionWriterResponse {
            applied_index: applied.index,
        }))
    }

    async fn rewrap_deks(
        &self,
        _request: Request<Empty>,
    ) -> Result<Response<RewrapDeksResponse>, Status> {
        let applied_index = self.rewrap().await?;
        Ok(Response::new(RewrapDeksResponse { applied_index }))
    }

    async fn rewrite(&self, _request: Request<Empty>) -> Result<Response<RewriteResponse>, Status> {
        let applied_index = self.rewrite_on_all_members().await?;
        Ok(Response::new(RewriteResponse { applied_index }))
    }

    async fn retire_dek(
        &self,
        request: Request<RetireDekRequest>,
    ) -> Result<Response<RetireDekResponse>, Status> {
        let applied_index = self.retire(request.into_inner().key_id).await?;
        Ok(Response::new(RetireDekResponse { applied_index }))
    }

    async fn enable_storage_envelope(
        &self,
        request: Request<EnableStorageEnvelopeRequest>,
    ) -> Result<Response<EnableStorageEnvelopeResponse>, Status> {
        block_commands(Bug::CutoverBlocksCommands).await;
        let request = request.into_inner();
        let proposer = (request.proposer_node_id, request.proposer_local_epoch);
        let (applied, capability_summary) = self
            .cut_over(Purpose::Storage, Release::Stage6D, proposer)
            .await?;
        Ok(Response::new(EnableStorageEnvelopeResponse {
            applied_index: applied.index,
            capability_summary,
            was_already_active: applied.already,
            ..EnableStorageEnvelopeResponse::default()
        }))
    }

    async fn enable_raft_envelope(
        &self,
        request: Request<EnableRaftEnvelopeRequest>,
    ) -> Result<Response<EnableRaftEnvelopeResponse>, Status> {
        if self.router.group_count() > 1 {
            let text = "encryption: raft envelope cutover requires exactly one shard group";
            return Err(Status::failed_precondition(text));
        }
        let request = request.into_inner();
        let proposer = (request.proposer_node_id, request.proposer_local_epoch);
        let (applied, capability_summary) = self
            .cut_over(Purpose::Raft, Release::Stage6E, proposer)
            .await?;
        Ok(Response::new(EnableRaftEnvelopeResponse {
            applied_index: applied.index,
            capability_summary,
            was_already_active: applied.already,
        }))
    }
}
