//! Runs all checks in order, and combines the histories and the audit of a run into its verdict.

use elle_rs::history::file::{ReadError, TornTail};
use elle_rs::history::{Event, Key, Value};
use keyquake_record::{EVENT_BYTES_MAX, InvariantVerdict, RecordedRun, WrittenTwice};

use crate::availability::{RecoveryStarts, Service};
use crate::certified::Judged;
use crate::context::CheckContext;
use crate::duplicate_writes::{self};
use crate::expectations::Expectations;
use crate::former_leader::{self, WithoutLateReads};
use crate::judgement::Judgement;
use crate::objects::{self, ObjectHistory, ObjectVerdicts};
use crate::recorded::{InMemory, Recorded};
use crate::{failed_starts, lost_writes, operations, reduced_load, revisions};

/// The results of the disk audit that contribute to a verdict.
#[derive(Clone, Debug, Default)]
pub struct DiskResults {
    pub invariants: Vec<InvariantVerdict>,
    /// The values that appear in no row version on any disk. Empty unless the store retains old versions, because
    /// otherwise a missing value may simply have been overwritten.
    pub never_stored: Vec<(Key, Value)>,
    pub written_twice: Vec<WrittenTwice>,
}

/// Checks a run. If several checks produce a verdict on the same invariant, the worst verdict wins.
///
/// `disks` is called after the histories have been checked, so the audit can run concurrently.
pub fn check(
    run: &RecordedRun,
    objects: &[ObjectHistory],
    disks: impl FnOnce() -> DiskResults,
    expectations: &Expectations,
) -> Result<Judged, ReadError> {
    let mut checked = if run.is_whole {
        let (events, torn) = (&run.events[..], run.torn);
        let Ok(checked) = histories(
            &InMemory { events, torn },
            run,
            objects,
            expectations,
            u64::MAX,
        );
        checked
    } else {
        histories(&*run.path, run, objects, expectations, EVENT_BYTES_MAX)?
    };
    let result = &mut checked.judgement;
    let disks = disks();
    for verdict in disks.invariants {
        result.merge(verdict);
    }
    lost_writes::add(result, &disks.never_stored, &run.events);
    duplicate_writes::add(result, &disks.written_twice, &run.events);
    Ok(checked)
}

/// Checks only the events of `history.kqh`. `torn` is the partial record at the end of that file.
pub fn check_events(
    events: &[Event],
    torn: Option<&TornTail>,
    expectations: &Expectations,
) -> Judged {
    let torn = torn.copied();
    let run = RecordedRun::default();
    let Ok(checked) = histories(
        &InMemory { events, torn },
        &run,
        &[],
        expectations,
        u64::MAX,
    );
    checked
}

/// Checks only `history.kqh` of a run, and keeps about `held` bytes of events in memory at a time.
pub fn check_file(
    run: &RecordedRun,
    expectations: &Expectations,
    held: u64,
) -> Result<Judged, ReadError> {
    histories(&*run.path, run, &[], expectations, held)
}

/// Checks only object histories, except for their availability. `events` provides the faults and steps.
pub fn check_objects(
    histories: &[ObjectHistory],
    events: &[Event],
    expectations: &Expectations,
) -> ObjectVerdicts {
    let run = RecordedRun::default();
    let Ok(context) = CheckContext::of(&InMemory { events, torn: None }, &run, expectations);
    objects::check(histories, &context, expectations)
}

/// Returns what AVAIL requires at `time_ns` of a run in progress. Without recorded leaders, every fault is assumed to have
/// caused a failover, which gives the latest possible starts.
pub fn recovery_starts(
    run: &RecordedRun,
    expectations: &Expectations,
    time_ns: u64,
) -> RecoveryStarts {
    let (events, torn) = (&run.events[..], None);
    let Ok(context) = CheckContext::of(&InMemory { events, torn }, run, expectations);
    context.requirements.starts_at(time_ns)
}

fn histories<H: Recorded + ?Sized>(
    history: &H,
    run: &RecordedRun,
    objects: &[ObjectHistory],
    expectations: &Expectations,
    held: u64,
) -> Result<Judged, H::Error> {
    let context = CheckContext::of(history, run, expectations)?;
    let objects = objects::check(objects, &context, expectations);
    let mut checked = operations::check(history, &context, objects.service, expectations, held)?;
    if expectations.promises.former_leaders_answer {
        let former_leaders = &context.former_leaders;
        former_leader::check_again(&mut checked, || {
            let history = WithoutLateReads {
                history,
                former_leaders,
            };
            let context = CheckContext::of(&history, run, expectations)?;
            operations::check(&history, &context, Service::default(), expectations, held)
        })?;
        former_leaders.state_shares(history, &mut checked.judgement.invariants)?;
    }
    let result = &mut checked.judgement;
    add_verdicts(result, objects.invariants);
    result.stats.workloads.extend(objects.stats);
    let starved = &run.observations.starved;
    let shortage = reduced_load::check(&result.stats, starved, expectations);
    add_verdicts(result, shortage);
    add_verdicts(result, context.survey.malformed_responses.verdict(None));
    add_verdicts(result, revisions::check(run, &context, expectations));
    let unreadable =
        failed_starts::check(result, &context.timeline, &run.observations, expectations);
    add_verdicts(result, unreadable);
    Ok(checked)
}

fn add_verdicts(result: &mut Judgement, verdicts: impl IntoIterator<Item = InvariantVerdict>) {
    for verdict in verdicts {
        result.merge_history(verdict);
    }
}
