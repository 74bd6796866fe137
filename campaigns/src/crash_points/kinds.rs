//! The operations that a crash can interrupt, and the kinds of crashes.

use std::fmt;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// The operations that a crash can interrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ClusterOperation {
    /// Make the first keys
    Bootstrap,
    /// Make a new storage key
    RotateStorage,
    /// Make a new raft key
    RotateRaft,
    /// Begin to encrypt values
    EnableStorageEnvelope,
    /// Begin to encrypt log entries
    EnableRaftEnvelope,
    /// Start a single node with its next key, on a store that a file describes
    RotateKey,
    /// Start the node again, which registers it as a writer
    Start,
    /// Start the node once the others have cut their logs, so that it installs a snapshot
    InstallSnapshot,
    /// Add a node
    AddVoter,
}

impl fmt::Display for ClusterOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value();
        f.write_str(value.as_ref().map_or("", |value| value.get_name()))
    }
}

/// How a node crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CrashKind {
    /// By SIGKILL: what was written stays
    Kill,
    /// By a power loss: what was not synced is gone
    PowerLoss,
}

impl fmt::Display for CrashKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            CrashKind::Kill => "kill",
            CrashKind::PowerLoss => "power-loss",
        })
    }
}
