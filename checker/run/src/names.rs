//! Gives the findings of a run their IDs, titles and severities.

use keyquake_findings::{FindingContext, FindingOccurrence, add_store_errors, group_violations};
use keyquake_judge::{Judgement, Verdict};
use keyquake_plan::Plan;
use keyquake_record::RecordedRun;
use keyquake_results::{RunDir, StoreError};

/// Reads the stored verdict of a run, and names its findings if an earlier version wrote it.
pub fn read_verdict(dir: &RunDir) -> Result<Judgement, StoreError> {
    let mut judgement = dir.read_verdict()?;
    // Only the plan names the store, which is part of the IDs.
    if judgement.verdict != Verdict::Valid
        && !has_names(&judgement)
        && let Some(plan) = dir
            .read_plan()
            .ok()
            .and_then(|text| Plan::parse(&text).ok())
    {
        let recorded = RecordedRun::read_timeline(&dir.history()).ok();
        name_findings(&mut judgement, dir, &plan, recorded.as_ref());
    }
    Ok(judgement)
}

/// Sets the `causes` of a verdict unless they already have names, and returns its findings in full, with the context
/// that they derive from. `recorded` is `None` if the run's data was deleted.
pub fn name_findings(
    judgement: &mut Judgement,
    dir: &RunDir,
    plan: &Plan,
    recorded: Option<&RecordedRun>,
) -> (Vec<FindingOccurrence>, FindingContext) {
    let findings = judgement.invariants.iter().flat_map(|one| &one.findings);
    let context = recorded.and_then(|run| FindingContext::of(run, findings));
    let context = with_store(context.unwrap_or_default(), plan);
    let is_named = has_names(judgement);
    if !is_named {
        let evidence = recorded.and_then(|run| run.evidence.as_ref());
        add_store_errors(judgement, &context, evidence, &dir.logs());
    }
    let (occurrences, causes) = group_violations(judgement, &context);
    if !is_named {
        judgement.causes = causes;
    }
    (occurrences, context)
}

/// Returns the context of a run that recorded nothing.
pub fn plan_context(plan: &Plan) -> FindingContext {
    with_store(FindingContext::default(), plan)
}

/// Adds the plan and its store, so that the findings of different stores are never merged. Stores that support the
/// staged encryption rollout share their IDs, because they have one design and can have the same bugs.
pub fn with_store(mut context: FindingContext, plan: &Plan) -> FindingContext {
    let system = plan.cluster.system;
    context.store = (!keyquake_systems::facts(system).has_rollout).then(|| system.to_string());
    context.with_plan(plan.cluster.nodes, &plan.workloads)
}

fn has_names(judgement: &Judgement) -> bool {
    judgement.causes.iter().any(|cause| cause.name.is_some())
}
