//! The next fault. Each name that was asked for gets a fault before the time is over, as a run without one of them proves
//! nothing about it.

use keyquake_nemesis::FaultKind;
use keyquake_nemesis::draw::{CALM, HOLD};

use super::ScheduleBuilder;
use super::forecast::all_would_serve;

impl ScheduleBuilder<'_> {
    /// For each name without a fault in the schedule, the faults that it stands for.
    fn missing(&self) -> Vec<&[&'static FaultKind]> {
        let is_there =
            |kind: &&'static FaultKind| self.schedule.iter().any(|planned| planned.kind == *kind);
        let named = self.named.iter().map(Vec::as_slice);
        let missing = named.filter(|kinds| !kinds.is_empty() && !kinds.iter().any(is_there));
        missing.collect()
    }

    /// The time that the missing faults need.
    pub(super) fn time_for_missing(&self) -> u64 {
        self.missing().len() as u64 * (HOLD.1 + CALM.1)
    }

    /// Whether the missing faults need all the time that is left.
    pub(super) fn is_late(&self) -> bool {
        let missing = self.time_for_missing();
        missing > 0 && self.at + missing >= self.end
    }

    /// A missing fault, or else the next of the round; `None` if it is not possible now.
    pub(super) fn next_fault(&mut self) -> Option<&'static FaultKind> {
        // A node that would not serve again can't be ended.
        let may_end = all_would_serve(&self.model);
        let missing = self.missing().concat();
        if !missing.is_empty() {
            let possible = missing.into_iter();
            let mut possible: Vec<_> = possible
                .filter(|kind| may_end || !kind.may_end_nodes())
                .collect();
            let kind = self.dice.one_of(&mut possible)?;
            self.round.retain(|other| *other != kind);
            return Some(kind);
        }
        if self.round.is_empty() {
            self.round = self.dice.shuffled(&self.kinds);
        }
        self.round.pop()
    }
}
