//! The operations that a crash can interrupt, and the kinds of crashes.

use std::fmt;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// The operations that a crash can interrupt.
#[derive(Clone, Debug, PartialEq, Eq, ValueEnum)]
pub enum ClusterOperation {
    /// Create the initial keys
    Bootstrap,
    /// Create a new storage key
    RotateStorage,
    /// Create a new Raft key
    RotateRaft,
    /// Start encrypting values
    EnableStorageEnvelope,
    /// Start encrypting log entries
    EnableRaftEnvelope,
    /// Wrap every key with the current KEK (release 9)
    RewrapDeks,
    /// Rewrite the data that is encrypted with an old key (release 9)
    Rewrite,
    /// Retire an old storage key (release 9)
    RetireDek,
    /// Rotate the key of a store that is defined by a store file
    RotateKey,
    /// Restart the node, which then registers as a writer of encrypted data
    Start,
    /// Restart the node after the others have compacted their logs, so that it installs a snapshot
    InstallSnapshot,
    /// Add a node
    AddVoter,
    /// Run the task with this name from the store file
    #[value(skip)]
    Task(String),
}

impl fmt::Display for ClusterOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let ClusterOperation::Task(name) = self {
            return f.write_str(name);
        }
        let value = self.to_possible_value();
        f.write_str(value.as_ref().map_or("", |value| value.get_name()))
    }
}

/// How a node crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CrashKind {
    /// SIGKILL: all written data survives
    Kill,
    /// Power loss: unsynced data is lost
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
