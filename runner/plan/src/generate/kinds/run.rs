//! The plan of a single run. Unlike a trial, it tries each requested fault and many workloads.

use keyquake_nemesis::PlannedFault;

use crate::generate::clocks::over_next_faults;
use crate::generate::draft::Draft;
use crate::generate::events::most_eventful;
use crate::generate::groups::consecutive_faults;
use crate::generate::kind::TrialKind;
use crate::generate::long_fault::with_long_fault;
use crate::generate::rollout::RolloutSteps;
use crate::generate::variety::has_long_fault;
use crate::{Plan, untried};

pub static RUN: TrialKind = TrialKind {
    name: "run",
    share: |_| 0,
    schedule,
    rollout,
    ..TrialKind::BASE
};

/// The number of candidate schedules from which a run's schedule is chosen.
const CANDIDATES: u64 = 8;

fn schedule(draft: &mut Draft<'_>) {
    choose(draft, |draft, plan, seed| {
        let faults = consecutive_faults(seed, plan.time, &plan.cluster, &draft.allowed.faults);
        if let Some(steps) = &draft.steps {
            plan.faults = steps.between(faults, plan.time, seed);
            return;
        }
        plan.faults = faults;
        if has_long_fault(plan.seed) {
            add_long_fault(draft, plan);
        }
        over_next_faults(&mut plan.faults);
    });
}

fn rollout(draft: &mut Draft<'_>) -> anyhow::Result<()> {
    let mut steps = RolloutSteps::prepare(draft, true)?;
    if let RolloutSteps::Walk(initial) = &mut steps {
        // The estimate can be wrong, which makes a run inconclusive. That is acceptable only for one trial of many.
        initial.snapshot_within = None;
    }
    choose(draft, |draft, plan, seed| {
        plan.faults = steps.generate(draft, seed, plan.time)
    });
    Ok(())
}

/// Lengthens one fault, unless that would displace a requested one.
fn add_long_fault(draft: &Draft<'_>, plan: &mut Plan) {
    let missing = |faults: &[PlannedFault]| untried::of(&draft.allowed.names, faults).len();
    let may_extend = draft.request.options.time.is_none();
    if let Some((faults, time)) = with_long_fault(
        &plan.faults,
        plan.time,
        may_extend,
        !plan.probe,
        &draft.store,
    ) && missing(&faults) <= missing(&plan.faults)
    {
        (plan.faults, plan.time) = (faults, time);
    }
}

/// Keeps the most eventful of several candidates.
fn choose(draft: &mut Draft<'_>, add_schedule: impl Fn(&Draft<'_>, &mut Plan, u64)) {
    let candidates = (0..CANDIDATES).map(|candidate| {
        let mut plan = draft.plan.clone();
        // The seeds differ only in their upper 32 bits. Choices that must cycle through all values over consecutive
        // seeds use the lower 32 bits, so they are the same for all candidates.
        add_schedule(
            draft,
            &mut plan,
            draft.plan.seed.wrapping_add(candidate << 32),
        );
        plan.untried = untried::of(&draft.allowed.names, &plan.faults);
        plan
    });
    draft.plan = most_eventful(candidates).expect("there are candidates");
}
