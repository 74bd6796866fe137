//! The options of commands that can be sharded across several hosts.

use clap::Args;
use keyquake_trials::Shard;

#[derive(Args)]
pub struct ShareArgs {
    /// Run one shard of the trials while other hosts run the rest; `3/20` is the third of 20 (default: detected from
    /// Slurm, GitLab, Kubernetes or Nomad if a --share location is set)
    #[arg(long, value_name = "K/N")]
    pub shard: Option<Shard>,
    /// The directory or `s3://BUCKET/PREFIX` to upload results to, for `keyquake merge` (default: `share` in the
    /// campaign or gate file)
    #[arg(long, value_name = "SHARE")]
    pub share: Option<String>,
    /// The job name, which is the same for all shards that belong together (default: the name of the file or finding,
    /// plus the scheduler's job ID or the date)
    #[arg(long, value_name = "NAME")]
    pub job: Option<String>,
}
