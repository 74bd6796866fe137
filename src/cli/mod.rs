//! The command-line options.

pub mod admin;
mod crash_points;
mod defaults;
mod exit_codes;
mod findings;
mod groups;
mod look;
mod merge;
pub mod model_names;
mod ownership;
mod paths;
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
use keyquake_cluster::KmsKind;
use keyquake_plan::Encryption;
use keyquake_plan::RuntimeName;
use keyquake_results::ExactSeed;

use self::admin::AdminArgs;
pub use self::crash_points::CrashPointsArgs;
pub use self::defaults::defaults;
use self::exit_codes::with_exit_codes;
pub use self::findings::{
    BisectArgs, FindingsAcceptArgs, FindingsArgs, FindingsCommand, FindingsDuplicateArgs,
    FindingsListArgs, FindingsPinArgs, FindingsShowArgs, RepeatArgs, ReplayArgs, ShrinkArgs,
};
use self::groups::with_grouped_help;
pub use self::look::LookArgs;
pub use self::merge::MergeArgs;
use self::paths::with_expanded_paths;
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
    after_help = "Exit codes: 0 valid or success; 1 violated or rejected; 2 invalid options or files; 3 inconclusive; \
         4 keyquake or the host failed"
)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

impl Command {
    /// Returns whether the command ignores the defaults in `.config/keyquake.toml`.
    fn ignores_defaults(&self) -> bool {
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
    /// Fails if the command uses the repository's defaults and they are invalid.
    pub fn check_defaults(&self) -> anyhow::Result<()> {
        if self.command.ignores_defaults() {
            Ok(())
        } else {
            defaults::check()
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

    /// Parses the command line. Exits if the arguments are invalid or request help.
    pub fn read() -> Cli {
        if let Some(args) = check_args() {
            return Cli {
                command: Command::Check(args),
            };
        }
        let matches = command().try_get_matches();
        let read = matches.and_then(Cli::from_matches);
        read.unwrap_or_else(|error| {
            let orders = |arg: OsString| arg.to_string_lossy().contains(char::is_control);
            if error.use_stderr() && std::env::args_os().any(orders) {
                // Clap echoes an invalid argument verbatim, so print the error through the macro that escapes control
                // characters.
                eprint!("{}", error.render());
                std::process::exit(error.exit_code());
            }
            error.exit()
        })
    }
}

/// Parses a valid `check` command on its own, because defining all other commands takes longer than checking a short
/// history. Help and errors are left to the complete definition.
fn check_args() -> Option<CheckArgs> {
    let mut args = std::env::args_os().skip(1).peekable();
    args.peek().filter(|name| *name == "check")?;
    let command = with_expanded_paths(CheckArgs::augment_args(clap::Command::new("check")));
    CheckArgs::from_arg_matches_mut(&mut command.try_get_matches_from(args).ok()?).ok()
}

/// Returns the complete clap definition of the command line.
pub fn command() -> clap::Command {
    let command = with_grouped_help(with_exit_codes(with_expanded_paths(Cli::command())));
    if io::stdout().is_terminal() {
        command
    } else {
        // Scripts parse the help too, so keep each option on one line.
        command.term_width(0)
    }
}

// `groups.rs` defines the order and the headings in the help. Keep each description within 64 characters.
#[derive(Subcommand)]
pub enum Command {
    /// Run a cluster under faults and check the result
    Run(Box<RunArgs>),
    /// Print the plan for a seed or scenario without running it
    Plan(Box<PlanArgs>),
    /// List the stored runs, newest first
    List(ListArgs),
    /// Delete stored runs
    Delete(DeleteArgs),
    /// Compare the verdicts, performance and errors of two runs
    Compare(CompareArgs),
    /// Browse the stored runs and their findings as web pages
    Serve(ServeArgs),
    /// Regenerate the report of a run and print its verdict
    Report(ReportArgs),
    /// Recheck a stored run, or check a history against a model
    Check(CheckArgs),
    /// Verify certificates with code independent of the checkers
    Verify(VerifyArgs),
    /// Audit encryption, keys and replicas on a cluster's disks
    Audit(AuditArgs),
    /// List the findings of all stored runs
    Findings(FindingsArgs),
    /// Measure how often a finding reproduces, or prove its fix
    Replay(ReplayArgs),
    /// Replay an exact run to a given time and open a debug shell
    Look(LookArgs),
    /// Find the smallest plan that still reproduces a finding
    Shrink(ShrinkArgs),
    /// Find the build that introduced or fixed a finding
    Bisect(BisectArgs),
    /// Run random trials for hours and summarize the findings
    Campaign(CampaignArgs),
    /// Combine and summarize the results of a sharded job
    Merge(MergeArgs),
    /// Compare a build with the last release and decide if it may ship
    Gate(GateArgs),
    /// Crash a node at each disk operation of an operator step
    CrashPoints(CrashPointsArgs),
    /// Check that every seeded bug is detected by its plans
    Matrix(MatrixArgs),
    /// Create or test the file that describes a custom store
    Store(StoreArgs),
    /// List the faults with their effects, requirements and evidence
    Faults(CatalogueArgs),
    /// List the invariants that runs are checked against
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
    /// Print the completion script for a shell
    Completions(CompletionsArgs),
    /// Write a man page for each command
    ManPages(ManPagesArgs),
    /// Run the agent inside a node's pause container
    #[command(hide = true, disable_help_flag = true)]
    Agent,
}

#[derive(Args)]
pub struct CompletionsArgs {
    /// The shell; load the script with, for example, `source <(keyquake completions bash)`
    #[arg(value_name = "SHELL")]
    pub shell: clap_complete::Shell,
}

#[derive(Args)]
pub struct ManPagesArgs {
    /// The output directory, such as ~/.local/share/man/man1
    #[arg(value_name = "DIR")]
    pub folder: PathBuf,
}

#[derive(Args)]
pub struct RunArgs {
    #[command(flatten)]
    pub built_in: ScenarioArgs,
    #[command(flatten)]
    pub shape: ShapeArgs,
    /// Run this plan instead of generating one: a file, or the plan of a stored run (ID, prefix or `latest`)
    #[arg(long, value_name = "FILE|RUN", conflicts_with_all = ["seed", "time", "nodes", "workload", "faults", "rate",
        "clients", "protocol", "target", "scenario", "release", "encryption", "bug", "network", "first_port", "cas", "without",
        "snapshot_every", "groups", "leaders_apart", "kms"])]
    pub plan: Option<PathBuf>,
    /// Whether `--system` is on the command line. An explicit `--system` overrides the store in a plan, but the default
    /// from `.config/keyquake.toml` does not.
    #[arg(skip)]
    pub is_system_given: bool,
    /// Run in an emulated VM with this seed, which makes the run reproducible byte for byte; this seed is independent
    /// of the plan's seed
    #[arg(long, value_name = "SEED")]
    pub exact: Option<ExactSeed>,
    #[command(flatten)]
    pub programs: ProgramArgs,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the verdict as JSON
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
    /// Runs (ID, prefix, `latest` or directory), history files, or Jepsen run directories; the worst verdict sets the
    /// exit code
    #[arg(value_name = "RUN|HISTORY", required = true)]
    pub subjects: Vec<String>,
    #[arg(short, long, value_name = "MODEL", help = format!("Check a history from any tool against this model. Models for {}", model_names::listed()))]
    pub model: Option<String>,
    /// Replace the stored verdict and report of each run, so that `findings` and campaigns use the new verdict
    #[arg(long, conflicts_with = "model")]
    pub save: bool,
    #[command(flatten)]
    pub history: HistoryArgs,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the verdict as JSON
    #[arg(long)]
    pub json: bool,
}

/// The options of `check --model`.
#[derive(Args)]
pub struct HistoryArgs {
    /// The format of the history: edn, json, porcupine or keyquake (default: detected)
    #[arg(long, value_name = "FORMAT", requires = "model")]
    pub format: Option<String>,
    /// The isolation level to check transactions against [default: strict-serializable]
    #[arg(
        long,
        alias = "consistency-models",
        value_name = "LEVEL",
        requires = "model"
    )]
    pub level: Option<String>,
    /// The initial value of registers: a number, a string, or any EDN or JSON value [default: nil]
    #[arg(
        long,
        value_name = "VALUE",
        requires = "model",
        allow_negative_numbers = true
    )]
    pub initial: Option<String>,
    /// Treat numbers, strings and keywords as equal if they have the same text, such as 7 and "7"
    #[arg(long, requires = "model")]
    pub compare_as_text: bool,
    /// The maximum number of steps in the search for a valid order of each key's operations, or of the transactions
    #[arg(long, value_name = "STEPS", requires = "model")]
    pub budget: Option<u64>,
    /// The total balance of all bank accounts [default: the total in the first read]
    #[arg(
        long,
        value_name = "N",
        requires = "model",
        allow_negative_numbers = true
    )]
    pub total_amount: Option<i64>,
    /// Allow bank accounts to be overdrawn
    #[arg(long, requires = "model")]
    pub allow_negative_balances: bool,
    /// The number of permits of a semaphore, or how many times a client may hold a reentrant lock
    #[arg(long, value_name = "N", requires = "model")]
    pub permits: Option<u32>,
    /// Write the certificate of the verdict to this file
    #[arg(long, value_name = "FILE", requires = "model")]
    pub certificate: Option<PathBuf>,
    /// Write an SVG diagram of the counterexample to this file
    #[arg(long = "diagram", value_name = "FILE", requires = "model")]
    pub picture: Option<PathBuf>,
    /// Export the history to this file, as JSON if its name ends in .json and as EDN otherwise; given a directory,
    /// write one file per register
    #[arg(long, value_name = "FILE", requires = "model")]
    pub export: Option<PathBuf>,
}

#[derive(Args)]
pub struct VerifyArgs {
    /// A run (ID, prefix, `latest` or directory), or a certificate from `keyquake check`
    #[arg(value_name = "RUN|CERTIFICATE")]
    pub subject: PathBuf,
    /// The history that the certificate refers to (only with a certificate)
    #[arg(value_name = "HISTORY")]
    pub history: Option<PathBuf>,
    /// The format of the history: edn, json, porcupine or keyquake (default: detected)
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
    /// A run (ID, prefix, `latest` or directory), or a directory with the data directories of a stopped cluster
    #[arg(value_name = "RUN|DIR")]
    pub subject: String,
    /// The file with the key-encryption key (only when auditing data directories)
    #[arg(long, value_name = "FILE")]
    pub kek: Option<PathBuf>,
    /// The sidecar (key file) of a node (only when auditing data directories; may be repeated)
    #[arg(long = "sidecar", value_name = "NODE=FILE")]
    pub sidecars: Vec<String>,
    /// The client history (only when auditing data directories)
    #[arg(long, value_name = "HISTORY", requires = "seed")]
    pub history: Option<PathBuf>,
    /// The seed that generated the values in the --history file
    #[arg(long, value_name = "N", requires = "history")]
    pub seed: Option<u64>,
    /// The encryption stage of the cluster at the start of the --history file
    #[arg(long, value_enum, default_value_t, requires = "history")]
    pub encryption: Encryption,
    /// Add the audited nonces to this file, and check ENC-NONCE (nonce uniqueness) against the nonces of earlier audits
    /// in the file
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
    /// A run: ID, prefix, `latest` or directory
    #[arg(value_name = "RUN")]
    pub subject: String,
    /// Print the reason for each verdict (the default if the output is not a terminal)
    #[arg(long)]
    pub details: bool,
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the report's data as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct HealArgs {
    #[command(flatten)]
    pub results: ResultsArgs,
    /// Print the cleanup actions as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct MatrixArgs {
    /// Test only this bug (may be repeated; default: all bugs that have a plan in --table)
    #[arg(long = "bug", value_name = "NAME")]
    pub bugs: Vec<String>,
    /// Run only this plan (may be repeated); with --bug, it replaces the plans in --table
    #[arg(long = "plan", value_name = "FILE")]
    pub plans: Vec<PathBuf>,
    /// The number of runs for each bug and plan, each with a different seed
    #[arg(long, value_name = "M", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub runs: u32,
    /// The number of concurrent runs
    #[arg(long = "parallel", value_name = "N", default_value_t = 3,
        value_parser = clap::value_parser!(u32).range(1..=64))]
    pub side_by_side: u32,
    /// Also run each plan without a bug, and require it to be valid
    #[arg(long)]
    pub clean: bool,
    /// Write the result to this file as Markdown
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// The file that lists each bug and the plans that must detect it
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
    /// The campaign file; without one, the campaign that `--example` prints runs
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// How long the campaign runs; a trial is not started if it would exceed this limit
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = humantime::parse_duration)]
    pub time: std::time::Duration,
    /// The number of concurrent trials (default: enough to keep the CPUs busy)
    #[arg(long = "parallel", value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=64))]
    pub side_by_side: Option<u32>,
    /// The seed of the random trials (default: random)
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Print a commented campaign file and exit
    #[arg(long, conflicts_with_all = [
        "file", "time", "side_by_side", "seed", "until_found", "dry_run", "coverage", "json",
    ])]
    pub example: bool,
    /// The store, if there is no campaign file: a built-in name, or the path of a store file
    #[arg(long, value_name = "SYSTEM", conflicts_with = "file")]
    pub system: Option<String>,
    #[command(flatten)]
    pub programs: ProgramArgs,
    /// Run the nodes as processes (the default, unless there is an --image) or containers; this overrides the file
    #[arg(long, value_enum)]
    pub runtime: Option<RuntimeName>,
    /// Make the trials of the example campaign use this KMS, and include KMS faults
    #[arg(long, value_name = "vault|aws", conflicts_with = "file")]
    pub kms: Option<KmsKind>,
    /// The name of the build in the results (default: the commit or version of a Go binary, or in an image's labels)
    #[arg(long, value_name = "NAME")]
    pub build_name: Option<String>,
    /// Stop at the first new finding
    #[arg(long)]
    pub until_found: bool,
    #[command(flatten)]
    pub share: ShareArgs,
    /// Print the planned trials and their time and disk usage, and fail if the command would be refused
    #[arg(long, conflicts_with = "coverage")]
    pub dry_run: bool,
    /// Print which situations and combinations of options have been tested so far, and exit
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
    /// The gate file, such as the one from `--example`; without one, the built-in suite runs
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// The store, if there is no gate file: a built-in name, or the path of a store file
    #[arg(long, value_name = "SYSTEM", conflicts_with = "file")]
    pub system: Option<String>,
    #[command(flatten)]
    pub candidate: ProgramArgs,
    /// The previous build's binary, so that only regressions fail the gate: one for all nodes (`PATH`), or one per
    /// release that the plans use (`6a=PATH`, may be repeated)
    #[arg(long, value_name = "PATH")]
    pub previous_binary: Vec<String>,
    /// Like --previous-binary, but for a Docker image (`IMAGE` or `6a=IMAGE`)
    #[arg(long, value_name = "IMAGE")]
    pub previous_image: Vec<String>,
    /// Run the nodes as processes (the default, unless there is an --image) or containers; this overrides the file
    #[arg(long, value_enum)]
    pub runtime: Option<RuntimeName>,
    /// Instead of deciding on the build, run the plans on it for this long. Later gates that have it as their previous
    /// release then know its old bugs
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration,
        conflicts_with_all = ["previous_binary", "previous_image", "save_baseline", "dry_run", "example"])]
    pub record: Option<std::time::Duration>,
    /// If the build passes, save its performance as the baseline for the next build
    #[arg(long)]
    pub save_baseline: bool,
    /// The seed of the built-in and random plans; the same seed generates the same trials
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub seed: u64,
    /// The number of concurrent trials (default: 2, or 1 to 3 per CPU with the built-in suite)
    #[arg(long = "parallel", value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=64))]
    pub parallel: Option<u32>,
    #[command(flatten)]
    pub share: ShareArgs,
    /// Print the planned trials and their time and disk usage, and fail if the command would be refused
    #[arg(long)]
    pub dry_run: bool,
    /// Print a commented gate file and exit
    #[arg(long, conflicts_with_all = [
        "file", "binary", "image", "previous_binary", "previous_image", "save_baseline", "seed", "parallel",
        "dry_run", "json",
    ])]
    pub example: bool,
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
