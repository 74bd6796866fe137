//! The state of the store when a fault started. Every run records it, and a replay waits for it.

use serde::{Deserialize, Serialize};

/// The `progress` of an entry in a plan or in `run.json`. A missing field is unknown, and is not repeated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StoreProgress {
    /// The number of acknowledged writes since the workloads started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub writes: Option<u64>,
    /// The number of snapshot intervals that the leader's newest snapshot covers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshots: Option<u64>,
    #[serde(with = "node_text", skip_serializing_if = "Option::is_none")]
    pub leader: Option<u16>,
    /// The first node to which the entry's target resolved.
    #[serde(with = "node_text", skip_serializing_if = "Option::is_none")]
    pub node: Option<u16>,
}

impl StoreProgress {
    pub fn is_unknown(&self) -> bool {
        *self == StoreProgress::default()
    }
}

/// Serializes a node's index as its name.
mod node_text {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub fn serialize<S: Serializer>(node: &Option<u16>, serializer: S) -> Result<S::Ok, S::Error> {
        node.map(|node| elle_rs::history::words::node(node).to_string())
            .serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<u16>, D::Error> {
        let name = String::deserialize(deserializer)?;
        let invalid = || {
            D::Error::custom(format!(
                "`{name}` is not a node name; nodes are called n1, n2, …"
            ))
        };
        crate::node::node_position(&name)
            .map(Some)
            .ok_or_else(invalid)
    }
}
