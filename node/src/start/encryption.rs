//! The encryption steps of startup, which query the leader for this node's epochs, run the guards and allocate new
//! epochs. These steps run before the consensus thread starts, so that nothing is changed if the node refuses to start.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use elastickv_wire::ResyncSidecarRequest;
use elastickv_wire::encryption_admin_client::EncryptionAdminClient;
use raft::Storage as _;
use tonic::Code;

use super::StartError;
use super::initial::InitialMembers;
use crate::bugs::{self, Bug};
use crate::consensus::RaftLog;
use crate::encryption::{Encryption, GuardInputs, KekSource, Sidecar, State, check_guards};
use crate::fsm::{Fsm, StoredKeys, StoredState};
use crate::peers::{self, Peers};
use crate::release::Release;
use crate::transport::connect;

/// The timeout for other members to respond with this node's registered epochs.
const REGISTRY_QUERY_TIMEOUT: Duration = Duration::from_millis(600);
/// How long a joining node waits before it queries the members again if no leader responded.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// The marker file that `halt-leaves-mark` writes.
const MARK: &str = "halted";

/// The leader's response to a query for this node's registered epochs.
enum RegistryResponse {
    /// The node's last registered epoch for each key.
    Rows(Vec<(u32, u16)>),
    /// The cluster is not bootstrapped.
    NoKeys,
    /// No leader responded.
    NoLeader,
}

/// Runs the guards, recovers the state, allocates this process's epochs and initializes encryption.
pub(super) async fn settle(
    encryption: &Encryption,
    stored: StoredState,
    log: &RaftLog,
    initial: &InitialMembers,
    dir: &Path,
) -> Result<Fsm, StartError> {
    let members = members(log, initial);
    let is_joining = initial.joins && !log.is_initialized() && !sidecar_present(encryption);
    let StoredKeys {
        state,
        mut last_seen,
        snapshot_cutover,
    } = stored.keys()?;
    if encryption.release() >= Release::Stage6C && encryption.may_mutate() {
        match request(encryption.full_node_id(), &members, is_joining).await {
            // The leader's registry is more recent, so its rows take precedence.
            RegistryResponse::Rows(rows) => last_seen.splice(0..0, rows).for_each(drop),
            RegistryResponse::NoKeys | RegistryResponse::NoLeader => {}
        }
    }
    let guarded = state_for_guards(encryption, log, &state);
    let inputs = GuardInputs {
        state: &guarded,
        last_seen: &last_seen,
        members: &members,
        snapshot_cutover,
    };
    seeded_startup_checks(log, &inputs, dir)?;
    let sidecar = match check_guards(encryption, &inputs) {
        Ok(sidecar) => sidecar,
        Err(error) => {
            consume_if_seeded(encryption);
            return Err(error.into());
        }
    };
    let fsm = stored.recover()?;
    encryption.take_epochs(sidecar, &last_seen)?;
    if bugs::on(Bug::RotationDropsOldKey) || bugs::on(Bug::OldSidecarAccepted) {
        // These bugs leave keys out of the sidecar. Load the keys from the state, so that values stay readable.
        encryption.hold_early(&state);
    }
    if bugs::on(Bug::GuardRepairs) || bugs::on(Bug::SidecarLate) {
        // Ignore errors, because a failed startup would mask the seeded bug.
        let _ = encryption.adopt(&state);
    }
    fsm.reload_keys()?;
    leak_if_seeded(encryption, dir)?;
    Ok(fsm)
}

/// Returns the state for the guards to check. With `old-sidecar-accepted`, the state's index is rewound to the
/// sidecar's index if the log still has all later entries.
fn state_for_guards(encryption: &Encryption, log: &RaftLog, state: &State) -> State {
    let mut guarded = state.clone();
    let sidecar = encryption.path().map(Sidecar::read);
    if let Some(Ok(sidecar)) = sidecar
        && sidecar.raft_applied_index < state.raft_applied_index
        && log.snapshot_index() < state.raft_applied_index
        && bugs::acts(Bug::OldSidecarAccepted)
    {
        guarded.raft_applied_index = sidecar.raft_applied_index;
    }
    guarded
}

fn sidecar_present(encryption: &Encryption) -> bool {
    encryption.path().is_some_and(Path::exists)
}

fn members(log: &RaftLog, initial: &InitialMembers) -> Peers {
    let known = &log.membership().peers;
    if !known.is_empty() {
        return known.clone();
    }
    let named = initial.members.iter();
    named
        .map(|peer| (peers::raft_id(&peer.id), peer.clone()))
        .collect()
}

/// Queries all other members concurrently and returns the leader's response. A joining node must know which epochs were
/// previously used under its ID, so it retries until a leader responds.
async fn request(own: u64, members: &Peers, is_joining: bool) -> RegistryResponse {
    loop {
        let mut queries = tokio::task::JoinSet::new();
        for (_, peer) in members.iter().filter(|(id, _)| **id != own) {
            queries.spawn(query_member(own, peer.address.clone()));
        }
        let mut known = RegistryResponse::NoLeader;
        while let Ok(Some(response)) =
            tokio::time::timeout(REGISTRY_QUERY_TIMEOUT, queries.join_next()).await
        {
            match response.unwrap_or(RegistryResponse::NoLeader) {
                RegistryResponse::NoLeader => {}
                other => {
                    known = other;
                    break;
                }
            }
        }
        if !(is_joining && matches!(known, RegistryResponse::NoLeader)) {
            return known;
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

async fn query_member(own: u64, address: String) -> RegistryResponse {
    let Ok(channel) = connect(&address).await else {
        return RegistryResponse::NoLeader;
    };
    let request = ResyncSidecarRequest {
        caller_full_node_id: own,
    };
    match EncryptionAdminClient::new(channel)
        .resync_sidecar(request)
        .await
    {
        Ok(response) => {
            let rows = response.into_inner().writer_registry_for_caller.into_iter();
            // Epochs have 16 bits, so treat a larger number as the maximum.
            let rows = rows.map(|(id, epoch)| (id, u16::try_from(epoch).unwrap_or(u16::MAX)));
            RegistryResponse::Rows(rows.collect())
        }
        Err(status)
            if status.code() == Code::FailedPrecondition
                && status.message().contains("encryption: sidecar") =>
        {
            RegistryResponse::NoKeys
        }
        Err(_) => RegistryResponse::NoLeader,
    }
}

/// Runs the additional startup checks that seeded bugs introduce.
fn seeded_startup_checks(
    log: &RaftLog,
    inputs: &GuardInputs<'_>,
    dir: &Path,
) -> Result<(), StartError> {
    let refuse = |text: &str| {
        Err(StartError::Usage(format!(
            "encryption startup guard: {text}"
        )))
    };
    let last = inputs.state.raft_applied_index;
    if last != 0 && log.snapshot_index() >= last && bugs::acts(Bug::RefusesAfterSnapshot) {
        return refuse("requested index is unavailable due to compaction");
    }
    if bugs::on(Bug::ReplayHalts) && last != 0 && holds_bootstrap(log) {
        return refuse("cluster already bootstrapped, cannot re-bootstrap");
    }
    if dir.join(MARK).exists() {
        return refuse("this node has halted before");
    }
    Ok(())
}

/// Returns true if the log still contains the bootstrap entry.
fn holds_bootstrap(log: &RaftLog) -> bool {
    let context = raft::GetEntriesContext::empty(false);
    let first = log.snapshot_index() + 1;
    let last = log.last_index().unwrap_or(0);
    let bootstraps = |entry: &raft::eraftpb::Entry| {
        let opened = crate::entry::unframe(&entry.data);
        opened.is_ok_and(|(_, payload)| payload.first() == Some(&0x04))
    };
    log.entries(first, last + 1, None, context)
        .is_ok_and(|entries| entries.iter().any(bootstraps))
}

/// Writes the marker file of the bug `halt-leaves-mark`.
pub(super) fn mark_if_seeded(dir: &Path) {
    if bugs::acts(Bug::HaltLeavesMark) {
        let _ = std::fs::write(dir.join(MARK), "halted");
    }
}

fn consume_if_seeded(encryption: &Encryption) {
    if let Some(path) = encryption
        .path()
        .filter(|_| bugs::acts(Bug::GuardConsumesEpoch))
        && let Ok(mut sidecar) = Sidecar::read(path)
    {
        for key in sidecar.keys.values_mut() {
            key.local_epoch = key.local_epoch.saturating_add(1);
        }
        let _ = sidecar.write(path);
    }
}

fn leak_if_seeded(encryption: &Encryption, dir: &Path) -> Result<(), StartError> {
    if let Some(KekSource::File(kek)) = encryption.kek()
        && bugs::acts(Bug::KekInLog)
    {
        tracing::info!("loaded KEK {}", hex::encode(kek.expose()));
    }
    if let Some(sidecar) = encryption
        .sidecar()
        .filter(|_| bugs::acts(Bug::DekInTemporary))
    {
        for wrapped in sidecar.wrapped().values() {
            if let Ok(dek) = encryption.unwrap(wrapped) {
                let path = dir.join("dek.tmp");
                std::fs::write(&path, &dek[..])
                    .map_err(|source| StartError::Disk { path, source })?;
            }
        }
    }
    Ok(())
}

/// Creates a node's encryption state from its flags.
pub(super) fn load(flags: &crate::flags::Flags) -> Result<Arc<Encryption>, StartError> {
    Ok(Arc::new(Encryption::new(flags)?))
}
