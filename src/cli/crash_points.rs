//! The options of `keyquake crash-points`.

use std::path::PathBuf;

use clap::Args;
use keyquake_campaigns::crash_points::kinds::{ClusterOperation, CrashKind};
use keyquake_systems::SystemName;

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
