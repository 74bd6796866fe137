//! Adds the verdict on counters, collections and other objects, which have histories of their own.

use keyquake_judge::{
    Expectations, InvariantVerdict, Judgement, ObjectHistory, Verdict, judge_objects,
};
use keyquake_results::RunFolder;
use keyquake_workloads::{HISTORIES, OPENING_BALANCE, object_history};

use super::StoredRun;
use crate::plan::Plan;

/// Judges the histories of objects of a run, and adds the result to the judgement of the others.
pub fn judge_into(judgement: &mut Judgement, run: &StoredRun, expectations: &Expectations) {
    let judged = judge_objects(
        &object_histories(&run.folder, &run.plan),
        &run.history.events,
        expectations,
    );
    if judged.invariants.is_empty() {
        return;
    }
    // That nothing is served is told once, of the registers and lists.
    let unavailable =
        |one: &InvariantVerdict| one.id == "AVAIL" && one.verdict == Verdict::Violated;
    let is_told = judgement.invariants.iter().any(unavailable);
    for one in judged.invariants {
        if !(is_told && unavailable(&one)) {
            judgement.merge_history(one);
        }
    }
    judgement.stats.workloads.extend(judged.stats);
}

/// The histories of a run's workloads that have their own.
pub fn object_histories(folder: &RunFolder, plan: &Plan) -> Vec<ObjectHistory> {
    let workloads = (0..).zip(&plan.workloads);
    let of_objects = workloads.filter_map(|(position, options)| {
        let model = options.name.model?;
        let name = format!("{HISTORIES}/{}", object_history(position));
        Some(ObjectHistory {
            workload: options.name.name,
            path: folder.path().join(&name),
            name,
            model: model.to_owned(),
            total: (model == "bank").then_some(i64::from(options.keys) * OPENING_BALANCE),
        })
    });
    of_objects.collect()
}
