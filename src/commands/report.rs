//! `keyquake report`: write a run's report again, from what is on disk.

use keyquake_check::JudgedRun;
use keyquake_results::Runs;
use serde_json::json;

use super::verdict;
use crate::cli::ReportArgs;
use crate::exit::{Done, Failure, input};

/// Writes `report.html` and `junit.xml` again, and prints the verdict. A run is judged only where that is missing.
/// Where nothing can be written, it prints what there is.
pub fn report(args: ReportArgs) -> Result<Done, Failure> {
    let folder = Runs::at(&args.results.root).find(&args.subject);
    let run = JudgedRun::stored(folder.map_err(input)?).map_err(input)?;
    verdict::print_notes(&run);
    if args.json {
        let output = json!({"run": run.info, "report": run.page, "judgement": run.judgement});
        println!("{}", serde_json::to_string_pretty(&output)?);
    } else {
        verdict::print(&run, args.details);
    }
    Ok(verdict::done(&run))
}
