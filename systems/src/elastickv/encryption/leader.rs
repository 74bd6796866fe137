//! Manual requests to the leader, as made by `keyquake admin`.
//!
//! A store may accept a request that none of its replicas can apply, and then halt. Requests are therefore validated
//! against the state that the leader reports, and invalid ones are never sent.

use elastickv_wire::{
    BootstrapEncryptionRequest, RaftAdminMember, RaftAdminStatusResponse,
    RegisterEncryptionWriterRequest, ResyncSidecarResponse, RotateDekRequest,
};
use futures_util::future::join_all;
use keyquake_operator::EpochChoice;

use super::compose::{ComposeError, Recipient, register};
use super::{
    AdminClient, AdminError, AdminResult, CommitInfo, Kek, Purpose, Refusal, Request, WrappedDek,
    collisions, full_node_id,
};

fn refused(refusal: Refusal, text: String) -> ComposeError {
    let name = refusal.name();
    ComposeError::Refused { name, text }
}

/// The leader, with the keys and members that it reported when it was found.
pub struct Leader {
    node: Recipient,
    members: Vec<RaftAdminMember>,
    /// Whether the leader supports keys but has no sidecar, which means that the cluster was never bootstrapped.
    needs_bootstrap: bool,
}

impl Leader {
    /// Finds the leader among these nodes.
    pub async fn find(clients: &[AdminClient]) -> Result<Leader, ComposeError> {
        let views = join_all(clients.iter().map(AdminClient::raft_view)).await;
        let leaders = clients.iter().zip(&views).filter_map(|(client, view)| {
            let view = view.as_ref().ok().filter(|view| view.leads())?;
            Some((client, view))
        });
        let Some((client, view)) = leaders.max_by_key(|(_, view)| view.term) else {
            return Err(no_leader(views));
        };
        let members = client.members().await?;
        let (state, needs_bootstrap) = match client.sidecar_state().await {
            Ok(state) => (Some(state), false),
            Err(AdminError::Refused { refusal, .. })
                if [Refusal::SidecarMissing, Refusal::SidecarPathNotConfigured]
                    .contains(&refusal) =>
            {
                (None, refusal == Refusal::SidecarMissing)
            }
            Err(other) => return Err(other.into()),
        };
        let node = Recipient {
            id: view.leader_id.clone(),
            queries: client.clone(),
            state,
        };
        Ok(Leader {
            node,
            members,
            needs_bootstrap,
        })
    }

    /// Sends a request without retrying.
    pub async fn send(&self, request: Request) -> AdminResult<CommitInfo> {
        self.node.queries.send(&request, None).await
    }

    /// Returns the leader's keys and a node's registered epochs.
    pub async fn resync(&self, raft_id: &str) -> AdminResult<ResyncSidecarResponse> {
        let id = full_node_id(raft_id);
        self.node.queries.resync_sidecar(id).await
    }

    /// Builds a bootstrap request with the first two keys and every member as a writer.
    pub async fn bootstrap(&self, kek: &Kek) -> Result<BootstrapEncryptionRequest, ComposeError> {
        let active = self.node.active(Purpose::Storage);
        if active != 0 {
            let text = format!("the cluster already has keys; the storage key is {active}");
            return Err(refused(Refusal::AlreadyBootstrapped, text));
        }
        self.check_collisions(None)?;
        self.node.bootstrap(kek, 0).await
    }

    /// Builds a request that enables encryption of the storage engine or of the Raft log.
    pub fn enable(&self, purpose: Purpose, epoch: Option<u16>) -> Result<Request, ComposeError> {
        self.node.enable(purpose, self.checked(purpose, epoch)?)
    }

    /// Builds a request that replaces the active key with a new one.
    pub fn rotate(
        &self,
        kek: &Kek,
        purpose: Purpose,
        epoch: Option<u16>,
    ) -> Result<RotateDekRequest, ComposeError> {
        let no_key = || {
            let text = format!("the cluster has no {purpose} key to replace");
            refused(Refusal::NotBootstrapped, text)
        };
        if self.needs_bootstrap {
            return Err(no_key());
        }
        if let Some(state) = &self.node.state {
            let active = self.node.active(purpose);
            let wrapped = state.wrapped_deks_by_id.get(&active).ok_or_else(no_key)?;
            WrappedDek::try_from(&wrapped[..])
                .and_then(|key| kek.unwrap(&key))
                .map_err(|error| refused(Refusal::KekMismatch, format!("key {active}: {error}")))?;
        }
        let epoch = self.checked(purpose, epoch)?;
        self.node.rotate(kek, purpose, epoch, None)
    }

    /// Builds a request that registers a node's epoch for a key.
    pub async fn register(
        &self,
        key: u32,
        raft_id: &str,
        epoch: u16,
    ) -> Result<RegisterEncryptionWriterRequest, ComposeError> {
        self.check_collisions(Some(raft_id))?;
        if self.node.state.is_some() {
            let known = self.resync(raft_id).await?;
            let registered = known.writer_registry_for_caller.get(&key);
            if registered.is_some_and(|&last| u32::from(epoch) < last) {
                let text = format!("epoch {epoch} is lower than the registered epoch of {raft_id}");
                return Err(refused(Refusal::EpochBehindRegistry, text));
            }
            if !known.wrapped_deks_by_id.contains_key(&key) {
                let text = format!("the cluster has no key {key}");
                return Err(refused(Refusal::KeyUnknown, text));
            }
        }
        Ok(register(key, raft_id, epoch.into()))
    }

    /// Checks that an explicit epoch is not lower than the leader's registered epoch.
    fn checked(
        &self,
        purpose: Purpose,
        given: Option<u16>,
    ) -> Result<Option<EpochChoice>, ComposeError> {
        let registered = self.node.registered(self.node.active(purpose));
        match (given, registered) {
            (Some(given), Some(registered)) if u32::from(given) < registered => {
                let text = format!(
                    "epoch {given} is lower than the leader's registered epoch {registered}"
                );
                Err(refused(Refusal::EpochBehindRegistry, text))
            }
            _ => Ok(given.map(|given| EpochChoice::Number(given.into()))),
        }
    }

    /// Fails if any two nodes would share nonces, counting both the members and the joining node.
    fn check_collisions(&self, joining_node: Option<&str>) -> Result<(), ComposeError> {
        let members = self.members.iter().map(|member| member.id.as_str());
        match collisions(members.chain(joining_node)).first() {
            None => Ok(()),
            Some(twins) => {
                let (one, two) = &twins.raft_ids;
                let text = format!(
                    "{one} and {two} have the same node id {:#06x}",
                    twins.node_id
                );
                Err(refused(Refusal::NodeIdCollision, text))
            }
        }
    }
}

fn no_leader(views: Vec<AdminResult<RaftAdminStatusResponse>>) -> ComposeError {
    let mut known = views.iter().flatten();
    if let Some(view) = known.find(|view| !view.leader_id.is_empty()) {
        let text = format!(
            "none of the endpoints is the leader; the leader is {} at {}",
            view.leader_id, view.leader_address
        );
        return refused(Refusal::NotLeader, text);
    }
    match views.into_iter().find_map(Result::err) {
        Some(error) => error.into(),
        None => refused(
            Refusal::NotLeader,
            "none of the endpoints is the leader or knows the leader".to_owned(),
        ),
    }
}
