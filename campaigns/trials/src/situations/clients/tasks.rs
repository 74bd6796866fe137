//! Matches the tasks of a store file with the faults on their nodes.

use keyquake_nemesis::FULL_DISK;
use keyquake_operator::TASK;
use keyquake_record::{FaultInterval, FaultStep, RecordedRun};

use super::cutoffs::{MS, downtimes, kind_of};
use crate::situations::tally::SituationCount;

/// A downtime starts at the last poll that found the process, which may then have run for this long.
const PROCESS_POLL_NS: u64 = 250 * MS;

/// Counts the tasks that a crash interrupted.
pub(super) fn crashes(run: &RecordedRun) -> SituationCount {
    tally(run, |task, fault| {
        kind_of(fault).is_some_and(|kind| kind.is_crash)
            && task.start_ns() < fault.start_ns()
            && task
                .time_of(FaultStep::Effective)
                .is_some_and(|result_ns| fault.start_ns() < result_ns)
    })
}

/// Counts the tasks that started on a full disk.
pub(super) fn on_full_disk(run: &RecordedRun) -> SituationCount {
    tally(run, |task, fault| {
        let start_ns = task.start_ns();
        let last_event = fault.events.iter().rfind(|event| event.time_ns <= start_ns);
        // The full disk may have terminated the node before the task started.
        let is_down = |&node: &u16| {
            downtimes(run, node)
                .any(|down| (down.from_ns + PROCESS_POLL_NS..down.until_ns).contains(&start_ns))
        };
        fault.facts.kind == FULL_DISK.name
            && last_event.is_some_and(|event| event.step == FaultStep::Effective)
            && !task.nodes.iter().any(is_down)
    })
}

/// Counts the tasks for which `matches(task, fault)` holds with an effective fault.
fn tally(
    run: &RecordedRun,
    matches: impl Fn(&FaultInterval, &FaultInterval) -> bool,
) -> SituationCount {
    let effective = || {
        run.timeline
            .faults
            .values()
            .filter(|entry| entry.at(FaultStep::Effective).is_some())
    };
    let mut tally = SituationCount::default();
    for task in effective().filter(|step| step.facts.kind == TASK.name) {
        // A task runs on one node at a time, and the history does not show on which, so the fault must hit them all.
        let hits =
            |fault: &&FaultInterval| task.nodes.iter().all(|node| fault.nodes.contains(node));
        match effective().filter(hits).find(|fault| matches(task, fault)) {
            Some(fault) if fault.at(FaultStep::Healed).is_some() => tally.reached += 1,
            Some(_) => tally.unrecovered += 1,
            None => {}
        }
    }
    tally
}
