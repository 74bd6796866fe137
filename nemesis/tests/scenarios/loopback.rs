//! Helpers for scenarios with nodes on the loopback network.

use std::sync::Arc;

use keyquake_cluster::{NetworkKind, NetworkMode, enter_own_network};
use keyquake_nemesis::{ActiveFaults, Health, LeaderFinder, PlannedFault, ScheduleReport, run};
use tokio::sync::watch;

use crate::actors::{Records, probes, serving};
use crate::stage::{Fixture, block_on};

pub fn enter() -> NetworkKind {
    enter_own_network(NetworkMode::Loopback).unwrap()
}

/// Runs a scenario with `nodes` serving nodes, and then stops them.
pub fn play(nodes: u16, scene: impl AsyncFnOnce(&Fixture)) {
    let kind = enter();
    block_on(async {
        let fixture = serving(&kind, nodes).await;
        scene(&fixture).await;
        fixture.end().await;
    });
}

/// Runs one fault with this leader and these health checks.
pub async fn perform_with(
    fixture: &Fixture,
    leader: impl LeaderFinder,
    health: &dyn Health,
    planned: PlannedFault,
) -> (Arc<Records>, ScheduleReport) {
    run_with(fixture, leader, health, &[planned]).await
}

/// Runs a schedule with this leader and these health checks.
pub async fn run_with(
    fixture: &Fixture,
    leader: impl LeaderFinder,
    health: &dyn Health,
    schedule: &[PlannedFault],
) -> (Arc<Records>, ScheduleReport) {
    let records = Records::new();
    let (_go_on, stop) = watch::channel(false);
    let report = run(
        schedule,
        Arc::clone(&fixture.cluster),
        probes(&leader, health),
        records.as_ref(),
        &ActiveFaults::default(),
        stop,
    )
    .await;
    (records, report)
}
