//! The options of the command line. Their names stay, as scripts use them.

pub mod admin;
mod crash_points;
mod defaults;
mod exit_codes;
mod findings;
mod look;
mod merge;
pub mod model_names;
mod ownership;
mod runs;
mod scenario;
mod serve;
mod shape;
mod share;
mod shared;
mod store;
mod store_name;

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use keyquake_plan::Encryption;
use keyquake_results::ExactSeed;

use self::admin::AdminArgs;
pub use self::crash_points::CrashPointsArgs;
pub use self::defaults::defaults;
use self::exit_codes::with_exit_codes;
pub use self::findings::{
    BisectArgs, FindingsAcceptArgs, FindingsArgs, FindingsCommand, FindingsListArgs,
    FindingsPinArgs, FindingsShowArgs, RepeatArgs, ReplayArgs, ShrinkArgs,
};
pub use self::look::LookArgs;
pub use self::merge::MergeArgs;
pub use self::runs::{CompareArgs, DeleteArgs, ListArgs, RunFilterArgs};
use self::scenario::ScenarioArgs;
pub use self::serve::ServeArgs;
use self::shape::ShapeArgs;
pub use self::share::ShareArgs;
pub use self::shared::{ProgramArgs, ResultsArgs, results_root};
pub use self::store::{StoreArgs, StoreCheckArgs, StoreCommand, StoreNewArgs};

/// Fault injection for replicated key-value stores that encrypt their disks.
#[derive(Parser)]
#[command(
    name = "keyquake",
    version = env!("KEYQUAKE_VERSION"),
    after_help = "Exit codes: 0 valid, or done; 1 violated, or refused; 2 wrong options or files; 3 inconclusive; \
                  4 the suite or the machine failed"
)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

impl Command {
    /// Whether the command does the same in each folder.
    fn is_the_same_everywhere(&self) -> bool {
        matches!(
            self,
            Command::Faults(_)
                | Command::Invariants(_)
                | Command::Bugs(_)
                | Command::Admin(_)
                | Command::Completions(_)
                | Command::ManPages(_)
        )
    }
}

impl Cli {
    /// An error if the command needs the defaults of the repository, and they can't be used.
    pub fn check_defaults(&self) -> anyhow::Result<()> {
        match self.command.is_the_same_everywhere() {
            true => Ok(()),
            false => defaults::check(),
        }
    }

    fn from_matches(mut matches: ArgMatches) -> Result<Cli, clap::Error> {
        let run = matches.subcommand_matches("run");
        let source = run.and_then(|run| run.value_source("system"));
        let mut cli = Cli::from_arg_matches_mut(&mut matches)?;
        if let Command::Run(args) = &mut cli.command {
            args.is_system_given = source == Some(ValueSource::CommandLine);
        }
        Ok(cli)
    }

    /// Reads the arguments of the program. Ends the program if they are wrong or ask for help.
    pub fn read() -> Cli {
        let matches = command().try_get_matches();
        let read = matches.and_then(Cli::from_matches);
        read.unwrap_or_else(|error| {
            let orders = |word: OsString| word.to_string_lossy().contains(char::is_control);
            if error.use_stderr() && std::env::args_os().any(orders) {
                // Clap repeats a wrong word as it is.
                eprint!("{}", error.render());
                std::process::exit(error.exit_code());
            }
            error.exit()
        })
    }
}

/// The whole command line.
pub fn command() -> clap::Command {
    let command = with_exit_codes(Cli::command());
    match io::stdout().is_terminal() {
        true => command,
        // Programs read the help too: one line for each option.
        false => command.term_width(0),
    }
}

// In the order of the help: run, look, repeat, many runs, catalogues, machine.
#[derive(Subcommand)]
pub enum Command {
    /// Run a cluster under faults, and judge it
    Run(Box<RunArgs>),
    /// Print the plan of a seed or scenario
    Plan(Box<PlanArgs>),
    /// List the stored runs, newest first
    List(ListArgs),
    /// Delete stored runs
    Delete(DeleteArgs),
    /// Compare two runs: verdicts, operations, speed, errors
    Compare(CompareArgs),
    /// Show the stored runs and their findings as web pages
    Serve(ServeArgs),
    /// Write the report of a run again, and print its path
    Report(ReportArgs),
    /// Judge a stored run again, or the history of another tool by a model
    Check(CheckArgs),
    /// Check the certificates of a run or verdict, by code that the checkers don't use
    Verify(VerifyArgs),
    /// Audit the disks of a run, or of a stopped cluster: encryption, keys, replicas
    Audit(AuditArgs),
    /// List the findings of all stored runs, one line per bug
    Findings(FindingsArgs),
    /// Run the plan of a finding again, and count how often it comes back
    Replay(ReplayArgs),
    /// Make an exact run again up to a moment, and open a shell there, beside all nodes
    Look(LookArgs),
    /// Find the smallest plan that still shows a finding
    Shrink(ShrinkArgs),
    /// Find the first of several builds that shows a finding
    Bisect(BisectArgs),
    /// Run random trials for hours, as a file combines them, and sum up the findings
    Campaign(CampaignArgs),
    /// Join the results that many machines have left in a share, and sum them up
    Merge(MergeArgs),
    /// Decide whether a build may be released, by the plans in a file
    Gate(GateArgs),
    /// Crash a node at each step that an operation takes on its disk
    CrashPoints(CrashPointsArgs),
    /// Run every seeded bug under the plans that must show it
    Matrix(MatrixArgs),
    /// Describe a store in a file, and try that file
    Store(StoreArgs),
    /// List the faults: what each does, needs and proves
    Faults(CatalogueArgs),
    /// List the invariants that a run is judged by
    Invariants(CatalogueArgs),
    /// List the seeded bugs of the reference store
    Bugs(CatalogueArgs),
    /// Clean up after runs that were killed
    Heal(HealArgs),
    /// Manage the encryption keys of a running cluster
    Admin(AdminArgs),
    /// Run one node of the reference store (takes elastickv's flags)
    #[command(disable_help_flag = true)]
    Node,
    /// Print the completions for a shell: `source <(keyquake completions bash)`
    Completions(CompletionsArgs),
    /// Write a manual page for each command: `man keyquake-run`
    ManPages(ManPagesArgs),
    /// The part of keyquake that runs in a node's pause container
    #[command(hide = true, disable_help_flag = true)]
    Agent,
}

#[derive(Args)]
pub struct CompletionsArgs {
    /// The shell
    #[arg(value_name = "SHELL")]
    pub shell: clap_complete::Shell,
}

#[derive(Args)]
pub struct ManPagesArgs {
    /// The folder to write to, such as ~/.local/share/man/man1
    #[arg(value_name = "FOLDER")]
    pub folder: PathBuf,
}

#[derive(Args)]
pub struct RunArgs {
    #[command(flatten)]
    pub built_in: ScenarioArgs,
    #[command(flatten)]
    pub shape: ShapeArgs,
    /// Run this plan instead of drawing one: a file, or the plan of a run (id, prefix, `latest`)
    #[arg(long, value_name = "FILE|RUN", conflicts_with_all = ["seed", "time", "nodes", "workload", "faults", "rate",
        "clients", "protocol", "target", "scenario", "release", "encryption", "bug", "network", "first_port", "cas", "without",
        "snapshot_every", "groups", "leaders_apart"])]
    pub plan: Option<PathBuf>,
    /// Whether `--system` is on the command line. Only then does it override a plan; the repository's default does not.
    #[arg(skip)]
    pub is_system_given: bool,
    /// Run in an emulated machine with this seed, which repeats the run byte for byte; it is not the seed of the plan
    #[arg(long, value_name = "SEED")]
    pub exact: Option<ExactSeed>,
    #[command(flatten)]
    pub programs: ProgramArgs,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the verdict as JSON on standard output
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct PlanArgs {
    #[command(flatten)]
    pub built_in: ScenarioArgs,
    #[command(flatten)]
    pub shape: ShapeArgs,
    #[command(flatten)]
    pub programs: ProgramArgs,
}

#[derive(Args)]
pub struct CheckArgs {
    /// Runs (id, prefix, `latest`, folder), history files, or folders of Jepsen runs; the worst verdict counts
    #[arg(value_name = "RUN|HISTORY", required = true)]
    pub subjects: Vec<String>,
    #[arg(long, value_name = "MODEL", help = format!("Check a history of any tool by this model. For {}", model_names::listed()))]
    pub model: Option<String>,
    #[command(flatten)]
    pub history: HistoryArgs,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the verdict as JSON
    #[arg(long)]
    pub json: bool,
}

/// Options of `check --model`.
#[derive(Args)]
pub struct HistoryArgs {
    /// Format of the history: edn, json, porcupine or keyquake (default: recognised)
    #[arg(long, value_name = "FORMAT", requires = "model")]
    pub format: Option<String>,
    /// The isolation level that transactions must keep, by its usual name [default: strict-serializable]
    #[arg(long, value_name = "LEVEL", requires = "model")]
    pub level: Option<String>,
    /// What registers hold at first: a number, a word, or any value in EDN or JSON [default: nil]
    #[arg(
        long,
        value_name = "VALUE",
        requires = "model",
        allow_negative_numbers = true
    )]
    pub initial: Option<String>,
    /// Treat a number, a text and a keyword as equal if they look alike, such as 7 and "7"
    #[arg(long, requires = "model")]
    pub compare_as_text: bool,
    /// Most steps of a search: on one key, or for an order of transactions
    #[arg(long, value_name = "STEPS", requires = "model")]
    pub budget: Option<u64>,
    /// The total of all accounts of a bank [default: that of the first read]
    #[arg(
        long,
        value_name = "N",
        requires = "model",
        allow_negative_numbers = true
    )]
    pub total_amount: Option<i64>,
    /// Let accounts of a bank be overdrawn
    #[arg(long, requires = "model")]
    pub allow_negative_balances: bool,
    /// Permits of a semaphore, or how often a client may hold a reentrant lock
    #[arg(long, value_name = "N", requires = "model")]
    pub permits: Option<u32>,
    /// Write the certificate of the verdict to this file
    #[arg(long, value_name = "FILE", requires = "model")]
    pub certificate: Option<PathBuf>,
    /// Draw the counterexample to this file, as SVG
    #[arg(long, value_name = "FILE", requires = "model")]
    pub picture: Option<PathBuf>,
    /// Write the history to this file, as JSON if its name ends in .json, else as EDN; or each register to a file
    /// in this folder
    #[arg(long, value_name = "FILE", requires = "model")]
    pub export: Option<PathBuf>,
}

#[derive(Args)]
pub struct VerifyArgs {
    /// A run (id, prefix, `latest`, folder), or a certificate of `keyquake check`
    #[arg(value_name = "RUN|CERTIFICATE")]
    pub subject: PathBuf,
    /// The history that the certificate is about (for a certificate only)
    #[arg(value_name = "HISTORY")]
    pub history: Option<PathBuf>,
    /// Format of the history: edn, json, porcupine or keyquake (default: recognised)
    #[arg(long, value_name = "FORMAT", requires = "history")]
    pub format: Option<String>,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the result as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct AuditArgs {
    /// A run (id, prefix, `latest`, folder), or a folder of data directories
    #[arg(value_name = "RUN|FOLDER")]
    pub subject: String,
    /// The KEK; only with a folder of data directories
    #[arg(long, value_name = "FILE")]
    pub kek: Option<PathBuf>,
    /// A node's sidecar; only with a folder of data directories (may be repeated)
    #[arg(long = "sidecar", value_name = "NODE=FILE")]
    pub sidecars: Vec<String>,
    /// History of the clients; only with a folder of data directories
    #[arg(long, value_name = "HISTORY", requires = "seed")]
    pub history: Option<PathBuf>,
    /// The seed of the values in that history
    #[arg(long, value_name = "N", requires = "history")]
    pub seed: Option<u64>,
    /// How far the cluster was encrypted when that history began
    #[arg(long, value_enum, default_value_t, requires = "history")]
    pub encryption: Encryption,
    /// Add all nonces to this file, and judge ENC-NONCE over all audits in it
    #[arg(long, value_name = "FILE")]
    pub nonces: Option<PathBuf>,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the audit as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct ReportArgs {
    /// A run: id, prefix, `latest`, or folder
    #[arg(value_name = "RUN")]
    pub subject: String,
    /// Print the reason of each verdict on a terminal too; pipes and files always get them
    #[arg(long)]
    pub details: bool,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the data of the report as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct HealArgs {
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print what was undone as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct MatrixArgs {
    /// Only this bug (may be repeated; default: all bugs with a plan in the table)
    #[arg(long = "bug", value_name = "NAME")]
    pub bugs: Vec<String>,
    /// Only this plan (may be repeated); with --bug, in place of the plans in the table
    #[arg(long = "plan", value_name = "FILE")]
    pub plans: Vec<PathBuf>,
    /// Runs of each bug under each of its plans, each with another seed
    #[arg(long, value_name = "M", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub runs: u32,
    /// Runs at the same time
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub side_by_side: u32,
    /// Also run each plan without a bug: it must be valid
    #[arg(long)]
    pub clean: bool,
    /// Write the result to this file, as Markdown
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// The table of bugs and the plans that must show them
    #[arg(long, value_name = "FILE", default_value = "docs/matrix.toml")]
    pub table: PathBuf,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the matrix as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct CampaignArgs {
    /// The campaign file; `--example` prints one
    #[arg(value_name = "FILE", required_unless_present = "example")]
    pub file: Option<PathBuf>,
    /// How long the campaign runs; no trial begins that would take longer
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = humantime::parse_duration)]
    pub time: std::time::Duration,
    /// Trials at the same time (default: as many as keep the processors busy)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    pub side_by_side: Option<u32>,
    /// The seed of the random trials (default: drawn)
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Print a commented campaign file, and exit
    #[arg(long, conflicts_with_all = [
        "file", "time", "side_by_side", "seed", "until_found", "dry_run", "coverage", "json",
    ])]
    pub example: bool,
    /// With `--example`: the store that the file is for, a name or the path of the file that describes it
    #[arg(long, value_name = "SYSTEM", requires = "example")]
    pub system: Option<String>,
    /// End with the first new finding
    #[arg(long)]
    pub until_found: bool,
    #[command(flatten)]
    pub share: ShareArgs,
    /// Print what would run, how long and on how much disk space, and what this machine lacks for it
    #[arg(long, conflicts_with = "coverage")]
    pub dry_run: bool,
    /// Print the combinations tried so far, and exit
    #[arg(long)]
    pub coverage: bool,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the summary as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct GateArgs {
    /// The gate file; `--example` prints one
    #[arg(value_name = "FILE", required_unless_present = "example")]
    pub file: Option<PathBuf>,
    /// The binary of the previous release, for all releases or one (`RELEASE=PATH`); only regressions then block
    #[arg(long, value_name = "PATH")]
    pub previous_binary: Vec<String>,
    /// The image of the previous release, for all releases or one (`RELEASE=IMAGE`)
    #[arg(long, value_name = "IMAGE")]
    pub previous_image: Vec<String>,
    /// If the build passes, save its speed for comparison with the next one
    #[arg(long)]
    pub save_baseline: bool,
    /// The seed of the random trials; the same seed draws the same trials
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// Trials at the same time
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub side_by_side: u32,
    #[command(flatten)]
    pub share: ShareArgs,
    /// Print what would run, how long and on how much disk space, and what this machine lacks for it
    #[arg(long)]
    pub dry_run: bool,
    /// Print a commented gate file, and exit
    #[arg(long, conflicts_with_all = [
        "file", "previous_binary", "previous_image", "save_baseline", "seed", "side_by_side", "dry_run", "json",
    ])]
    pub example: bool,
    /// With `--example`: the store that the file is for, a name or the path of the file that describes it
    #[arg(long, value_name = "SYSTEM", requires = "example")]
    pub system: Option<String>,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the report as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct CatalogueArgs {
    /// Print the list as JSON
    #[arg(long)]
    pub json: bool,
}
