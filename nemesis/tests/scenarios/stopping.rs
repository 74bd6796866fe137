//! Tests the runner itself: stopping a run early, and resolving targets.

use std::sync::Arc;
use std::time::Duration;

use keyquake_cluster::NodeStatus;
use keyquake_nemesis::{ActiveFaults, FaultStep, KILL, PAUSE, PlannedFault, Target, run};
use tokio::sync::watch;

use crate::actors::{
    HELD, INEFFECTIVE, Leads, LeadsSlowly, LogHealth, Records, fault, pid, probes,
};
use crate::loopback::{perform_with, play};

pub fn stop_heals() {
    play(2, async |fixture| {
        let (records, (end, stop), active) = (
            Records::new(),
            watch::channel(false),
            ActiveFaults::default(),
        );
        let hour = Duration::from_secs(3600);
        let later = PlannedFault {
            at: hour * 2,
            ..fault(&KILL, Target::Leader, 1_000)
        };
        let schedule = [
            PlannedFault {
                hold: hour,
                ..fault(&PAUSE, Target::Leader, 0)
            },
            later.clone(),
            later,
        ];
        let (leads, health) = (Leads(Some(1)), LogHealth(fixture));
        let running = run(
            &schedule,
            Arc::clone(&fixture.cluster),
            probes(&leads, &health),
            records.as_ref(),
            &active,
            stop,
        );
        let stopping = async {
            records.until_effective().await;
            let now = active.now();
            assert_eq!((now.len(), now[0].fault, now[0].kind), (1, 0, &PAUSE));
            assert_eq!(now[0].nodes, [1]);
            end.send(true).unwrap();
        };
        let (report, ()) = tokio::join!(running, stopping);
        assert_eq!(records.states(), HELD);
        assert_eq!((report.faults.len(), report.not_reached), (1, 2));
        assert!(report.faults[0].effective && active.now().is_empty());
        assert!(matches!(
            fixture.cluster.status(1),
            NodeStatus::Running { .. }
        ));
    });
}

pub fn slow_leader() {
    play(2, async |fixture| {
        let before = pid(fixture, 1);
        let killed = fault(&KILL, Target::Leader, 100);
        let (records, _) = perform_with(fixture, LeadsSlowly(1), &LogHealth(fixture), killed).await;
        assert_eq!(records.states(), HELD);
        assert_ne!(pid(fixture, 1), before);
    });
}

pub fn no_leader() {
    play(2, async |fixture| {
        let before = pid(fixture, 0);
        let killed = fault(&KILL, Target::Leader, 1_000);
        let (records, report) =
            perform_with(fixture, Leads(None), &LogHealth(fixture), killed).await;
        assert_eq!(records.states(), INEFFECTIVE);
        assert!(!report.faults[0].effective && report.faults[0].healed);
        assert_eq!(
            records.evidence(FaultStep::Ineffective),
            "there was no leader for 3 s, so the target could not be resolved"
        );
        assert_eq!(records.evidence(FaultStep::Healed), "nothing was applied");
        assert_eq!(pid(fixture, 0), before);
    });
}

pub fn follower() {
    play(2, async |fixture| {
        for leader in [0, 1] {
            let (leads, health) = (Leads(Some(leader)), LogHealth(fixture));
            let paused = fault(&PAUSE, Target::Follower, 50);
            let (records, _) = perform_with(fixture, leads, &health, paused).await;
            assert_eq!(records.nodes(), [1 - leader]);
            let armed = records.evidence(FaultStep::Armed);
            let wanted = format!(
                "target: follower n{} (the leader is n{})",
                2 - leader,
                leader + 1
            );
            assert_eq!(armed, wanted);
        }
    });
}

pub fn stop_while_aiming() {
    play(2, async |fixture| {
        let before = pid(fixture, 1);
        let (records, (end, stop)) = (Records::new(), watch::channel(false));
        let (schedule, active) = (
            [fault(&KILL, Target::Leader, 1_000)],
            ActiveFaults::default(),
        );
        let (no_leader, health) = (Leads(None), LogHealth(fixture));
        let running = run(
            &schedule,
            Arc::clone(&fixture.cluster),
            probes(&no_leader, &health),
            records.as_ref(),
            &active,
            stop,
        );
        let stopping = async { end.send(true).unwrap() };
        let (report, ()) = tokio::join!(running, stopping);
        assert_eq!((report.faults.len(), report.not_reached), (0, 1));
        assert_eq!(records.states(), []);
        assert_eq!(pid(fixture, 1), before);
    });
}
