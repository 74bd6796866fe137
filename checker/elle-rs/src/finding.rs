//! Findings, which describe a violated guarantee in both human-readable and machine-readable form.

use serde::{Deserialize, Serialize};

use crate::history::Key;

/// An anomaly found in a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The conventional name of the anomaly, such as `stale-read`, `lost-update` or `G-single-realtime`.
    pub anomaly: String,
    /// The key of the operations, if they share one.
    pub key: Option<Key>,
    /// The invocation indexes of the operations that demonstrate the anomaly.
    pub ops: Vec<u64>,
    /// A human-readable description, including values, processes, nodes and times.
    pub explanation: String,
}
