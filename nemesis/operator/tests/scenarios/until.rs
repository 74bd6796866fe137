//! Tests faults that last until a condition holds.

use std::time::Duration;

use keyquake_cluster::{NetworkMode, enter_own_network};
use keyquake_nemesis::{FaultStep, KILL, PAUSE, PlannedFault, Progress, Target, Until};
use keyquake_operator::Call;

use crate::actors::{Watch, fault, serving};
use crate::operator::{IDLE, MockOperator, admin, perform_watched};
use crate::stage::block_on;

/// Returns the progress of a node with this last log index and snapshot index.
fn at(leads: bool, last_log: u64, snapshot: u64) -> Progress {
    Progress {
        leads,
        last_log,
        applied: last_log,
        snapshot,
    }
}

pub fn steps_precede_snapshot() {
    let kind = enter_own_network(NetworkMode::Loopback).unwrap();
    block_on(async {
        let fixture = serving(&kind, 3).await;
        let watch = Watch::new(0.0, &[]);
        watch.is_at(0, at(false, 70, 10));
        watch.is_at(1, at(true, 72, 10));
        let schedule = [
            PlannedFault {
                until: Some(Until::Snapshot),
                ..fault(&PAUSE, Target::Follower, 20_000)
            },
            PlannedFault {
                at: Duration::from_millis(1_000),
                ..admin(Call::RotateStorage)
            },
        ];
        let mock = MockOperator {
            call: Ok(7),
            applied: Ok("n1, n2"),
            ..IDLE
        };
        let snapshots = async {
            // Make n1 and n2 report new snapshots twice: well before the step, and well after it.
            for (wait_ms, last_log) in [(400, 140), (1_200, 300)] {
                tokio::time::sleep(Duration::from_millis(wait_ms)).await;
                watch.is_at(0, at(false, last_log, last_log - 10));
                watch.is_at(1, at(true, last_log, last_log - 10));
            }
        };
        let run = perform_watched(&fixture, &mock, &watch, &schedule, snapshots);
        let (records, report) = run.await;
        assert!(report.faults.iter().all(|fault| fault.effective));
        let healed = records.of(0).pop().unwrap().1;
        let expected = "the last log index of n3 is at most 140, and the other nodes' newest snapshots are: n1 at 290";
        assert!(healed.contains(expected), "{healed}");
        fixture.end().await;
    });
}

/// Kills n3 and keeps it down until the other nodes have taken a snapshot, for at most `hold_ms`. Calls `meanwhile`
/// while n3 is down.
fn away(
    hold_ms: u64,
    meanwhile: impl Fn(&Watch),
) -> (std::sync::Arc<crate::actors::Records>, bool) {
    let kind = enter_own_network(NetworkMode::Loopback).unwrap();
    block_on(async {
        let fixture = serving(&kind, 3).await;
        let watch = Watch::new(0.0, &[]);
        watch.is_at(0, at(false, 70, 10));
        watch.is_at(1, at(true, 72, 10));
        let kill = [PlannedFault {
            until: Some(Until::Snapshot),
            ..fault(&KILL, Target::Follower, hold_ms)
        }];
        let sabotage = async {
            // Wait until the fault has been checked once.
            tokio::time::sleep(Duration::from_millis(450)).await;
            meanwhile(&watch);
        };
        let run = perform_watched(&fixture, &IDLE, &watch, &kill, sabotage);
        let (records, report) = run.await;
        assert!(report.faults[0].healed);
        assert_eq!(records.nodes(), [2]);
        fixture.end().await;
        (records, report.faults[0].effective)
    })
}

pub fn snapshot_is_taken() {
    let (records, effective) = away(20_000, |watch| {
        watch.is_at(0, at(false, 140, 130));
        watch.is_at(1, at(true, 141, 73));
        watch.is_at(2, at(false, 141, 130));
    });
    assert!(effective);
    let healed = records.evidence(FaultStep::Healed);
    for fragment in [
        "until healed: n3 is down; the last log index of n3 is at most 72, and the other nodes' newest snapshots are: \
         n1 at 130, n2 at 73; healed: n3 was restarted",
        "; n3 caught up from a snapshot at index 130 and has applied index 141",
    ] {
        assert!(healed.contains(fragment), "{healed}");
    }
}

pub fn snapshot_missed() {
    // The log of n2 still has every entry that n3 needs.
    let (records, effective) = away(1_000, |watch| {
        watch.is_at(0, at(false, 140, 130));
        watch.is_at(1, at(true, 141, 72));
    });
    assert!(!effective);
    assert_eq!(
        records.evidence(FaultStep::Ineffective),
        "the fault was too short to force a snapshot: the last log index of n3 is at most 72, and the other nodes' \
         newest snapshots are: n1 at 130, n2 at 72"
    );
}
