//! The options of `keyquake store`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Args)]
pub struct StoreArgs {
    #[command(subcommand)]
    pub command: StoreCommand,
}

#[derive(Subcommand)]
pub enum StoreCommand {
    /// Write a commented store file to fill in
    New(StoreNewArgs),
    /// Test a store file: start nodes, run each operation, kill the leader, and scan the disks
    Check(StoreCheckArgs),
    /// Allow plans that embed a store file to run its commands
    Trust {
        /// The digest that the refused command printed
        digest: String,
    },
}

#[derive(Args)]
pub struct StoreNewArgs {
    /// The file to create; it must not exist
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
}

#[derive(Args)]
pub struct StoreCheckArgs {
    /// The store file, or the name of a store that ships with keyquake
    #[arg(value_name = "FILE")]
    pub store: String,
    /// The server binary (default: found on the PATH)
    #[arg(long, value_name = "PATH")]
    pub binary: Option<PathBuf>,
}
