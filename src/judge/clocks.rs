//! How wrong the clocks of a run's nodes were, by its plan and its history.

use std::time::Duration;

use elle_rs::history::{Event, FaultStep};
use keyquake_judge::WrongClock;
use keyquake_nemesis::planned_clock_change;

use crate::plan::Plan;

/// One entry for each fault of clocks that began. A fault that was not healed lasts until the history ends.
pub fn wrong_clocks(plan: &Plan, events: &[Event]) -> Vec<WrongClock> {
    let time_of = |position: u32, step: FaultStep| {
        events.iter().find_map(|event| match event {
            Event::Fault(one) if (one.fault, one.step) == (position, step) => Some(one.time_ns),
            _ => None,
        })
    };
    let faults = (0..).zip(&plan.faults).filter_map(|(position, planned)| {
        let change = planned_clock_change(planned)?;
        let from_ns = time_of(position, FaultStep::Armed)?;
        let until_ns =
            time_of(position, FaultStep::Healed).or(events.last().map(Event::time_ns))?;
        let held = Duration::from_nanos(until_ns.saturating_sub(from_ns));
        let errors = change.errors_within(held);
        Some(WrongClock {
            from_ns,
            until_ns,
            ahead_ns: errors.end().unsigned_abs(),
            behind_ns: errors.start().unsigned_abs(),
        })
    });
    faults.collect()
}
