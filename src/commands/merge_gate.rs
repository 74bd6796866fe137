//! `keyquake merge` for a gate: the verdict on a build that many machines have tried.

use anyhow::anyhow;
use keyquake_judge::Verdict;
use keyquake_results::shell_word;

use super::gate::print_report;
use crate::cli::MergeArgs;
use crate::exit::{Done, Failure, input};
use crate::findings::known::KnownFindings;
use crate::gate::fetch::fetch_runs;
use crate::gate::merge::whole_report;
use crate::gate::report::{Problem, ProblemKind};
use crate::gate::session::GateSession;
use crate::share::place::SharedPlace;
use crate::trials::work_dir::WorkDir;

/// The speed of a build that passes, beside the report.
const BASELINE: &str = "gate/baseline.json";

/// Prints the verdict on a gate.
pub fn merge_gate(args: &MergeArgs, place: &SharedPlace, job: &str) -> Result<Done, Failure> {
    let known = KnownFindings::read(&args.known).map_err(input)?;
    let (sessions, damaged) = GateSession::read_job(place, job)?;
    let report = whole_report(&sessions, &known);
    let mut report = report.ok_or_else(|| {
        let damaged = damaged.join("; ");
        anyhow!("no result of the gate {job} can be read: {damaged}")
    })?;
    for object in damaged {
        let text = format!("it can't be read: {object}");
        report.add(Problem::new(ProblemKind::Shard, "share", text, None));
    }
    let results = args.results.root.as_path();
    let work_dir = WorkDir::open(results, ".gate", "gate or merge")?;
    fetch_runs(place, &sessions, &work_dir, results);
    work_dir.end();
    let share = shell_word(args.place.as_ref());
    report.command = format!("keyquake merge {share} --job {job}");
    print_report(results, &report, args.json)?;
    if report.verdict == Verdict::Valid {
        report.baseline().write(&results.join(BASELINE))?;
    }
    Ok(Done::Stored(report.verdict))
}
