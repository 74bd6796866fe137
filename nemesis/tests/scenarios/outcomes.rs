//! Carries out a fault and checks how it goes: in force to its end, never, or not to its end.

use std::sync::Arc;

use keyquake_nemesis::{FaultStep, PlannedFault, ScheduleReport};

use crate::actors::{HELD, INEFFECTIVE, LOST, Records, perform};
use crate::stage::Fixture;

/// Long enough for the test to undo the fault; one that lost its effect ends early.
pub const LONG: u64 = 30_000;

/// Carries out a fault that must be in force for as long as it is held.
pub async fn holds(
    fixture: &Fixture,
    planned: PlannedFault,
    meanwhile: impl Future<Output = ()>,
) -> Arc<Records> {
    let (records, report) = perform(fixture, planned, meanwhile).await;
    check(&records, &report, &HELD);
    records
}

/// Carries out a fault that must never be in force; returns the reason.
pub async fn never(fixture: &Fixture, planned: PlannedFault) -> String {
    let (records, report) = perform(fixture, planned, async {}).await;
    check(&records, &report, &INEFFECTIVE);
    records.evidence(FaultStep::Ineffective)
}

/// Carries out a fault that must lose its effect by `sabotage`; returns the reason.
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
