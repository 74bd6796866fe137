//! Lets the caller rule out steps, such as those that trigger a known bug.

use std::fmt;
use std::sync::Arc;

use keyquake_nemesis::PlannedFault;

use super::ScheduleBuilder;

type Predicate = dyn Fn(&[PlannedFault]) -> bool + Send + Sync;

/// Decides whether the beginning of a schedule is allowed.
#[derive(Clone)]
pub struct ScheduleFilter(pub Arc<Predicate>);

impl fmt::Debug for ScheduleFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ScheduleFilter")
    }
}

/// The time that passes after a rejection, in milliseconds, so that the schedule ends even if nothing is allowed.
const REJECTION_DELAY: u64 = 50;

impl ScheduleBuilder<'_> {
    /// Extends the schedule, and undoes that if the filter rejects the result.
    pub(super) fn if_allowed(&mut self, extend: impl FnOnce(&mut Self)) {
        let Some(ScheduleFilter(allows)) = &self.beginning.filter else {
            return extend(self);
        };
        let mut attempt = self.clone();
        extend(&mut attempt);
        if allows(&attempt.schedule) {
            *self = attempt;
            return;
        }
        // Keep the state that chooses steps, so that the next attempt differs.
        self.rng = attempt.rng;
        self.aim = attempt.aim;
        self.round = attempt.round;
        self.tried = attempt.tried;
        self.at += REJECTION_DELAY;
    }
}
