//! `keyquake report`: regenerates the report of a run from its stored files.

use keyquake_check::JudgedRun;
use keyquake_results::Runs;
use keyquake_terminal::screen::Screen;
use serde_json::json;

use super::verdict;
use crate::cli::ReportArgs;
use crate::exit::{Done, Failure, input};

/// Rewrites `report.html` and `junit.xml`, and prints the verdict. The run is checked only if it has no stored
/// verdict. If the files cannot be written, the verdict is still printed.
pub fn report(args: ReportArgs) -> Result<Done, Failure> {
    let run_dir = Runs::at(&args.results.root).find(&args.subject);
    let run = JudgedRun::stored(run_dir.map_err(input)?).map_err(input)?;
    verdict::print_notes(&run);
    if args.json {
        let output = json!({"run": run.info, "report": run.page, "judgement": run.judgement});
        println!("{}", serde_json::to_string_pretty(&output)?);
    } else {
        verdict::print(&run, args.details || Screen::of_output().is_none());
    }
    Ok(verdict::done(&run))
}
