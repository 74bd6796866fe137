//! The options of `keyquake look`.

use std::time::Duration;

use clap::Args;

use super::shared::ResultsArgs;

#[derive(Args)]
pub struct LookArgs {
    /// A run recorded with `--exact` (ID, prefix, `latest` or directory), or the ID of a finding in such a run
    #[arg(value_name = "RUN|FINDING")]
    pub run: String,
    /// The time to stop at, as shown in the run's report
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub at: Duration,
    #[command(flatten)]
    pub results: ResultsArgs,
}
