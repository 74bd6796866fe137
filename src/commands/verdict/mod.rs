//! Prints the verdict of a run for `run`, `check` and `report`.

mod areas;
mod layout;

use keyquake_check::JudgedRun;
use keyquake_judge::Judgement;
use keyquake_results::{RunDir, Summary, shell_quote};
use keyquake_runner::with_causes;
use keyquake_terminal::screen::{Screen, from_here};

use crate::cli::results_root;
use crate::exit::Done;

/// Prints warnings about certificates and files that could not be written to the run directory.
pub fn print_notes(run: &JudgedRun) {
    for text in &run.uncertified {
        eprintln!("{text}");
    }
    for error in &run.unwritten {
        eprintln!("warning: {}", with_causes(error));
    }
}

/// Prints the summary of a run. `with_details` adds the reason for every verdict.
pub fn print(run: &JudgedRun, with_details: bool) {
    let Some(summary) = &run.summary else {
        return print_check_result(&run.judgement);
    };
    let screen = Screen::of_output();
    // Redirected output keeps absolute paths, because it may be read in another directory.
    let shown: fn(&str) -> String = match screen {
        Some(_) => from_here,
        None => str::to_owned,
    };
    let mut footer = Vec::new();
    if let Some(page) = &summary.report {
        footer.push(("report", shown(&page.display().to_string())));
    }
    if !with_details {
        let command = format!("keyquake report {} --details", name_of(&run.folder));
        footer.push(("details", command));
    }
    footer.push(("repeat", shown(&summary.command)));
    match screen {
        Some(screen) if with_details => layout::detailed(screen, summary, &footer).print(),
        None if with_details => print!("{summary}"),
        screen => layout::short(screen.unwrap_or_else(Screen::plain), summary, &footer).print(),
    }
}

/// Prints the summary of a verdict. For scripts, the last line of redirected output is the overall verdict.
pub fn print_check_result(judgement: &Judgement) {
    let summary = Summary::without_run(judgement);
    if let Some(screen) = Screen::of_output() {
        return layout::short(screen, &summary, &[]).print();
    }
    let screen = layout::short(Screen::plain(), &summary, &[]);
    println!("{}{}", screen.text(), judgement.verdict);
}

/// Returns the ID of a run, or its path if it is not in the default results directory.
fn name_of(run: &RunDir) -> String {
    let usual = results_root().join(run.id());
    if usual.canonicalize().ok() == run.path().canonicalize().ok() {
        run.id().to_owned()
    } else {
        shell_quote(run.path().as_os_str())
    }
}

pub fn done(run: &JudgedRun) -> Done {
    if run.is_stored {
        Done::Stored(run.judgement.verdict)
    } else {
        Done::Judged(run.judgement.verdict)
    }
}
