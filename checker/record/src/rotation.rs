//! The result of a key rotation or cutover, and where the kills that interrupted it landed.

use std::fmt;

use elle_rs::history::words;
use serde::{Deserialize, Serialize};

/// The result of a request to rotate a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotationFacts {
    /// Whether the active key changed, or `None` if no leader reported it in time.
    pub key_changed: Option<bool>,
    /// The key version that the leader reported after the step, if a store file defines that query.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active_key: Option<u32>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kills: Vec<RotationKill>,
}

/// A node that was killed during a rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotationKill {
    pub node: u16,
    pub landed: KillPoint,
}

/// How far a rotation had progressed when a node was killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum KillPoint {
    /// No node had started to apply the rotation, and it had not been acknowledged.
    BeforeCommit,
    /// The commit and the kill were too close to order. The node's sidecar lacks the new key.
    NearCommit,
    /// The rotation was committed, and the node's sidecar lacks the new key.
    BeforeSidecarWrite,
    /// The node's sidecar has the new key.
    AfterSidecarWrite,
}

/// The result of a rotation or a cutover on any store. Unlike [`RotationFacts`], it does not affect the verdict.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChangeFacts {
    /// The name of the call in a plan, or `rotate-key`.
    pub call: String,
    /// Whether the step saw the change take effect.
    pub is_confirmed: bool,
    /// The crashes that landed inside the change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub crashes: Vec<KeyChangeCrash>,
}

/// A crash of a node that had not finished a key change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChangeCrash {
    pub node: u16,
    /// The zero-based position in the plan of the fault that crashed the node.
    pub fault: u32,
    /// Whether the node was the leader when the step started.
    pub was_leader: bool,
}

impl RotationFacts {
    /// Describes whether the key changed.
    pub fn result(&self) -> &'static str {
        match self.key_changed {
            Some(true) => "key changed",
            Some(false) => "key unchanged",
            None => "key change not confirmed",
        }
    }
}

impl fmt::Display for RotationFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.result())?;
        self.kills.iter().try_for_each(|kill| write!(f, "; {kill}"))
    }
}

impl fmt::Display for RotationKill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let landed = match self.landed {
            KillPoint::BeforeCommit => "before the commit",
            KillPoint::NearCommit => "around the commit, before its sidecar write",
            KillPoint::BeforeSidecarWrite => "between the commit and its sidecar write",
            KillPoint::AfterSidecarWrite => "after its sidecar write",
        };
        write!(f, "{} was killed {landed}", words::node(self.node))
    }
}
