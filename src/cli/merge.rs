//! The options of `keyquake merge`.

use std::path::PathBuf;

use clap::Args;

use super::findings::known_findings;
use super::shared::ResultsArgs;

#[derive(Args)]
pub struct MergeArgs {
    /// Where the shards uploaded their results: a directory or `s3://BUCKET/PREFIX`
    #[arg(value_name = "SHARE")]
    pub place: String,
    /// The job that determines the verdict (default: the latest job of each campaign file)
    #[arg(long, value_name = "NAME")]
    pub job: Option<String>,
    /// The file of accepted findings
    #[arg(long, value_name = "FILE", default_value_os_t = known_findings())]
    pub known: PathBuf,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the summaries as JSON
    #[arg(long)]
    pub json: bool,
}
