//! `keyquake look`: a shell at a moment of a run.

use std::io::{self, IsTerminal, Read};
use std::sync::Arc;

use anyhow::{Context, anyhow};
use console::Term;
use keyquake_campaigns::findings::find::find as find_finding;
use keyquake_campaigns::repeat::programs::programs_of;
use keyquake_campaigns::repeat::stored_plan::StoredPlan;
use keyquake_campaigns::repeat::subject::{exact_run, is_finding};
use keyquake_results::{RunFolder, Runs, shell_word};
use keyquake_runner::{ExactRuns, RunOptions};
use keyquake_terminal as terminal;

use crate::cli::LookArgs;
use crate::exit::{Done, Failure, input};
use crate::progress::RunProgress;

/// Makes an exact run again up to a moment, and opens a shell there.
pub fn look(args: &LookArgs) -> Result<Done, Failure> {
    let folder = find(args).map_err(input)?;
    let StoredPlan { plan, run } =
        StoredPlan::read(&args.results.root, folder.path()).map_err(input)?;
    let run = run.context("it has no run.json").map_err(input)?;
    let exact = run.exact.as_ref().ok_or_else(|| {
        input(anyhow!(
            "{} was not made in an emulated machine, so it can't be made again up to a moment. This makes such a run:\n  \
             keyquake replay {} --exact",
            run.id,
            run.id
        ))
    })?;
    let programs = programs_of(&run, &plan.cluster).map_err(input)?;
    let options = RunOptions {
        programs,
        stop: terminal::stop_token("ending the emulated machine")?,
        observer: Arc::new(RunProgress::new(&plan)),
        ..RunOptions::new(&args.results.root)
    };
    ExactRuns::look(&plan, exact, args.at, &before()?, &options)?;
    Ok(Done::Fine)
}

/// The run, or the newest exact one that shows the finding.
fn find(args: &LookArgs) -> anyhow::Result<RunFolder> {
    let (results, name) = (&args.results.root, &args.run);
    if !is_finding(name) {
        return Ok(Runs::at(results).find(name)?);
    }
    exact_run(results, &find_finding(results, name)?).with_context(|| {
        format!("no exact run shows {name}: `keyquake replay {name} --exact` makes one")
    })
}

/// The terminal for the shell; or else the commands on standard input, after which it ends.
fn before() -> anyhow::Result<String> {
    let mut input = io::stdin();
    if !input.is_terminal() {
        let mut commands = String::new();
        let read = input.read_to_string(&mut commands);
        read.context("failed to read the commands on standard input")?;
        return Ok(format!("stty -opost\ncommands() {{\n:\n{commands}\n}}"));
    }
    let (rows, columns) = Term::stdout().size();
    let kind = std::env::var_os("TERM").unwrap_or_else(|| "linux".into());
    let kind = shell_word(&kind);
    Ok(format!(
        "stty rows {rows} cols {columns}\nexport TERM={kind}"
    ))
}
