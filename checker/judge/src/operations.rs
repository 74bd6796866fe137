//! Checks the registers, lists, faults and steps of `history.kqh`.

use elle_rs::history::Kind;
use keyquake_invariants::Invariant;
use keyquake_record::Verdict;
use rustc_hash::FxHashSet;

use crate::availability::{Availability, Service};
use crate::certified::Judged;
use crate::context::CheckContext;
use crate::expectations::Expectations;
use crate::judgement::Judgement;
use crate::last_attempts::{self, reopened};
use crate::recorded::Recorded;
use crate::run::{Checker, Run};
use crate::survey::keys;
use crate::{
    consequences, definite_errors, durability, hidden_anomalies, isolation, linearizability,
    nonempty, restart, rollout,
};

/// Returns the checkers of the invariants on operations, in the order in which they are reported.
fn checkers<'a>(availability: Availability<'a>) -> Vec<Box<dyn Checker + 'a>> {
    vec![
        Box::new(linearizability::Registers::default()),
        Box::new(isolation::Transactions::default()),
        Box::new(durability::DurabilityCheck::default()),
        Box::new(availability),
        Box::new(definite_errors::ErrorCheck::default()),
    ]
}

/// Checks a history. Keeps about `held` bytes of events in memory at a time, or more if the operations on a single key
/// exceed that. `service` holds what the object histories observed of availability.
pub(crate) fn check<H: Recorded + ?Sized>(
    history: &H,
    context: &CheckContext<'_>,
    service: Service,
    expectations: &Expectations,
    held: u64,
) -> Result<Judged, H::Error> {
    let survey = &context.survey;
    let mut frame = context.run(&survey.frame);
    let mut checkers = checkers(Availability::new(
        &context.requirements,
        service,
        &frame,
        expectations,
    ));
    history.each(|event| {
        let event = reopened(event);
        checkers
            .iter_mut()
            .for_each(|checker| checker.event(&event));
    })?;
    if let Some(error) = survey.malformed.clone() {
        frame.pairs = Err(error);
    } else if let Some(events) = history.in_memory().filter(|_| !survey.is_reopened) {
        let run = context.run(events);
        checkers
            .iter_mut()
            .for_each(|checker| checker.check_keys(&run));
    } else {
        for part in survey.keys.parts(held) {
            let events = history.select(|op| keys(&op.action).any(|key| part.contains(&key)))?;
            let run = Run {
                keys: Some(&part),
                ..context.run(&events)
            };
            checkers
                .iter_mut()
                .for_each(|checker| checker.check_keys(&run));
        }
    }
    let mut certified = Vec::new();
    let verdicts = checkers
        .into_iter()
        .filter_map(|one| one.verdict(&frame, expectations, &mut certified));
    let mut invariants = Vec::from_iter(verdicts);
    isolation::split_by_group(history, expectations, &mut invariants, &mut certified)?;
    if let Some(sser) = invariants.iter_mut().find(|one| one.id == Invariant::Sser)
        && sser.verdict == Verdict::Violated
    {
        hidden_anomalies::add(history, &expectations.key_groups, &mut sser.findings)?;
    }
    invariants.extend(restart::check(&frame, expectations));
    invariants.extend(rollout::check(&frame, expectations.promises.max_backoff_ns));
    invariants.push(
        survey
            .checks
            .clone()
            .conclude(&frame)
            .exercised_by(frame.stats.events),
    );
    invariants.push(nonempty::check(&frame, expectations));
    let mut named = consequences::operations(&invariants);
    if expectations.promises.has_rollout && !named.is_empty() {
        named.extend(survey.last_change);
        let mut open: FxHashSet<u32> = FxHashSet::default();
        let events = history.select(|op| match op.kind {
            Kind::Invoke => named.contains(&op.index) && open.insert(op.process),
            _ => open.remove(&op.process),
        })?;
        consequences::add(&context.run(&events), &mut invariants);
    }
    if survey.is_reopened {
        for one in &mut certified {
            one.certificate = Err(last_attempts::REOPENED.to_owned());
        }
    }
    let mut result = Judgement {
        verdict: Verdict::Inconclusive,
        invariants,
        causes: Vec::new(),
        stats: context.stats.clone(),
    };
    result.total();
    Ok(Judged {
        judgement: result,
        certified,
    })
}
