//! The options of the commands that take findings.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::defaults::defaults;
use super::share::ShareArgs;
use super::shared::{ProgramArgs, ResultsArgs};

/// The default file of known findings.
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
    /// File of accepted findings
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
    /// Show a finding: how often it came, since when, and the shortest plan
    Show(FindingsShowArgs),
    /// Accept a finding: campaigns ignore it until its date
    Accept(FindingsAcceptArgs),
    /// Save the shortest plan of a finding as a regression test for `keyquake replay`
    Pin(FindingsPinArgs),
}

#[derive(Args)]
pub struct FindingsShowArgs {
    /// The finding: `F-3k9q`
    #[arg(value_name = "FINDING")]
    pub id: String,
    /// Print a bug report for the store's maintainers
    #[arg(long)]
    pub markdown: bool,
    /// File of accepted findings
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
    /// The finding: `F-3k9q`
    #[arg(value_name = "FINDING")]
    pub id: String,
    /// The plan to write
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// The releases that must show the finding (default: those of the run)
    #[arg(long, value_name = "RELEASES", value_delimiter = ',')]
    pub on: Vec<String>,
    /// The first release on which every run must be valid
    #[arg(long, value_name = "RELEASE")]
    pub valid_from: Option<String>,
    #[command(flatten)]
    pub results: ResultsArgs,
}

#[derive(Args)]
pub struct FindingsAcceptArgs {
    /// The finding: `F-3k9q`
    #[arg(value_name = "FINDING", required_unless_present = "all")]
    pub id: Option<String>,
    /// Accept every finding in the results
    #[arg(long, conflicts_with = "id")]
    pub all: bool,
    /// Why it is accepted: an issue, for example
    #[arg(long, value_name = "TEXT")]
    pub because: String,
    /// The last day on which it is accepted (`2027-03-01`)
    #[arg(long, value_name = "DATE", value_parser = date)]
    pub until: Option<jiff::civil::Date>,
    /// File of accepted findings
    #[arg(long, value_name = "FILE", default_value_os_t = known_findings())]
    pub known: PathBuf,
    #[command(flatten)]
    pub results: ResultsArgs,
}

/// Options of the commands that repeat a finding.
#[derive(Args)]
pub struct RepeatArgs {
    /// A run (id, prefix, `latest`, folder), a finding (`F-3k9q`), or a plan saved for one
    #[arg(value_name = "RUN|FINDING|PLAN")]
    pub subject: String,
    /// The finding to repeat, if the run has several (default: the first)
    #[arg(long, value_name = "FINDING")]
    pub finding: Option<String>,
    /// Trials at the same time (default: three for each processor)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    pub side_by_side: Option<u32>,
    /// Make the trials in emulated machines, where a seed repeats a run byte for byte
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
    /// Number of trials, of all shards together (default: 20, or enough for the frequency that a saved plan states)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub times: Option<u32>,
    /// End with the first trial that shows the finding, and keep its run (default: after 100 trials at the latest)
    #[arg(long)]
    pub until_found: bool,
    /// Run this release on all nodes (default: the releases in the plan)
    #[arg(long, value_name = "RELEASE")]
    pub release: Option<String>,
    /// Go on from this moment of an exact run with many seeds, and count those that show the finding; with --exact
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, requires = "exact")]
    pub from: Option<std::time::Duration>,
    #[command(flatten)]
    pub share: ShareArgs,
    /// Print the rate as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct ShrinkArgs {
    #[command(flatten)]
    pub repeat: RepeatArgs,
    /// How long to search for a smaller plan
    #[arg(long, value_name = "TIME", default_value = "20m", value_parser = humantime::parse_duration)]
    pub time: std::time::Duration,
    /// Most trials of the search; ten more measure the result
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
    /// Find the first build without the finding instead, of builds of which the oldest shows it
    #[arg(long)]
    pub mended: bool,
    /// Releases of the built-in store, oldest first
    #[arg(long, value_name = "RELEASES", value_delimiter = ',')]
    pub release: Vec<String>,
    /// Command that builds revision `{rev}` and writes the program to `{out}`
    #[arg(long, value_name = "COMMAND", requires_all = ["good", "bad"], conflicts_with_all = ["release", "binary", "image"])]
    pub build: Option<String>,
    /// A revision without the finding; with --build
    #[arg(long, value_name = "REV", requires = "build")]
    pub good: Option<String>,
    /// A later revision with the finding (with --mended, an earlier one); with --build
    #[arg(long, value_name = "REV", requires = "build")]
    pub bad: Option<String>,
    /// Most trials
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..))]
    pub trials: u32,
    /// Print the answer as JSON
    #[arg(long)]
    pub json: bool,
}

fn date(text: &str) -> Result<jiff::civil::Date, &'static str> {
    text.parse()
        .map_err(|_| "write an existing day as YEAR-MONTH-DAY, such as 2027-03-01")
}
