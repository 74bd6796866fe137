//! The options of the commands that work on findings.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::defaults::defaults;
use super::share::ShareArgs;
use super::shared::{ProgramArgs, ResultsArgs};

/// The options of `replay` that a proof does not have.
const NOT_IN_PROOFS: [&str; 5] = ["exact", "until_found", "share", "shard", "job"];

/// Returns the default path of the file of accepted findings.
pub fn known_findings() -> PathBuf {
    let named = defaults().known.clone();
    named.unwrap_or_else(|| "known-findings.toml".into())
}

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct FindingsArgs {
    #[command(subcommand)]
    pub command: Option<FindingsCommand>,
    #[command(flatten)]
    pub list: FindingsListArgs,
}

#[derive(Args)]
pub struct FindingsListArgs {
    /// The file of accepted findings
    #[arg(long, value_name = "FILE", default_value_os_t = known_findings())]
    pub known: PathBuf,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the findings as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Subcommand)]
pub enum FindingsCommand {
    /// Show the details of a finding, its frequency and its shortest plan
    Show(FindingsShowArgs),
    /// Accept a known finding, so that campaigns ignore it until the acceptance expires
    Accept(FindingsAcceptArgs),
    /// Save the shortest plan of a finding as a regression test for `keyquake replay`
    Pin(FindingsPinArgs),
    /// List a finding in the group of another; this changes no verdict
    Duplicate(FindingsDuplicateArgs),
}

#[derive(Args)]
pub struct FindingsDuplicateArgs {
    /// The ID of the duplicate, such as `F-3k9q`
    #[arg(value_name = "FINDING")]
    pub id: String,
    /// The ID of the finding whose group it joins
    #[arg(long, value_name = "FINDING")]
    pub of: String,
    /// The file of accepted findings
    #[arg(long, value_name = "FILE", default_value_os_t = known_findings())]
    pub known: PathBuf,
    #[command(flatten)]
    pub results: ResultsArgs,
}

#[derive(Args)]
pub struct FindingsShowArgs {
    /// The ID of the finding, such as `F-3k9q`
    #[arg(value_name = "FINDING")]
    pub id: String,
    /// Print a bug report in Markdown for the store's maintainers
    #[arg(long)]
    pub markdown: bool,
    /// The file of accepted findings
    #[arg(long, value_name = "FILE", default_value_os_t = known_findings())]
    pub known: PathBuf,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the finding as JSON
    #[arg(long, conflicts_with = "markdown")]
    pub json: bool,
}

#[derive(Args)]
pub struct FindingsPinArgs {
    /// The ID of the finding, such as `F-3k9q`
    #[arg(value_name = "FINDING")]
    pub id: String,
    /// The plan file to write
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// The releases or commits on which the finding must reproduce (default: the run's build)
    #[arg(long, value_name = "RELEASES", value_delimiter = ',')]
    pub on: Vec<String>,
    /// The first release without the bug; every run on it or a later release must be valid. After a commit, so must
    /// every build that --on does not list
    #[arg(long, value_name = "RELEASE")]
    pub valid_from: Option<String>,
    #[command(flatten)]
    pub results: ResultsArgs,
}

#[derive(Args)]
pub struct FindingsAcceptArgs {
    /// The ID of the finding, such as `F-3k9q`
    #[arg(value_name = "FINDING", required_unless_present = "all")]
    pub id: Option<String>,
    /// Accept every finding in the results
    #[arg(long, conflicts_with = "id")]
    pub all: bool,
    /// Also accept the findings that `keyquake findings` lists in the same group
    #[arg(long, conflicts_with = "all")]
    pub group: bool,
    /// The reason for accepting the finding, such as a link to an issue
    #[arg(long = "reason", value_name = "TEXT")]
    pub because: String,
    /// The last day on which the finding is accepted, such as `2027-03-01`
    #[arg(long, value_name = "DATE", value_parser = date)]
    pub until: Option<jiff::civil::Date>,
    /// The file of accepted findings
    #[arg(long, value_name = "FILE", default_value_os_t = known_findings())]
    pub known: PathBuf,
    #[command(flatten)]
    pub results: ResultsArgs,
}

/// The options of the commands that reproduce a finding.
#[derive(Args)]
pub struct RepeatArgs {
    /// A run (ID, prefix, `latest` or directory), a finding (`F-3k9q`), or a plan saved for a finding
    #[arg(value_name = "RUN|FINDING|PLAN")]
    pub subject: String,
    /// The finding to reproduce, if the run has several (default: the first)
    #[arg(long, value_name = "FINDING")]
    pub finding: Option<String>,
    /// The number of concurrent trials (default: enough to keep the CPUs busy, or one if host load could cause the finding)
    #[arg(long = "parallel", value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=64))]
    pub side_by_side: Option<u32>,
    /// Run the trials in emulated VMs, where a seed reproduces a run byte for byte
    #[arg(long)]
    pub exact: bool,
    #[command(flatten)]
    pub programs: ProgramArgs,
    #[command(flatten)]
    pub results: ResultsArgs,
}

#[derive(Args)]
pub struct ReplayArgs {
    #[command(flatten)]
    pub repeat: RepeatArgs,
    /// The number of trials, in total across all shards (default: 20; if the plan file records how often the finding
    /// occurs, enough trials for a 95% chance of reproducing it, up to 100)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub times: Option<u32>,
    /// Prove that the build fixes the finding, by comparing it with this binary that has the bug (`PATH` or `6a=PATH`);
    /// --times then raises the number of trials that must lack the finding
    #[arg(long, value_name = "PATH", conflicts_with_all = NOT_IN_PROOFS)]
    pub previous_binary: Vec<String>,
    /// Like --previous-binary, but for a Docker image
    #[arg(long, value_name = "IMAGE", conflicts_with_all = NOT_IN_PROOFS)]
    pub previous_image: Vec<String>,
    /// Stop at the first trial that reproduces the finding, and keep its run (default limit: 100 trials)
    #[arg(long)]
    pub until_found: bool,
    /// Run this release on all nodes (default: the releases in the plan)
    #[arg(long, value_name = "RELEASE")]
    pub release: Option<String>,
    /// Replay the run up to this time, continue each trial from there with a different seed, and count the trials that
    /// still reproduce the finding; requires --exact
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, requires = "exact")]
    pub from: Option<std::time::Duration>,
    #[command(flatten)]
    pub share: ShareArgs,
    /// Print the reproduction rate or the proof as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct ShrinkArgs {
    #[command(flatten)]
    pub repeat: RepeatArgs,
    /// The time limit, which includes measuring how often the smallest plan reproduces the finding
    #[arg(long, value_name = "TIME", default_value = "20m", value_parser = humantime::parse_duration)]
    pub time: std::time::Duration,
    /// The maximum number of trials in the search; ten more trials then measure how often the smallest plan reproduces
    /// the finding
    #[arg(long, value_name = "N", default_value_t = 400, value_parser = clap::value_parser!(u32).range(1..))]
    pub trials: u32,
    /// The file to write (default: named after the finding, `F-3k9q.toml`)
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
}

#[derive(Args)]
pub struct BisectArgs {
    #[command(flatten)]
    pub repeat: RepeatArgs,
    /// Find the build that fixed the finding, not the one that introduced it; the oldest build must reproduce the
    /// finding
    #[arg(long)]
    pub fixed: bool,
    /// The releases of the reference store to search, oldest first
    #[arg(long, value_name = "RELEASES", value_delimiter = ',')]
    pub release: Vec<String>,
    /// A command that builds revision `{rev}` and writes the binary to `{out}`
    #[arg(long, value_name = "COMMAND", requires_all = ["good", "bad"], conflicts_with_all = ["release", "binary", "image"])]
    pub build: Option<String>,
    /// A revision without the finding; requires --build
    #[arg(long, value_name = "REV", requires = "build")]
    pub good: Option<String>,
    /// A later revision with the finding (an earlier one with --fixed); requires --build
    #[arg(long, value_name = "REV", requires = "build")]
    pub bad: Option<String>,
    /// The maximum number of trials
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..))]
    pub trials: u32,
    /// Print the result as JSON
    #[arg(long)]
    pub json: bool,
}

fn date(text: &str) -> Result<jiff::civil::Date, &'static str> {
    text.parse()
        .map_err(|_| "expected a valid date as YEAR-MONTH-DAY, such as 2027-03-01")
}
