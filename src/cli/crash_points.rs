//! The options of `keyquake crash-points`.

use std::path::PathBuf;

use clap::Args;
use keyquake_campaigns::crash_points::kinds::{ClusterOperation, CrashKind};
use keyquake_systems::SystemName;

use super::store_name::StoreNameParser;
use super::{ProgramArgs, ResultsArgs};

#[derive(Args)]
pub struct CrashPointsArgs {
    /// The operation during which the node crashes
    #[arg(value_enum)]
    pub operation: ClusterOperation,
    /// The node to crash (default: n1, or the joining node for `add-voter`)
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
    /// How to crash the node
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "kill,power-loss"
    )]
    pub by: Vec<CrashKind>,
    /// Simulate a power loss on this file system, so that some unsynced data survives (default: none survives)
    #[arg(long, value_name = "FILE_SYSTEM", value_parser = ["ext4", "xfs", "btrfs"])]
    pub like: Option<String>,
    /// Use three nodes of this store: a built-in name, or the path of a store file
    #[arg(long, value_parser = StoreNameParser, default_value_t = SystemName::Reference)]
    pub system: SystemName,
    /// Use the cluster defined in this plan
    #[arg(long, value_name = "FILE", conflicts_with = "system")]
    pub plan: Option<PathBuf>,
    #[command(flatten)]
    pub programs: ProgramArgs,
    /// The number of concurrent trials (default: based on the number of CPUs)
    #[arg(long = "parallel", alias = "side-by-side", value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=64))]
    pub side_by_side: Option<u32>,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the crash points as JSON
    #[arg(long)]
    pub json: bool,
}
