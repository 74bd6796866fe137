//! Tests the `kill` and `pause` faults.

use keyquake_cluster::NodeStatus;
use keyquake_nemesis::{FaultStep, KILL, PAUSE, PlannedFault, Target};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::actors::{Leads, NeverHealthy, fault, pid};
use crate::loopback::{perform_with, play, run_with};
use crate::outcomes::{LONG, holds, lost, never};
use crate::stage::until;

fn signal(pid: u32, signal: Signal) {
    kill(Pid::from_raw(pid as i32), signal).unwrap();
}

pub fn kill_takes_effect() {
    play(3, async |fixture| {
        let before = pid(fixture, 1);
        let records = holds(fixture, fault(&KILL, Target::Leader, 500), async {}).await;
        assert_eq!(records.nodes(), [1]);
        assert_eq!(records.evidence(FaultStep::Armed), "target: the leader, n2");
        let effective =
            format!("n2 (previously running (pid {before})) was killed with SIGKILL; n2 is down");
        assert_eq!(records.evidence(FaultStep::Effective), effective);
        let healed = records.evidence(FaultStep::Healed);
        assert!(
            healed.starts_with("until healed: n2 is down; healed: n2 was restarted (pid "),
            "{healed}"
        );
        assert_ne!(pid(fixture, 1), before);
    });
}

pub fn kill_of_the_dead() {
    play(2, async |fixture| {
        signal(pid(fixture, 1), Signal::SIGKILL);
        // The process does not exit immediately after the signal.
        fixture.cluster.wait_exit(1).await.unwrap();
        let reason = never(fixture, fault(&KILL, Target::Nodes(vec![1]), LONG)).await;
        assert_eq!(
            reason,
            "n2 can't be killed: it is not up (ended by signal 9 (SIGKILL))"
        );
        pid(fixture, 1);
    });
}

pub fn kill_undone() {
    play(2, async |fixture| {
        let revive = async {
            fixture.cluster.start(1).await.unwrap();
        };
        let reason = lost(fixture, fault(&KILL, Target::Leader, LONG), revive).await;
        assert!(
            reason.starts_with(
                "the fault lost its effect: n2 should be down (node status: running (pid "
            ),
            "{reason}"
        );
    });
}

pub fn kill_not_healed() {
    play(2, async |fixture| {
        let killed = fault(&KILL, Target::Leader, 50);
        let (records, report) = perform_with(fixture, Leads(Some(1)), &NeverHealthy, killed).await;
        assert_eq!(
            records.states(),
            [
                FaultStep::Armed,
                FaultStep::Effective,
                FaultStep::HealFailed
            ]
        );
        assert!(report.faults[0].effective && !report.faults[0].healed);
        let reason = records.evidence(FaultStep::HealFailed);
        assert!(
            reason.ends_with("but is not serving requests: connection refused"),
            "{reason}"
        );
    });
}

pub fn schedule_stops_after_two_failed_heals() {
    play(2, async |fixture| {
        // The schedule must end without waiting for its last entry to become due.
        let schedule = [0, 100, 200, 3_600_000]
            .map(|at| PlannedFault::held(at, 50, &KILL, Target::Nodes(vec![1])));
        let (_, report) = run_with(fixture, Leads(Some(0)), &NeverHealthy, &schedule).await;
        assert_eq!((report.faults.len(), report.not_reached), (2, 2));
        assert_eq!(
            report.abandonment().as_deref(),
            Some(
                "fault 1 (kill) and fault 2 (kill) failed to heal; skipped 2 of 4 faults and steps"
            )
        );
    });
}

pub fn pause_takes_effect() {
    play(3, async |fixture| {
        let paused = pid(fixture, 1);
        let status = || fixture.cluster.status(1);
        let records = holds(fixture, fault(&PAUSE, Target::Leader, 700), async {
            assert_eq!(status(), NodeStatus::Paused { pid: paused });
        })
        .await;
        let effective = records.evidence(FaultStep::Effective);
        assert!(
            effective.starts_with("n2: 2 of 2 threads stopped, ")
                && effective.contains("n2 has not run"),
            "{effective}"
        );
        let healed = records.evidence(FaultStep::Healed);
        assert!(
            healed.contains("healed: n2 resumed: 0 of 2 threads stopped"),
            "{healed}"
        );
        assert_eq!(status(), NodeStatus::Running { pid: paused });
    });
}

pub fn pause_of_the_dead() {
    play(2, async |fixture| {
        signal(pid(fixture, 1), Signal::SIGTERM);
        fixture.cluster.wait_exit(1).await.unwrap();
        let reason = never(fixture, fault(&PAUSE, Target::Leader, LONG)).await;
        assert_eq!(
            reason,
            "n2 can't be paused: it is not up (ended by signal 15 (SIGTERM))"
        );
    });
}

pub fn pause_undone() {
    play(2, async |fixture| {
        let paused = pid(fixture, 1);
        let wake = async { signal(paused, Signal::SIGCONT) };
        let reason = lost(fixture, fault(&PAUSE, Target::Leader, LONG), wake).await;
        assert!(
            reason.starts_with(
                "the fault lost its effect: n2 should be stopped, but 0 of 2 threads stopped"
            ),
            "{reason}"
        );
    });
}

pub fn pause_interrupted() {
    play(2, async |fixture| {
        let paused = pid(fixture, 1);
        let switches = || fixture.cluster.census(1).unwrap().switches;
        let nap = async {
            let before = switches();
            signal(paused, Signal::SIGCONT);
            until("it has run", || switches() > before).await;
            signal(paused, Signal::SIGSTOP);
        };
        let reason = lost(fixture, fault(&PAUSE, Target::Leader, LONG), nap).await;
        assert!(
            reason.starts_with("the fault lost its effect: n2 ran while paused: "),
            "{reason}"
        );
    });
}
