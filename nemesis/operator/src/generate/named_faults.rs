//! Chooses the next fault. Every requested fault name is scheduled before time runs out, because a run proves nothing
//! about a fault that it never injects.

use keyquake_nemesis::FaultKind;
use keyquake_nemesis::generate::{FAULT_GAP, HOLD};

use super::ScheduleBuilder;
use super::predict::all_would_serve;

impl ScheduleBuilder<'_> {
    /// Returns the fault kinds for each requested fault name that has not been scheduled yet.
    fn missing(&self) -> Vec<&[&'static FaultKind]> {
        let is_there =
            |kind: &&'static FaultKind| self.schedule.iter().any(|planned| planned.kind == *kind);
        let named = self.named.iter().map(Vec::as_slice);
        let missing = named.filter(|kinds| !kinds.is_empty() && !kinds.iter().any(is_there));
        missing.collect()
    }

    /// Returns the time needed for the requested faults that have not been scheduled yet.
    pub(super) fn time_for_missing(&self) -> u64 {
        self.missing().len() as u64 * (HOLD.1 + FAULT_GAP.1)
    }

    /// Checks whether all the remaining time is needed for requested faults that are not in the schedule yet.
    pub(super) fn is_late(&self) -> bool {
        let missing = self.time_for_missing();
        missing > 0 && self.at + missing >= self.end
    }

    /// Returns a requested fault that has not been scheduled yet, or else the next one in a shuffled list of all
    /// enabled kinds. Returns `None` if no such fault is currently possible.
    pub(super) fn next_fault(&mut self) -> Option<&'static FaultKind> {
        // Allow faults that terminate a node only if every member could restart successfully.
        let may_end = all_would_serve(&self.model);
        let missing = self.missing().concat();
        if !missing.is_empty() {
            let mut possible: Vec<_> = missing
                .into_iter()
                .filter(|kind| may_end || !kind.may_terminate_nodes())
                .collect();
            let kind = self.rng.one_of(&mut possible)?;
            self.round.retain(|other| *other != kind);
            return Some(kind);
        }
        if self.round.is_empty() {
            self.round = self.rng.shuffled(&self.kinds);
        }
        self.round.pop()
    }
}
