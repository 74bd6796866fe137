//! The options of `keyquake crash-points`.

use std::ffi::OsStr;
use std::path::PathBuf;

use clap::builder::{NonEmptyStringValueParser, PossibleValue, TypedValueParser};
use clap::{Arg, Args, Command, Error, ValueEnum};
use keyquake_campaigns::crash_points::kinds::{ClusterOperation, CrashKind};
use keyquake_plan::RuntimeName;
use keyquake_systems::SystemName;

use super::store_name::StoreNameParser;
use super::{ProgramArgs, ResultsArgs};

#[derive(Args)]
pub struct CrashPointsArgs {
    /// The operation during which the node crashes: a built-in operation, or a task defined in the store file
    #[arg(value_parser = OperationParser)]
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
    /// The store to test, as a three-node cluster: a built-in name, or the path of a store file
    #[arg(long, value_parser = StoreNameParser, default_value_t = SystemName::Reference)]
    pub system: SystemName,
    /// Use the cluster defined in this plan
    #[arg(long, value_name = "FILE", conflicts_with = "system")]
    pub plan: Option<PathBuf>,
    #[command(flatten)]
    pub programs: ProgramArgs,
    /// Run the nodes as processes (the default, unless there is an --image) or containers; this overrides the plan
    #[arg(long, value_enum)]
    pub runtime: Option<RuntimeName>,
    /// The number of concurrent trials (default: based on the number of CPUs)
    #[arg(long = "parallel", value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=64))]
    pub side_by_side: Option<u32>,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the crash points as JSON
    #[arg(long)]
    pub json: bool,
}

/// Parses a built-in operation. Any other name is a task, which can only be checked once the store is known.
#[derive(Clone)]
struct OperationParser;

impl TypedValueParser for OperationParser {
    type Value = ClusterOperation;

    fn parse_ref(
        &self,
        command: &Command,
        argument: Option<&Arg>,
        value: &OsStr,
    ) -> Result<ClusterOperation, Error> {
        let name = NonEmptyStringValueParser::new().parse_ref(command, argument, value)?;
        let built_in = ClusterOperation::from_str(&name, false);
        Ok(built_in.unwrap_or(ClusterOperation::Task(name)))
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        let built_in = ClusterOperation::value_variants().iter();
        Some(Box::new(built_in.filter_map(ValueEnum::to_possible_value)))
    }
}
