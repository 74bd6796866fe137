//! `keyquake look`: opens a debug shell at a given time in an exact run.

use std::io::{self, IsTerminal, Read};
use std::sync::Arc;

use anyhow::{Context, anyhow};
use console::Term;
use keyquake_campaigns::findings::find::find as find_finding;
use keyquake_campaigns::repeat::binaries::binaries_of;
use keyquake_campaigns::repeat::stored_plan::StoredPlan;
use keyquake_campaigns::repeat::subject::{exact_run, is_finding};
use keyquake_results::{RunDir, Runs, shell_quote};
use keyquake_runner::{ExactRuns, RunOptions};
use keyquake_terminal as terminal;

use crate::cli::LookArgs;
use crate::exit::{Done, Failure, input};
use crate::progress::RunProgress;

/// Replays an exact run up to the given time, and opens a shell in its VM.
pub fn look(args: &LookArgs) -> Result<Done, Failure> {
    let run_dir = find(args).map_err(input)?;
    let StoredPlan { plan, run } =
        StoredPlan::read(&args.results.root, run_dir.path()).map_err(input)?;
    let run = run.context("the run has no run.json").map_err(input)?;
    let exact = run.exact.as_ref().ok_or_else(|| {
        input(anyhow!(
            "{} is not an exact run, so it cannot be replayed to a given time. To create an exact run, use:\n  \
             keyquake replay {} --exact",
            run.id,
            run.id
        ))
    })?;
    let binaries = binaries_of(&run, &plan.cluster).map_err(input)?;
    keyquake_trials::notices::print(&plan);
    let options = RunOptions {
        programs: binaries,
        stop: terminal::stop_token("stopping the emulated VM")?,
        observer: Arc::new(RunProgress::new(&plan)),
        ..RunOptions::new(&args.results.root)
    };
    ExactRuns::look(&plan, exact, args.at, &startup_script()?, &options)?;
    Ok(Done::Fine)
}

/// Returns the named run or, for a finding, the newest exact run that reproduces it.
fn find(args: &LookArgs) -> anyhow::Result<RunDir> {
    let (results, name) = (&args.results.root, &args.run);
    if !is_finding(name) {
        return Ok(Runs::at(results).find(name)?);
    }
    exact_run(results, &find_finding(results, name)?).with_context(|| {
        format!("no exact run reproduces {name}; create one with `keyquake replay {name} --exact`")
    })
}

/// Returns the debug shell's startup script. If stdin is a terminal, the script configures the VM's terminal to match.
/// Otherwise it defines the piped commands, which the shell runs before it exits.
fn startup_script() -> anyhow::Result<String> {
    let mut input = io::stdin();
    if !input.is_terminal() {
        let mut commands = String::new();
        let read = input.read_to_string(&mut commands);
        read.context("failed to read commands from stdin")?;
        return Ok(format!("stty -opost\ncommands() {{\n:\n{commands}\n}}"));
    }
    let (rows, columns) = Term::stdout().size();
    let kind = std::env::var_os("TERM").unwrap_or_else(|| "linux".into());
    let kind = shell_quote(&kind);
    Ok(format!(
        "stty rows {rows} cols {columns}\nexport TERM={kind}"
    ))
}
