//! `keyquake matrix`: checks that every seeded bug is detected.

use anyhow::Context;
use keyquake_campaigns::matrix::table::Table;
use keyquake_campaigns::matrix::tally::Matrix;
use keyquake_campaigns::matrix::{cells, page, sweep};
use keyquake_plan::Programs;
use keyquake_terminal::screen::print_markdown;
use keyquake_trials::setup::{TrialSetup, network_mode};
use keyquake_trials::width::Width;

use crate::cli::MatrixArgs;
use crate::exit::{Done, Failure, input};

/// Runs the combinations of bug and plan that have no result yet, and prints the whole matrix.
pub fn matrix(args: MatrixArgs) -> Result<Done, Failure> {
    let table = Table::read(&args.table).map_err(input)?;
    let selection = cells::RowSelection {
        table: &args.table,
        bugs: &args.bugs,
        plans: &args.plans,
        clean: args.clean,
    };
    let rows = cells::rows(&table, &selection).map_err(input)?;
    let cells = cells::cells(&rows, args.runs).map_err(input)?;
    let (results, dir_spec) = (&args.results.root, (".matrix", "matrix"));
    let runtimes = Vec::from_iter(cells.iter().map(|cell| cell.plan.cluster.runtime));
    let mut setup = TrialSetup::open(
        results,
        dir_spec,
        network_mode(&runtimes),
        Programs::default(),
    )?;
    let mounts_disks = cells.iter().any(|cell| cell.plan.mounts_disks());
    let then = "stopping the active runs; run the same command to resume";
    setup.prepare(mounts_disks, then)?;
    let width = Width::fixed(Some(args.side_by_side));
    let done = sweep::sweep(cells, width, &setup)?;
    let matrix = Matrix::of(&table, &rows, &done);
    for (cell, result) in &done {
        if let Some(result) = result.as_ref().filter(|result| !result.reason.is_empty()) {
            let kept = sweep::kept(&setup.work_dir, cell);
            eprintln!("{cell}, kept in {}:\n{}", kept.display(), result.reason);
        }
    }
    let page = page::page(&matrix, &command(&args));
    if let Some(out) = &args.out {
        let written = std::fs::write(out, &page);
        written.with_context(|| format!("failed to write {}", out.display()))?;
    }
    match args.json {
        true => println!("{}", serde_json::to_string_pretty(&matrix)?),
        false if args.out.is_none() => print_markdown(page.trim_end()),
        false => println!("{}", page::summary(&matrix)),
    }
    Ok(Done::Judged(matrix.verdict))
}

/// Returns the command that regenerates this matrix.
fn command(args: &MatrixArgs) -> String {
    let mut argv = vec!["keyquake matrix".to_owned()];
    argv.extend(args.bugs.iter().map(|bug| format!("--bug {bug}")));
    let plans = args.plans.iter();
    argv.extend(plans.map(|plan| format!("--plan {}", plan.display())));
    argv.push(format!("--runs {}", args.runs));
    if args.clean {
        argv.push("--clean".to_owned());
    }
    if let Some(out) = &args.out {
        argv.push(format!("--out {}", out.display()));
    }
    argv.join(" ")
}
