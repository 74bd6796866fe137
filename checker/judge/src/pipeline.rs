//! Runs all checks in order, and combines the histories and the audit of a run into its verdict.

use std::path::Path;

use elle_rs::history::file::{ReadError, TornTail};
use elle_rs::history::{Event, Key, Value};
use keyquake_record::{EVENT_BYTES_MAX, RecordedRun};

use crate::certified::Judged;
use crate::context::CheckContext;
use crate::duplicate_writes::{self, WrittenTwice};
use crate::expectations::Expectations;
use crate::former_leader::{self, WithoutLateReads};
use crate::judgement::{InvariantVerdict, Judgement};
use crate::objects::{self, JudgedObjects, ObjectHistory};
use crate::probed_service::{self, is_outage};
use crate::recorded::{InMemory, Recorded};
use crate::{leaders_apart, lost_writes, operations};

/// The results of the disk audit that contribute to a verdict.
#[derive(Clone, Debug, Default)]
pub struct DiskResults {
    pub invariants: Vec<InvariantVerdict>,
    /// The values that no disk has, although a write would have left them there.
    pub never_stored: Vec<(Key, Value)>,
    pub written_twice: Vec<WrittenTwice>,
}

/// Checks a run. If several sources decide an invariant, the worst verdict wins.
pub fn check(
    run: &RecordedRun,
    objects: &[ObjectHistory],
    disks: DiskResults,
    expectations: &Expectations,
) -> Result<Judged, ReadError> {
    let mut judged = if run.is_whole {
        let (events, torn) = (&run.events[..], run.torn);
        let Ok(judged) = histories(&InMemory { events, torn }, objects, expectations, u64::MAX);
        judged
    } else {
        histories(&*run.path, objects, expectations, EVENT_BYTES_MAX)?
    };
    let judgement = &mut judged.judgement;
    leaders_apart::merge_outages(judgement, run, expectations);
    for verdict in disks.invariants {
        judgement.merge(verdict);
    }
    lost_writes::add(judgement, &disks.never_stored, &run.events);
    duplicate_writes::add(judgement, &disks.written_twice, &run.events);
    Ok(judged)
}

/// Checks only the events of `history.kqh`. `torn` is the partial record at its end.
pub fn judge(events: &[Event], torn: Option<&TornTail>, expectations: &Expectations) -> Judged {
    let torn = torn.copied();
    let Ok(judged) = histories(&InMemory { events, torn }, &[], expectations, u64::MAX);
    judged
}

/// Like [`judge`] for a file, with about `held` bytes of its events in memory at a time.
pub fn judge_file(
    path: &Path,
    expectations: &Expectations,
    held: u64,
) -> Result<Judged, ReadError> {
    histories(path, &[], expectations, held)
}

/// Checks only object histories. `events` provides the faults and steps.
pub fn judge_objects(
    histories: &[ObjectHistory],
    events: &[Event],
    expectations: &Expectations,
) -> JudgedObjects {
    let Ok(context) = CheckContext::of(&InMemory { events, torn: None }, expectations);
    objects::check(histories, &context, expectations)
}

fn histories<H: Recorded + ?Sized>(
    history: &H,
    objects: &[ObjectHistory],
    expectations: &Expectations,
    held: u64,
) -> Result<Judged, H::Error> {
    let context = CheckContext::of(history, expectations)?;
    let mut judged = operations::check(history, &context, expectations, held)?;
    if expectations.former_leaders_answer {
        former_leader::check_again(&mut judged, || {
            let history = WithoutLateReads::new(history, expectations.recovery_bound_ns)?;
            let context = CheckContext::of(&history, expectations)?;
            operations::check(&history, &context, expectations, held)
        })?;
    }
    let objects = objects::check(objects, &context, expectations);
    let judgement = &mut judged.judgement;
    add_verdicts(judgement, objects.invariants);
    judgement.stats.workloads.extend(objects.stats);
    add_verdicts(judgement, context.survey.malformed_responses.verdict(None));
    add_verdicts(judgement, probed_service::check(&context, expectations));
    Ok(judged)
}

/// Merges further verdicts. Once one source has reported an outage, the others would only repeat it.
fn add_verdicts(judgement: &mut Judgement, verdicts: impl IntoIterator<Item = InvariantVerdict>) {
    let is_reported = judgement.invariants.iter().any(is_outage);
    for verdict in verdicts {
        if !(is_reported && is_outage(&verdict)) {
            judgement.merge_history(verdict);
        }
    }
}
