//! The options of `keyquake crash-points`.

use std::fmt;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use keyquake_systems::SystemName;
use serde::{Deserialize, Serialize};

use super::store_name::StoreNameParser;
use super::{ProgramArgs, ResultsArgs};

#[derive(Args)]
pub struct CrashPointsArgs {
    /// What the cluster does while the node crashes
    #[arg(value_enum)]
    pub operation: ClusterOperation,
    /// The node that crashes (default: n1, or the new node of `add-voter`)
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
    /// How it crashes
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "kill,power-loss"
    )]
    pub by: Vec<CrashKind>,
    /// The file system that a power loss imitates: some unsynced data stays, as there (default: none stays)
    #[arg(long, value_name = "FILE_SYSTEM", value_parser = ["ext4", "xfs", "btrfs"])]
    pub like: Option<String>,
    /// Use three nodes of this store: a name, or the path of the file that describes it
    #[arg(long, value_parser = StoreNameParser, default_value_t = SystemName::Reference)]
    pub system: SystemName,
    /// Use the cluster of this plan
    #[arg(long, value_name = "FILE", conflicts_with = "system")]
    pub plan: Option<PathBuf>,
    #[command(flatten)]
    pub programs: ProgramArgs,
    /// Trials at the same time (default: by the number of processors)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    pub side_by_side: Option<u32>,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the crashes as JSON
    #[arg(long)]
    pub json: bool,
}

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
