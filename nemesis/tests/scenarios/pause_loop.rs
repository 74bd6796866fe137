//! Tests the `pause-loop` fault.

use keyquake_cluster::NodeStatus;
use keyquake_nemesis::{FaultStep, PAUSE_LOOP, Target};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::actors::{fault, pid};
use crate::loopback::play;
use crate::outcomes::{LONG, holds, lost};

pub fn takes_effect() {
    play(2, async |fixture| {
        let before = pid(fixture, 1);
        let pausing = fault(&PAUSE_LOOP, Target::Leader, 1_500);
        let records = holds(fixture, pausing, async {}).await;
        let healed = records.evidence(FaultStep::Healed);
        let paused = healed.strip_prefix("until healed: n2 was paused ");
        let (times, end) = paused.and_then(|rest| rest.split_once(" times")).unwrap();
        assert!(times.parse::<u32>().unwrap() >= 3, "{healed}");
        let suffix = "; healed: n2 resumed: 0 of 2 threads stopped";
        assert!(end.starts_with(suffix), "{healed}");
        assert_eq!(
            fixture.cluster.status(1),
            NodeStatus::Running { pid: before }
        );
    });
}

pub fn node_exits() {
    play(2, async |fixture| {
        let before = pid(fixture, 1);
        let end = async { kill(Pid::from_raw(before as i32), Signal::SIGKILL).unwrap() };
        let reason = lost(fixture, fault(&PAUSE_LOOP, Target::Leader, LONG), end).await;
        assert!(
            reason
                .starts_with("the fault lost its effect: the repeating fault on n2 stopped after "),
            "{reason}"
        );
        assert_ne!(pid(fixture, 1), before);
    });
}
