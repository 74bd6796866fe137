//! Tests CPU and memory limits, including the error for a user without permission to create cgroups.

use std::io::{Seek, Write};
use std::time::Duration;

use keyquake_cluster::{Ending, NodeStatus};
use keyquake_nemesis::{FaultStep, MEMORY_LIMIT, SLOW_CPU, Target};

use crate::actors::{fault, pid, up};
use crate::loopback;
use crate::outcomes::{LONG, holds, lost, never};
use crate::stage::{Fixture, block_on, launch_part};

const MIB: usize = 1 << 20;

fn serve() {
    println!("serving");
    std::io::stdout().flush().unwrap();
}

pub fn part_idle() {
    serve();
    std::thread::sleep(Duration::from_secs(3600));
}

pub fn part_busy() {
    serve();
    loop {
        std::hint::spin_loop();
    }
}

/// Allocates 256 MiB, slowly enough for the limit to be set in the meantime.
pub fn part_hungry() {
    serve();
    let mut taken = Vec::new();
    while taken.len() < 256 {
        taken.push(vec![1_u8; MIB]);
        std::thread::sleep(Duration::from_millis(40));
    }
    part_idle();
}

/// Fills the page cache, which the kernel can reclaim for files on a disk. Uses `/var/tmp` because `/tmp` may be in
/// memory.
pub fn part_writer() {
    let mut file = tempfile::tempfile_in("/var/tmp").unwrap();
    serve();
    let block = vec![7; MIB];
    loop {
        file.rewind().unwrap();
        for _ in 0..64 {
            file.write_all(&block).unwrap();
            file.sync_data().unwrap();
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

/// Runs a scenario with two nodes in their own cgroups.
fn play(part: &str, scene: impl AsyncFnOnce(&Fixture)) {
    let kind = loopback::enter();
    block_on(async {
        let fixture = up(Fixture::grouped(&kind, 2, launch_part(part)).await).await;
        scene(&fixture).await;
        fixture.end().await;
    });
}

pub fn slow_cpu() {
    play("part_busy", async |fixture| {
        let records = holds(fixture, fault(&SLOW_CPU, Target::All, 700), async {}).await;
        let effective = records.evidence(FaultStep::Effective);
        assert!(
            effective.starts_with(
                "n1 is limited to 0.02 cores; n2 is limited to 0.02 cores; n1 was throttled"
            ),
            "{effective}"
        );
        let healed = records.evidence(FaultStep::Healed);
        assert!(
            healed.contains("n2 has no CPU limit; n1 is running"),
            "{healed}"
        );
        let after = fixture.cluster.allowance(1).await.unwrap();
        assert!(after.cores.is_none() && after.throttled > 1, "{after:?}");
    });
}

pub fn slow_cpu_idle() {
    play("part_idle", async |fixture| {
        let reason = never(fixture, fault(&SLOW_CPU, Target::Leader, LONG)).await;
        assert!(
            reason.ends_with("n2 is limited to 0.02 cores, but was not throttled within 5 s"),
            "{reason}"
        );
        let after = fixture.cluster.allowance(1).await.unwrap();
        assert_eq!(after.cores, None);
    });
}

pub fn slow_cpu_lifted() {
    play("part_busy", async |fixture| {
        let lift = async {
            fixture.cluster.limit_cpu(1, None).await.unwrap();
        };
        let reason = lost(fixture, fault(&SLOW_CPU, Target::Leader, LONG), lift).await;
        let lost =
            "the fault lost its effect: n2 should be limited to 0.02 cores, but has no limit";
        assert_eq!(reason, lost);
    });
}

pub fn memory_limit_kills() {
    play("part_hungry", async |fixture| {
        let before = pid(fixture, 1);
        let dead = async {
            fixture.cluster.wait_exit(1).await.unwrap();
            let exited = NodeStatus::Exited(Ending::OutOfMemory);
            assert_eq!(fixture.cluster.status(1), exited);
        };
        let short = fault(&MEMORY_LIMIT, Target::Leader, 1_500);
        let records = holds(fixture, short, dead).await;
        let healed = records.evidence(FaultStep::Healed);
        assert!(
            healed.starts_with("until healed: n2 was OOM-killed at its limit of "),
            "{healed}"
        );
        assert!(healed.contains("n2 has no memory limit; n2 was restarted"));
        assert_ne!(pid(fixture, 1), before);
        let after = fixture.cluster.allowance(1).await.unwrap();
        assert_eq!(after.memory, None);
    });
}

pub fn memory_limit_survived() {
    play("part_writer", async |fixture| {
        let before = pid(fixture, 1);
        let short = fault(&MEMORY_LIMIT, Target::Leader, 700);
        let records = holds(fixture, short, async {}).await;
        let healed = records.evidence(FaultStep::Healed);
        assert!(
            healed.starts_with("until healed: n2 reached its memory limit ")
                && healed.contains("and survived"),
            "{healed}"
        );
        assert_eq!(pid(fixture, 1), before);
    });
}

pub fn memory_limit_idle() {
    play("part_idle", async |fixture| {
        let reason = never(fixture, fault(&MEMORY_LIMIT, Target::Leader, LONG)).await;
        assert!(
            reason.ends_with("did not reach the limit within 5 s"),
            "{reason}"
        );
    });
}

pub fn memory_limit_lifted() {
    play("part_writer", async |fixture| {
        let lift = async {
            fixture.cluster.limit_memory(1, None).await.unwrap();
        };
        let reason = lost(fixture, fault(&MEMORY_LIMIT, Target::Leader, LONG), lift).await;
        assert!(reason.ends_with("but has no limit"), "{reason}");
    });
}

pub fn without_groups() {
    loopback::play(2, async |fixture| {
        for name in [&SLOW_CPU, &MEMORY_LIMIT] {
            let reason = never(fixture, fault(name, Target::Leader, LONG)).await;
            let wanted = "n2 can't be given resource limits: it has no control group of its own";
            assert_eq!(reason, wanted);
        }
    });
}
