//! Checks the registers, lists, faults and steps of `history.kqh`.

use elle_rs::history::Kind;
use rustc_hash::FxHashSet;

use crate::certified::Judged;
use crate::context::CheckContext;
use crate::due::DueTimes;
use crate::expectations::Expectations;
use crate::judgement::{Judgement, Verdict};
use crate::last_tries::{self, reopened};
use crate::recorded::Recorded;
use crate::run::{Judge, Run};
use crate::survey::keys;
use crate::{
    availability, consequences, definite_errors, durability, isolation, linearizability, nonempty,
    restart, rollout,
};

/// The judges of invariants about operations, in the order of reports.
fn judges<'a>(due: [DueTimes<'a>; 2], expectations: &Expectations) -> Vec<Box<dyn Judge + 'a>> {
    vec![
        Box::new(linearizability::Registers::default()),
        Box::new(isolation::Transactions::default()),
        Box::new(durability::DurabilityCheck::default()),
        Box::new(availability::Availability::new(due, expectations)),
        Box::new(definite_errors::ErrorCheck::default()),
    ]
}

/// Checks a history, with about `held` bytes of its events in memory at a time, and at least all operations on one key.
pub(crate) fn judge<H: Recorded + ?Sized>(
    history: &H,
    context: &CheckContext,
    expectations: &Expectations,
    held: u64,
) -> Result<Judged, H::Error> {
    let survey = &context.survey;
    let mut judges = judges(context.due(), expectations);
    history.each(|event| {
        let event = reopened(event);
        judges.iter_mut().for_each(|judge| judge.event(&event));
    })?;
    let mut frame = context.run(&survey.frame);
    if let Some(error) = survey.malformed.clone() {
        frame.pairs = Err(error);
    } else if let Some(events) = history.whole().filter(|_| !survey.is_reopened) {
        let run = context.run(events);
        judges.iter_mut().for_each(|judge| judge.look(&run));
    } else {
        for part in survey.keys.parts(held) {
            let events = history.about(|op| keys(&op.action).any(|key| part.contains(&key)))?;
            let run = Run {
                keys: Some(&part),
                ..context.run(&events)
            };
            judges.iter_mut().for_each(|judge| judge.look(&run));
        }
    }
    let mut certified = Vec::new();
    let verdicts = judges.into_iter();
    let verdicts = verdicts.filter_map(|one| one.verdict(&frame, expectations, &mut certified));
    let mut invariants = Vec::from_iter(verdicts);
    isolation::tell_groups_apart(history, expectations, &mut invariants, &mut certified)?;
    invariants.extend(restart::judge(&frame, expectations));
    invariants.extend(rollout::judge(&frame));
    invariants.push(survey.checks.clone().conclude(&frame));
    invariants.push(nonempty::judge(&frame, expectations));
    let mut named = consequences::operations(&invariants);
    if !named.is_empty() {
        named.extend(survey.last_change);
        let mut open: FxHashSet<u32> = FxHashSet::default();
        let events = history.about(|op| match op.kind {
            Kind::Invoke => named.contains(&op.index) && open.insert(op.process),
            _ => open.remove(&op.process),
        })?;
        consequences::add(&context.run(&events), &mut invariants);
    }
    if survey.is_reopened {
        for one in &mut certified {
            one.certificate = Err(last_tries::REOPENED.to_owned());
        }
    }
    let mut judgement = Judgement {
        verdict: Verdict::Inconclusive,
        invariants,
        causes: Vec::new(),
        stats: context.stats.clone(),
    };
    judgement.total();
    Ok(Judged {
        judgement,
        certified,
    })
}
