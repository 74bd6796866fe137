//! The options and subcommands of `keyquake admin`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use keyquake_systems::elastickv::encryption::Purpose;

#[derive(Args)]
pub struct AdminArgs {
    #[command(subcommand)]
    pub call: AdminCall,
    /// The gRPC address of a node; give this option once per node (the leader is found automatically)
    #[arg(long = "endpoint", value_name = "HOST:PORT", global = true)]
    pub endpoints: Vec<String>,
    /// The timeout of each request
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = humantime::parse_duration, global = true)]
    pub timeout: Duration,
    /// Print the response as JSON
    #[arg(long, global = true)]
    pub json: bool,
}

#[derive(Subcommand)]
pub enum AdminCall {
    /// Show the role, capability, keys and flags of every endpoint
    Status,
    /// Create the storage and Raft keys, and register every member as a writer
    Bootstrap {
        #[command(flatten)]
        kek: KekArgs,
    },
    /// Enable storage encryption (phase 1): encrypt all values written from now on
    EnableStorageEnvelope(ProposerArgs),
    /// Enable Raft encryption (phase 2): encrypt all new Raft log entries
    EnableRaftEnvelope(ProposerArgs),
    /// Create a new key and make it the active one
    RotateDek {
        /// The key to rotate
        #[arg(long, value_enum)]
        purpose: PurposeArg,
        #[command(flatten)]
        kek: KekArgs,
        #[command(flatten)]
        proposer: ProposerArgs,
    },
    /// Wrap every key with the current KEK (release 9)
    RewrapDeks,
    /// Re-encrypt the data that uses inactive keys, and remove the old copies from every member's disk (release 9)
    Rewrite,
    /// Remove an inactive key that no member needs any more (release 9)
    RetireDek {
        /// The ID of the key
        #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u32).range(1..))]
        dek_id: u32,
    },
    /// Add a node and its nonce epoch to the writer registry, which allows the node to encrypt with the given key
    RegisterWriter {
        /// The ID of the key
        #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u32).range(1..))]
        dek_id: u32,
        #[command(flatten)]
        node: NodeArgs,
        /// The node's local epoch for that key
        #[arg(long, value_name = "N")]
        local_epoch: u16,
    },
    /// Show the leader's key IDs and the node's registered epoch for each key, without changing anything
    Resync(NodeArgs),
    /// Manage key-encryption key (KEK) files
    #[command(subcommand)]
    Kek(KekCall),
}

#[derive(Subcommand)]
pub enum KekCall {
    /// Write 32 random bytes to a new file that only its owner can read
    New {
        /// The file to create; it must not exist
        file: PathBuf,
    },
}

#[derive(Args)]
pub struct KekArgs {
    /// The key-encryption key that all nodes were started with
    #[arg(long = "kek", value_name = "FILE")]
    pub file: PathBuf,
}

#[derive(Args)]
pub struct NodeArgs {
    /// The node's Raft ID
    #[arg(long, value_name = "NAME")]
    pub raft_id: String,
}

#[derive(Args)]
pub struct ProposerArgs {
    /// The leader's local epoch for the active key (default: the epoch in the leader's registry)
    #[arg(long, value_name = "N")]
    pub proposer_epoch: Option<u16>,
}

#[derive(Clone, Copy, ValueEnum)]
pub enum PurposeArg {
    /// Values in the storage engine
    Storage,
    /// Payloads in the Raft log
    Raft,
}

impl From<PurposeArg> for Purpose {
    fn from(purpose: PurposeArg) -> Purpose {
        match purpose {
            PurposeArg::Storage => Purpose::Storage,
            PurposeArg::Raft => Purpose::Raft,
        }
    }
}
