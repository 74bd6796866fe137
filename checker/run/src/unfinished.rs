//! Checks the histories of a run that is still in progress.

use keyquake_judge::DiskResults;
use keyquake_plan::Plan;
use keyquake_record::{Leadership, RecordedRun};
use keyquake_results::RunDir;

use crate::expectations::{object_histories, run_expectations};
use crate::names::name_findings;

/// Returns whether the events so far show a finding. This never holds for one that needs the disks or the final reads.
pub fn shows_finding(
    dir: &RunDir,
    plan: &Plan,
    leaders: Vec<Leadership>,
    id: &str,
) -> anyhow::Result<bool> {
    let mut run = RecordedRun::read(&dir.history())?;
    run.observations.leaders = leaders;
    let (objects, expectations) = (object_histories(dir, plan), run_expectations(plan, &run));
    let mut judgement =
        keyquake_judge::check(&run, &objects, DiskResults::default, &expectations)?.judgement;
    keyquake_findings::add_crash_frames(&mut judgement, &dir.logs());
    name_findings(&mut judgement, dir, plan, Some(&run));
    Ok(judgement.causes.iter().any(|cause| {
        let consequences = cause.consequences.iter().flat_map(|one| &one.name);
        cause
            .name
            .iter()
            .chain(consequences)
            .any(|name| name.id == id)
    }))
}
