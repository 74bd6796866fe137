//! From the history of a run to one verdict per invariant.
//!
//! [`judge`] looks at a whole history and gives a [`Judgement`]: for each invariant a verdict,
//! what it rests on, and the findings that break it. Verdicts of the consistency checkers come
//! [`Certified`]. One file per invariant; each takes the `run::Run` and answers for itself. A history
//! that is longer than memory allows is read several times, and each time only the operations on some
//! keys are held. An invariant about something the run did not do (a workload that was not in it, errors that no
//! operation met) is left out; one that had too little to look at is inconclusive, never valid.

#![allow(
    missing_docs,
    reason = "an internal crate: a comment says more than a name, or is left out"
)]

mod availability;
pub mod by_model;
mod calm;
mod cause;
mod certified;
mod consequences;
mod definite_errors;
mod deletions;
mod due;
mod duplicates;
mod durability;
mod expectations;
mod expiry;
mod finding;
mod former_leader;
mod groups;
mod half_transactions;
mod halted;
mod invariant;
mod isolation;
mod judgement;
mod last_tries;
mod late_reads;
mod lifetime;
mod linearizability;
mod lost_elements;
mod majority;
mod no_value;
mod nonempty;
mod object_entry;
mod objects;
mod outages;
mod pace;
mod place;
mod queues;
mod recorded;
mod register_steps;
mod restart;
mod rollout;
mod root_causes;
mod run;
mod service;
mod service_stop;
mod stale_read;
mod stalls;
mod stats;
mod survey;
mod unserved;
mod unserved_majority;
mod wellformed;

use std::path::Path;

use elle_rs::history::file::{ReadError, TornTail};
use elle_rs::history::{Event, Kind};
use rustc_hash::FxHashSet;

pub use certified::{Certified, Judged};
pub use expectations::{
    EndingFaults, Expectations, FaultEffect, KeyGroups, Leadership, MemberChange, StarvedTime,
    WrongClock,
};
pub use finding::{Finding, Location};
pub use groups::LEADERS_APART;
pub use invariant::Invariant;
pub use judgement::{
    Consequence, FaultStats, InvariantVerdict, Judgement, RootCause, Stats, Verdict, WorkloadStats,
};
pub use object_entry::{ObjectEntry, object_entries};
pub use objects::{JudgedObjects, ObjectHistory, judge_objects};
pub use outages::NodeOutages;
pub use place::Place;
pub use restart::LOST_STATUS;
pub use rollout::is_unmet;
pub use root_causes::{DUPLICATE_WRITE, WITHOUT_KEYS, kind_of_file, root_causes};
pub use run::node_position;
pub use stale_read::REPLICA_LAG;
pub use survey::size_of_event;

use due::DueTimes;
use former_leader::WithoutLateReads;
use halted::HaltedTimes;
use last_tries::reopened;
use recorded::{InMemory, Recorded};
use run::{Judge, Run};
use survey::{Survey, keys};

/// The invariants that a history can break; those about the suite itself stand last.
pub fn invariants() -> Vec<Invariant> {
    let of_clients = [
        linearizability::INVARIANT,
        isolation::INVARIANT,
        objects::INVARIANT,
        groups::ATOMIC,
        groups::ORDER,
        durability::INVARIANT,
        availability::INVARIANT,
        definite_errors::INVARIANT,
    ];
    let of_suite = [wellformed::INVARIANT, nonempty::INVARIANT];
    [&of_clients[..], &rollout::INVARIANTS, &of_suite].concat()
}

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

/// Judges a history. `torn` is what [`elle_rs::history::file::Reader::torn`] said at its end.
pub fn judge(events: &[Event], torn: Option<&TornTail>, expectations: &Expectations) -> Judged {
    let torn = torn.copied();
    let Ok(judged) = judge_recorded(&InMemory { events, torn }, expectations, u64::MAX);
    judged
}

/// Judges a history file, with about `held` bytes of its events in memory at once, and at least all
/// that was done to one key.
pub fn judge_file(
    path: &Path,
    expectations: &Expectations,
    held: u64,
) -> Result<Judged, ReadError> {
    judge_recorded(path, expectations, held)
}

fn judge_recorded<H: Recorded + ?Sized>(
    history: &H,
    expectations: &Expectations,
    held: u64,
) -> Result<Judged, H::Error> {
    let mut judged = judge_once(history, expectations, held)?;
    if expectations.former_leaders_answer {
        former_leader::judge_again(&mut judged, || {
            judge_once(&WithoutLateReads::new(history)?, expectations, held)
        })?;
    }
    Ok(judged)
}

fn judge_once<H: Recorded + ?Sized>(
    history: &H,
    expectations: &Expectations,
    held: u64,
) -> Result<Judged, H::Error> {
    let mut survey = Survey::new(expectations);
    let torn = history.each(|event| survey.event(event))?;
    let stats = survey.counter.finish(torn.as_ref(), expectations);
    let starved = [&[][..], &expectations.starved];
    let majorities = starved.map(|starved| survey.majorities.without(starved));
    let calms = [&survey.calms, &survey.without_starved_times];
    let halted = HaltedTimes::of(&survey.frame);
    let due = [0, 1].map(|at: usize| DueTimes {
        calms: &calms[at].found,
        majorities: &majorities[at],
        halted: &halted,
    });
    let mut judges = judges(due, expectations);
    history.each(|event| {
        let event = reopened(event);
        judges.iter_mut().for_each(|judge| judge.event(&event));
    })?;
    let mut frame = Run::new(&survey.frame, &stats);
    if let Some(error) = survey.malformed {
        frame.pairs = Err(error);
    } else if let Some(events) = history.whole().filter(|_| !survey.is_reopened) {
        let run = Run::new(events, &stats);
        judges.iter_mut().for_each(|judge| judge.look(&run));
    } else {
        for part in survey.keys.parts(held) {
            let events = history.about(|op| keys(&op.action).any(|key| part.contains(&key)))?;
            let run = Run {
                keys: Some(&part),
                ..Run::new(&events, &stats)
            };
            judges.iter_mut().for_each(|judge| judge.look(&run));
        }
    }
    let mut certified = Vec::new();
    let verdicts = judges.into_iter();
    let verdicts = verdicts.filter_map(|one| one.verdict(&frame, expectations, &mut certified));
    let mut invariants = Vec::from_iter(verdicts);
    isolation::tell_groups_apart(history, expectations, &mut invariants, &mut certified)?;
    invariants.extend(restart::judge(&frame, &expectations.ending_faults));
    invariants.extend(rollout::judge(&frame));
    invariants.push(survey.checks.conclude(&frame));
    invariants.push(nonempty::judge(&frame, expectations));
    let mut named = consequences::operations(&invariants);
    if !named.is_empty() {
        named.extend(survey.last_change);
        let mut open: FxHashSet<u32> = FxHashSet::default();
        let events = history.about(|op| match op.kind {
            Kind::Invoke => named.contains(&op.index) && open.insert(op.process),
            _ => open.remove(&op.process),
        })?;
        consequences::add(&Run::new(&events, &stats), &mut invariants);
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
        stats,
    };
    judgement.total();
    Ok(Judged {
        judgement,
        certified,
    })
}
