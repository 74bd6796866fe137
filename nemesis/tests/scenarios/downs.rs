//! Tests `restart` and `crash-loop`, on one node and on the whole cluster.

use keyquake_cluster::NodeStatus;
use keyquake_nemesis::{CRASH_LOOP, FaultStep, KILL, PAUSE, RESTART, Target};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::actors::{fault, pid};
use crate::loopback::play;
use crate::outcomes::{LONG, holds, lost, never};
use crate::stage::{Fixture, until};

async fn terminate(fixture: &Fixture, node: u16) {
    let pid = Pid::from_raw(pid(fixture, node) as i32);
    kill(pid, Signal::SIGTERM).unwrap();
    fixture.cluster.wait_exit(node).await.unwrap();
}

pub fn restart_takes_effect() {
    play(2, async |fixture| {
        let before = pid(fixture, 1);
        let records = holds(fixture, fault(&RESTART, Target::Leader, 400), async {}).await;
        assert_eq!(records.nodes(), [1]);
        let effective = format!(
            "n2 (previously running (pid {before})) was sent SIGTERM and ended by signal 15 (SIGTERM); n2 is down"
        );
        assert_eq!(records.evidence(FaultStep::Effective), effective);
        let healed = records.evidence(FaultStep::Healed);
        assert!(
            healed.starts_with("until healed: n2 is down; healed: n2 was restarted (pid "),
            "{healed}"
        );
        assert_ne!(pid(fixture, 1), before);
    });
}

pub fn all_nodes() {
    play(3, async |fixture| {
        for (name, end) in [
            (&RESTART, "ended by signal 15 (SIGTERM)"),
            (&KILL, "was killed with SIGKILL"),
        ] {
            let before: Vec<_> = (0..3).map(|node| pid(fixture, node)).collect();
            let all_down = async {
                let all = [0, 1, 2].map(|node| fixture.cluster.status(node));
                assert!(all.iter().all(|status| !status.is_up()), "{all:?}");
            };
            let records = holds(fixture, fault(name, Target::All, 300), all_down).await;
            assert_eq!(records.nodes(), [0, 1, 2]);
            assert_eq!(records.evidence(FaultStep::Armed), "target: all");
            let effective = records.evidence(FaultStep::Effective);
            assert_eq!(effective.matches(end).count(), 3, "{effective}");
            for (node, before) in (0..).zip(before) {
                assert_ne!(pid(fixture, node), before);
            }
        }
        let records = holds(fixture, fault(&PAUSE, Target::All, 300), async {}).await;
        let held = records.evidence(FaultStep::Effective);
        assert_eq!(held.matches("2 of 2 threads stopped").count(), 6, "{held}");
    });
}

pub fn restart_of_the_dead() {
    play(2, async |fixture| {
        terminate(fixture, 1).await;
        let reason = never(fixture, fault(&RESTART, Target::All, LONG)).await;
        let dead = "cannot stop n2: it is not up (ended by signal 15 (SIGTERM))";
        assert!(reason.ends_with(dead), "{reason}");
        // All nodes are up again, including the one that was already down.
        (0..2).for_each(|node| assert!(pid(fixture, node) > 0));
    });
}

pub fn restart_undone() {
    play(2, async |fixture| {
        let revive = async {
            fixture.cluster.start(1).await.unwrap();
        };
        let reason = lost(fixture, fault(&RESTART, Target::Leader, LONG), revive).await;
        assert!(
            reason.starts_with(
                "the fault lost its effect: n2 should be down (node status: running (pid "
            ),
            "{reason}"
        );
    });
}

pub fn crash_loop_takes_effect() {
    play(2, async |fixture| {
        let records = holds(fixture, fault(&CRASH_LOOP, Target::All, 2_500), async {}).await;
        let healed = records.evidence(FaultStep::Healed);
        let kills: Vec<u32> = healed
            .split(" was killed ")
            .skip(1)
            .filter_map(|rest| rest.split_once(" times with SIGKILL")?.0.parse().ok())
            .collect();
        assert_eq!(kills.len(), 2, "{healed}");
        for (node, kills) in (0..).zip(kills) {
            assert!(kills >= 3, "{healed}");
            // Every kill that the evidence counts also appears in the log.
            let ends = fixture.log(node).matches("ended by signal 9").count();
            assert!((kills as usize..=kills as usize + 1).contains(&ends));
            assert!(pid(fixture, node) > 0);
        }
    });
}

pub fn crash_loop_of_the_dead() {
    play(2, async |fixture| {
        terminate(fixture, 1).await;
        let reason = never(fixture, fault(&CRASH_LOOP, Target::Leader, LONG)).await;
        let dead = "the repeating fault on n2 stopped after 0 kills: n2 can't be killed: it is not up (ended by \
            signal 15 (SIGTERM))";
        assert!(reason.ends_with(dead), "{reason}");
    });
}

pub fn crash_loop_broken() {
    play(2, async |fixture| {
        // Terminate the node from outside the fault, while it is briefly up between two of the fault's kills.
        let interfere = async {
            until("the node is briefly up", || {
                match fixture.cluster.status(1) {
                    NodeStatus::Running { pid } => {
                        kill(Pid::from_raw(pid as i32), Signal::SIGTERM).is_ok()
                    }
                    _ => false,
                }
            })
            .await;
        };
        let reason = lost(fixture, fault(&CRASH_LOOP, Target::Leader, LONG), interfere).await;
        assert!(
            reason
                .starts_with("the fault lost its effect: the repeating fault on n2 stopped after ")
                && reason.contains("signal 15"),
            "{reason}"
        );
    });
}
