//! Runs a fault and checks that it stays in effect, never takes effect, or loses its effect.

use std::sync::Arc;

use keyquake_nemesis::{FaultStep, PlannedFault, ScheduleReport};

use crate::actors::{HELD, INEFFECTIVE, LOST, Records, perform};
use crate::stage::Fixture;

/// A duration that is long enough for a test to undo the fault. A fault that loses its effect ends early.
pub const LONG: u64 = 30_000;

/// Runs a fault that must stay in effect for its whole duration.
pub async fn holds(
    fixture: &Fixture,
    planned: PlannedFault,
    meanwhile: impl Future<Output = ()>,
) -> Arc<Records> {
    let (records, report) = perform(fixture, planned, meanwhile).await;
    check(&records, &report, &HELD);
    records
}

/// Runs a fault that must never take effect, and returns the reason.
pub async fn never(fixture: &Fixture, planned: PlannedFault) -> String {
    let (records, report) = perform(fixture, planned, async {}).await;
    check(&records, &report, &INEFFECTIVE);
    records.evidence(FaultStep::Ineffective)
}

/// Runs a fault that must lose its effect because of `sabotage`, and returns the reason.
pub async fn lost(
    fixture: &Fixture,
    planned: PlannedFault,
    sabotage: impl Future<Output = ()>,
) -> String {
    let (records, report) = perform(fixture, planned, sabotage).await;
    check(&records, &report, &LOST);
    records.evidence(FaultStep::Ineffective)
}

fn check(records: &Records, report: &ScheduleReport, states: &[FaultStep]) {
    assert_eq!(records.states(), states, "{records:?}");
    let is_effective = !states.contains(&FaultStep::Ineffective);
    assert_eq!(report.faults[0].effective, is_effective);
    assert!(report.faults[0].healed);
}
