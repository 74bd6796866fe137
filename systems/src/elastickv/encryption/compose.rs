//! Builds admin requests, using the keys, epochs and members that the target node reports.

use elastickv_wire::rotate_dek_request::Purpose as WirePurpose;
use elastickv_wire::{
    BootstrapEncryptionRequest, EnableRaftEnvelopeRequest, EnableStorageEnvelopeRequest,
    RaftAdminMember, RegisterEncryptionWriterRequest, ResyncSidecarRequest, RotateDekRequest,
    SidecarStateReport, WriterRegistryEntry,
};
use keyquake_operator::{Call, CallRequest, EpochChoice, Mistake};
use thiserror::Error;

use super::node::Node;
use super::refusal::AdminResult;
use super::request::Request;
use super::{AdminClient, AdminError, Dek, Kek, KeyError, Purpose, full_node_id};

/// The reason why a request could not be built.
#[derive(Debug, Error)]
pub enum ComposeError {
    /// A query for the node's keys or members failed.
    #[error(transparent)]
    NoResponse(#[from] AdminError),
    /// A key could not be generated, wrapped or unwrapped.
    #[error(transparent)]
    Keys(#[from] KeyError),
    /// The epoch is available from neither the node nor its sidecar. Guessing could halt the entire cluster.
    #[error("{node} does not report its epoch for key {key}, and its sidecar cannot be read")]
    EpochUnknown { node: String, key: u32 },
    /// [`Leader`](super::Leader) rejected the request. Scripts may rely on `name`.
    #[error("refused ({name}): {text}; nothing was sent")]
    Refused { name: &'static str, text: String },
}

/// The node that receives a request, and the keys that it reports.
pub(super) struct Recipient {
    pub(super) id: String,
    pub(super) queries: AdminClient,
    /// `None` if the node has no sidecar.
    pub(super) state: Option<SidecarStateReport>,
}

impl Node {
    /// Builds a request for the node, with the epoch and the deliberate mistake that the plan specifies. Validation
    /// is left to the store.
    pub(super) async fn compose(
        &self,
        order: &CallRequest,
        kek: &Kek,
    ) -> Result<Request, ComposeError> {
        let recipient = Recipient {
            id: self.id.clone(),
            queries: self.queries.clone(),
            state: self.state().await?,
        };
        let foreign = match order.mistake {
            Some(Mistake::ForeignKek) => Some(Kek::generate()?),
            _ => None,
        };
        let kek = foreign.as_ref().unwrap_or(kek);
        let rotate = |purpose| {
            let used = recipient.active(purpose);
            let takes_used = order.mistake == Some(Mistake::UsedKeyId) && used != 0;
            let id = takes_used.then_some(used);
            let request = recipient.rotate(kek, purpose, order.epoch, id)?;
            Ok::<_, ComposeError>(Request::Rotate(request))
        };
        match order.call {
            Call::Bootstrap => {
                let later = order.mistake == Some(Mistake::LaterEpoch);
                let request = recipient.bootstrap(kek, u32::from(later)).await?;
                Ok(Request::Bootstrap(request))
            }
            Call::EnableStorageEnvelope => recipient.enable(Purpose::Storage, order.epoch),
            Call::EnableRaftEnvelope => recipient.enable(Purpose::Raft, order.epoch),
            Call::RotateStorage => rotate(Purpose::Storage),
            Call::RotateRaft => rotate(Purpose::Raft),
            Call::RegisterWriter => {
                let epoch = recipient.epoch(Purpose::Storage, order.epoch)?;
                let key = match recipient.active(Purpose::Storage) {
                    // There is no key yet. Use a random ID, because 0 would simply be rejected as an invalid argument.
                    0 => new_id(&[0])?,
                    id => id,
                };
                Ok(Request::Register(register(key, &self.id, epoch)))
            }
            Call::Resync => Ok(Request::Resync(ResyncSidecarRequest {
                caller_full_node_id: full_node_id(&self.id),
            })),
            Call::RewrapDeks => Ok(Request::RewrapDeks),
            Call::Rewrite => Ok(Request::Rewrite),
            Call::RetireDek => recipient.retire(Purpose::Storage, order.mistake),
            Call::RetireRaftDek => recipient.retire(Purpose::Raft, order.mistake),
        }
    }

    /// Returns the node's keys. A node without keys rejects the query, which is not treated as an error. Failing to
    /// respond is an error.
    async fn state(&self) -> AdminResult<Option<SidecarStateReport>> {
        match self.queries.sidecar_state().await {
            Ok(state) => Ok(Some(state)),
            Err(silent @ AdminError::Failed { .. }) => Err(silent),
            Err(_) => Ok(None),
        }
    }
}

impl Recipient {
    /// Returns the ID of the active key, or 0 if there is none.
    pub(super) fn active(&self, purpose: Purpose) -> u32 {
        self.state.as_ref().map_or(0, |state| match purpose {
            Purpose::Storage => state.active_storage_id,
            Purpose::Raft => state.active_raft_id,
        })
    }

    /// Returns the registered epoch for a key, as reported by a leader. Releases before 5E do not report it.
    pub(super) fn registered(&self, key: u32) -> Option<u32> {
        let state = self.state.as_ref()?;
        state.writer_registry_for_caller.get(&key).copied()
    }

    /// Returns the epoch for a request. Unless `choice` overrides it, this is the node's own epoch for the active
    /// key.
    fn epoch(&self, purpose: Purpose, choice: Option<EpochChoice>) -> Result<u32, ComposeError> {
        if let Some(EpochChoice::Number(epoch)) = choice {
            return Ok(epoch);
        }
        let key = self.active(purpose);
        let own = match self.registered(key) {
            _ if key == 0 => 0,
            Some(epoch) => epoch,
            None => self
                .queries
                .epoch_on_disk(key)
                .map(u32::from)
                .ok_or_else(|| ComposeError::EpochUnknown {
                    node: self.id.clone(),
                    key,
                })?,
        };
        Ok(choice.map_or(own, |relative| relative.beside(own)))
    }

    /// Builds a bootstrap request with two new keys, registering every known member at `local_epoch`.
    pub(super) async fn bootstrap(
        &self,
        kek: &Kek,
        local_epoch: u32,
    ) -> Result<BootstrapEncryptionRequest, ComposeError> {
        let members = self.queries.members().await?;
        let storage = new_id(&self.used())?;
        let raft = new_id(&[&self.used()[..], &[storage]].concat())?;
        let writer = |member: &RaftAdminMember| WriterRegistryEntry {
            full_node_id: full_node_id(&member.id),
            local_epoch,
        };
        Ok(BootstrapEncryptionRequest {
            wrapped_storage_dek: new_key(kek)?,
            wrapped_raft_dek: new_key(kek)?,
            storage_dek_id: storage,
            raft_dek_id: raft,
            writer_batch: members.iter().map(writer).collect(),
        })
    }

    /// Builds a request that enables encryption of the storage engine or of the Raft log.
    pub(super) fn enable(
        &self,
        purpose: Purpose,
        epoch: Option<EpochChoice>,
    ) -> Result<Request, ComposeError> {
        let proposer_node_id = full_node_id(&self.id);
        let proposer_local_epoch = self.epoch(purpose, epoch)?;
        Ok(match purpose {
            Purpose::Storage => Request::EnableStorageEnvelope(EnableStorageEnvelopeRequest {
                proposer_node_id,
                proposer_local_epoch,
            }),
            Purpose::Raft => Request::EnableRaftEnvelope(EnableRaftEnvelopeRequest {
                proposer_node_id,
                proposer_local_epoch,
            }),
        })
    }

    /// Builds a request that replaces the active key with a new one. The key gets a fresh ID unless `id` is given.
    pub(super) fn rotate(
        &self,
        kek: &Kek,
        purpose: Purpose,
        epoch: Option<EpochChoice>,
        id: Option<u32>,
    ) -> Result<RotateDekRequest, ComposeError> {
        let wire = match purpose {
            Purpose::Storage => WirePurpose::Storage,
            Purpose::Raft => WirePurpose::Raft,
        };
        Ok(RotateDekRequest {
            purpose: wire.into(),
            wrapped_new_dek: new_key(kek)?,
            new_dek_id: id.map_or_else(|| new_id(&self.used()), Ok)?,
            proposer_node_id: full_node_id(&self.id),
            proposer_local_epoch: self.epoch(purpose, epoch)?,
        })
    }

    /// Builds a request that retires the newest inactive key. If there is none, the request names the active key.
    fn retire(&self, purpose: Purpose, mistake: Option<Mistake>) -> Result<Request, ComposeError> {
        let active = self.active(purpose);
        // Only the sidecar has the purposes and creation times of inactive keys.
        let keys = self
            .queries
            .sidecar_on_disk()
            .into_iter()
            .flat_map(|sidecar| sidecar.keys);
        let inactive = keys.filter(|(id, key)| {
            key.purpose == purpose && *id != active && self.used().contains(id)
        });
        let newest = inactive.max_by(|(_, one), (_, other)| one.created.cmp(&other.created));
        let key_id = match (mistake, newest) {
            (None, Some((id, _))) => id,
            _ if active != 0 && mistake != Some(Mistake::UnknownKey) => active,
            _ => new_id(&self.used())?,
        };
        Ok(Request::RetireDek { key_id })
    }

    /// Returns the key IDs that are in use, plus 0.
    fn used(&self) -> Vec<u32> {
        let keys = self
            .state
            .iter()
            .flat_map(|state| state.wrapped_deks_by_id.keys());
        keys.copied().chain([0]).collect()
    }
}

/// Builds a request that registers a writer's epoch for a key.
pub(super) fn register(
    dek_id: u32,
    raft_id: &str,
    local_epoch: u32,
) -> RegisterEncryptionWriterRequest {
    let full_node_id = full_node_id(raft_id);
    RegisterEncryptionWriterRequest {
        dek_id,
        writers: vec![WriterRegistryEntry {
            full_node_id,
            local_epoch,
        }],
    }
}

fn new_key(kek: &Kek) -> Result<bytes::Bytes, KeyError> {
    let wrapped = kek.wrap(&Dek::generate()?)?;
    Ok(wrapped.as_bytes().to_vec().into())
}

/// Returns a random key ID that is not in use.
fn new_id(used: &[u32]) -> Result<u32, KeyError> {
    loop {
        let id = getrandom::u32().map_err(KeyError::Random)?;
        if !used.contains(&id) {
            return Ok(id);
        }
    }
}

#[cfg(test)]
mod tests;
