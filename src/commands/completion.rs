//! Shell completion for bug, fault and workload names, for stored runs and findings, and for file arguments.

use std::ffi::OsStr;
use std::fs::File;

use clap::{Arg, Command, ValueHint};
use clap_complete::engine::{
    ArgValueCompleter, CompletionCandidate, PathCompleter, ValueCompleter as _,
};
use clap_complete::env::{CompleteEnv, Shells};
use keyquake_campaigns::findings::catch_up::ResultsLedger;
use keyquake_campaigns::findings::tracked::TrackedFinding;
use keyquake_invariants::Invariant;
use keyquake_nemesis::FAULTS;
use keyquake_plan::untried::{NONE, OPERATOR};
use keyquake_results::Runs;
use keyquake_workloads::WORKLOADS;
use nix::unistd::dup2_stderr;

use crate::cli;

/// The environment variable that the shell sets when it requests completions.
const VARIABLE: &str = "KEYQUAKE_COMPLETE";
const BINARY_NAME: &str = "keyquake";

/// If a shell is requesting completions, prints them and exits.
pub fn handle_shell_request() {
    if std::env::var_os(VARIABLE).is_none() {
        return;
    }
    // Silence stderr, because a warning would appear in the middle of the user's command line.
    if let Ok(nowhere) = File::options().write(true).open("/dev/null") {
        let _ = dup2_stderr(nowhere);
    }
    CompleteEnv::with_factory(completed)
        .var(VARIABLE)
        .complete();
}

/// Returns the script that registers keyquake's completions with a shell.
pub fn script(shell: clap_complete::Shell) -> std::io::Result<String> {
    let mut script = Vec::new();
    let shells = Shells::builtins();
    let shell = shells.completer(&shell.to_string());
    let shell = shell.ok_or_else(|| std::io::Error::other("unsupported shell"))?;
    shell.write_registration(VARIABLE, BINARY_NAME, BINARY_NAME, BINARY_NAME, &mut script)?;
    String::from_utf8(script).map_err(std::io::Error::other)
}

/// Returns the command-line definition with completers attached to its arguments.
fn completed() -> Command {
    let with_calls = |command: Command| command.mut_args(with_completer);
    cli::command().mut_subcommands(|command| with_calls(command).mut_subcommands(with_calls))
}

fn with_completer(arg: Arg) -> Arg {
    let candidates: Option<fn() -> Vec<CompletionCandidate>> = match arg.get_id().as_str() {
        "bug" | "bugs" => Some(bugs),
        "faults" => Some(faults),
        "workload" => Some(workloads),
        "invariant" => Some(invariants),
        "binary" => return arg.value_hint(ValueHint::FilePath),
        _ => None,
    };
    if let Some(candidates) = candidates {
        return arg.add(ArgValueCompleter::new(move |prefix: &OsStr| {
            with_prefix(prefix, candidates())
        }));
    }
    let names = arg.get_value_names().unwrap_or_default();
    let kinds: Vec<String> = names
        .iter()
        .flat_map(|name| name.split('|'))
        .map(str::to_owned)
        .collect();
    let is_taken = |kind: &str| kinds.iter().any(|one| one == kind);
    let (runs, findings) = (is_taken("RUN"), is_taken("FINDING"));
    if !runs && !findings {
        return arg;
    }
    let has_files = kinds.iter().any(|kind| kind != "RUN" && kind != "FINDING");
    arg.add(ArgValueCompleter::new(move |prefix: &OsStr| {
        let mut all = Vec::new();
        if runs {
            all.extend(with_prefix(prefix, stored_runs()));
        }
        if findings {
            all.extend(with_prefix(prefix, stored_findings()));
        }
        if has_files {
            all.extend(PathCompleter::any().complete(prefix));
        }
        all
    }))
}

fn with_prefix(prefix: &OsStr, mut all: Vec<CompletionCandidate>) -> Vec<CompletionCandidate> {
    let prefix = prefix.to_string_lossy();
    all.retain(|one| one.get_value().to_string_lossy().starts_with(&*prefix));
    all
}

fn candidate(name: &str, help: &str) -> CompletionCandidate {
    CompletionCandidate::new(name).help(Some(help.to_owned().into()))
}

fn bugs() -> Vec<CompletionCandidate> {
    let bugs = keyquake_node::bugs::catalogue().iter();
    bugs.map(|bug| candidate(bug.name, bug.does)).collect()
}

fn faults() -> Vec<CompletionCandidate> {
    let more = [
        (OPERATOR, "operator steps"),
        ("partition", "any partition"),
        ("network", "any packet loss, delay or throttling"),
        ("kms", "any failure of the KMS"),
        (NONE, "no faults"),
    ];
    let faults = FAULTS.iter().map(|kind| (kind.name, kind.does)).chain(more);
    faults.map(|(name, does)| candidate(name, does)).collect()
}

fn workloads() -> Vec<CompletionCandidate> {
    let names = WORKLOADS.iter().map(|one| one.name);
    names.map(CompletionCandidate::new).collect()
}

fn invariants() -> Vec<CompletionCandidate> {
    let all = Invariant::ALL.iter();
    all.map(|one| candidate(one.as_str(), one.meaning()))
        .collect()
}

/// Returns the stored runs, newest first, as in `keyquake list`.
fn stored_runs() -> Vec<CompletionCandidate> {
    let dirs = Runs::at(cli::results_root()).dirs().unwrap_or_default();
    let ids = dirs.iter().map(|run| run.id());
    let all = std::iter::once("latest").chain(ids);
    all.map(CompletionCandidate::new).collect()
}

fn stored_findings() -> Vec<CompletionCandidate> {
    let found = ResultsLedger::read(&cli::results_root())
        .into_iter()
        .flat_map(|ledger| ledger.all_findings());
    let candidate = |one: TrackedFinding| {
        let what = format!("{} {}", one.occurrence.invariant, one.occurrence.anomaly);
        candidate(&one.id, &what)
    };
    found.map(candidate).collect()
}
