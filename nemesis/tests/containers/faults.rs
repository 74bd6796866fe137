//! Tests every fault on containers. The fault must take effect, and keyquake must notice if the fault is undone early.

use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

use keyquake_cluster::{Ending, LinkRule, NetworkKind, NodeStatus};
use keyquake_nemesis::{
    CLOCK, CRASH_LOOP, FULL_DISK, FaultStep, KILL, MEMORY_LIMIT, NETWORK_DEGRADED, NETWORK_HOLD,
    PARTITION_HALVES, PARTITION_MAJORITY_RING, PARTITION_ONE, PARTITION_ONE_WAY, PAUSE,
    PlannedFault, RESTART, SLOW_CPU, Target,
};
use toml::Table;

use crate::actors::{fault, pid, serving, up};
use crate::outcomes::{self, LONG, lost, never};
use crate::stage::{Fixture, block_on, until};

/// The test nodes write 200 KiB per second, and must not fill their disks by themselves, even if a test takes minutes.
const SIZE: u64 = 64 << 20;

/// Returns a placeholder network kind. It does not matter here, because each container has its own network.
fn kind() -> NetworkKind {
    NetworkKind::Loopback {
        why: "the engine provides the network".into(),
    }
}

async fn playing(part: &str) -> Fixture {
    up(Fixture::new(&kind(), 2, part).await).await
}

async fn holds(
    fixture: &Fixture,
    planned: PlannedFault,
    meanwhile: impl Future<Output = ()>,
) -> String {
    let records = outcomes::holds(fixture, planned, meanwhile).await;
    records.evidence(FaultStep::Healed)
}

async fn terminate(fixture: &Fixture, node: u16) {
    let grace = std::time::Duration::ZERO;
    fixture.cluster.stop(node, grace).await.unwrap();
}

pub fn kill() {
    block_on(async {
        let fixture = serving(&kind(), 2).await;
        let before = pid(&fixture, 1);
        let seen = holds(&fixture, fault(&KILL, Target::All, 300), async {
            assert_eq!(
                fixture.cluster.status(1),
                NodeStatus::Exited(Ending::Signal(9))
            );
        })
        .await;
        assert!(seen.contains("n2 was restarted"), "{seen}");
        assert_ne!(pid(&fixture, 1), before);
        let revive = async {
            fixture.cluster.start(1).await.unwrap();
        };
        let planned = fault(&KILL, Target::Leader, LONG);
        let reason = lost(&fixture, planned.clone(), revive).await;
        assert!(reason.contains("n2 should be down"), "{reason}");
        terminate(&fixture, 1).await;
        let reason = never(&fixture, planned).await;
        assert!(reason.starts_with("n2 can't be killed"), "{reason}");
        fixture.end().await;
    });
}

pub fn pause() {
    block_on(async {
        let fixture = serving(&kind(), 2).await;
        let paused = fault(&PAUSE, Target::Leader, 500);
        let seen = holds(&fixture, paused, async {}).await;
        assert!(seen.contains("n2 has not run"), "{seen}");
        let wake = async {
            fixture.cluster.resume(1).await.unwrap();
        };
        let paused = fault(&PAUSE, Target::Leader, LONG);
        let reason = lost(&fixture, paused.clone(), wake).await;
        assert!(reason.contains("n2 should be stopped"), "{reason}");
        terminate(&fixture, 1).await;
        let reason = never(&fixture, paused).await;
        assert!(reason.starts_with("n2 can't be paused"), "{reason}");
        fixture.end().await;
    });
}

pub fn restart() {
    block_on(async {
        let fixture = serving(&kind(), 2).await;
        let full_restart = fault(&RESTART, Target::All, 200);
        let seen = holds(&fixture, full_restart.clone(), async {}).await;
        assert!(seen.contains("n1 was restarted"), "{seen}");
        terminate(&fixture, 1).await;
        let reason = never(&fixture, full_restart).await;
        assert!(reason.contains("cannot stop n2"), "{reason}");
        let revive = async {
            fixture.cluster.start(1).await.unwrap();
        };
        let planned = fault(&RESTART, Target::Leader, LONG);
        let reason = lost(&fixture, planned, revive).await;
        assert!(reason.contains("n2 should be down"), "{reason}");
        fixture.end().await;
    });
}

pub fn crash_loop() {
    block_on(async {
        let fixture = serving(&kind(), 2).await;
        let crashing = fault(&CRASH_LOOP, Target::Leader, 3_000);
        let seen = holds(&fixture, crashing, async {}).await;
        let kills = seen.split("n2 was killed ").nth(1).unwrap();
        let kills: u32 = kills.split(' ').next().unwrap().parse().unwrap();
        assert!(kills >= 2, "{seen}");
        terminate(&fixture, 1).await;
        let crashing = fault(&CRASH_LOOP, Target::Leader, LONG);
        let reason = never(&fixture, crashing).await;
        assert!(reason.contains("after 0 kills"), "{reason}");
        fixture.end().await;
    });
}

pub fn clock() {
    block_on(async {
        let fixture = playing("timekeeper").await;
        let is_behind = || {
            let log = fixture.log(1);
            let last = log
                .rsplit("it is ")
                .next()
                .and_then(|last| last.lines().next());
            let last: Option<u64> = last.and_then(|last| last.parse().ok());
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
            last.is_some_and(|last| last + 100 <= now.as_secs())
        };
        let wrong = |hold_ms| PlannedFault {
            details: Table::from_iter([("offset".to_owned(), "-100s".into())]),
            ..fault(&CLOCK, Target::Leader, hold_ms)
        };
        let seen = holds(
            &fixture,
            wrong(500),
            until("n2 reports the skewed time", is_behind),
        )
        .await;
        assert!(seen.contains("100.000 s behind"), "{seen}");
        until("n2 reports the correct time", || !is_behind()).await;
        let restore = async { fixture.cluster.restore_clocks(1).await.unwrap() };
        let reason = lost(&fixture, wrong(LONG), restore).await;
        assert!(reason.contains("uses the host's clocks"), "{reason}");
        fixture.end().await;
    });
}

pub fn partitions() {
    block_on(async {
        let fixture = serving(&kind(), 3).await;
        let kinds = [
            (&PARTITION_ONE, Target::Leader),
            (&PARTITION_HALVES, Target::Groups(vec![vec![1], vec![0, 2]])),
            (&PARTITION_MAJORITY_RING, Target::Nodes(vec![0, 1, 2])),
            (&PARTITION_ONE_WAY, Target::Leader),
        ];
        for (name, target) in kinds {
            let cluster = &fixture.cluster;
            let planned = fault(name, target.clone(), 300);
            let cut = async { assert!(!cluster.links().is_all_open()) };
            let seen = holds(&fixture, planned, cut).await;
            assert!(seen.contains("healed: measured: "), "{name}: {seen}");
            let reopen = async {
                let wanted = cluster.links();
                let closed = wanted.pairs().find(|&(from, to)| !wanted.is_open(from, to));
                let (from, to) = closed.unwrap();
                cluster.set_link(from, to, LinkRule::Open).await.unwrap();
            };
            let reason = lost(&fixture, fault(name, target, LONG), reopen).await;
            assert!(
                reason.contains("links in the wrong state"),
                "{name}: {reason}"
            );
        }
        fixture.end().await;
    });
}

pub fn network() {
    block_on(async {
        let fixture = up(Fixture::switched(3, "part_node").await).await;
        let cluster = &fixture.cluster;
        let planned = |kind, fields: &str, hold_ms| PlannedFault {
            details: toml::from_str(fields).unwrap(),
            ..fault(kind, Target::Leader, hold_ms)
        };
        for (kind, fields, at_end, wrong) in [
            (
                &NETWORK_DEGRADED,
                "delay = \"50ms\"",
                "12 open links with ",
                "should have a higher latency",
            ),
            (
                &NETWORK_DEGRADED,
                "loss = \"100%\"\nconnections = \"new\"\nway = \"out\"",
                "12 open links with ",
                "should deliver no packets",
            ),
            (
                &NETWORK_HOLD,
                "",
                "arrived in order",
                "should deliver no packets",
            ),
        ] {
            let seen = holds(&fixture, planned(kind, fields, 300), async {}).await;
            assert!(seen.contains(at_end), "{seen}");
            let lift = async { cluster.impair_link((1, 2), None).unwrap() };
            let reason = lost(&fixture, planned(kind, fields, LONG), lift).await;
            assert!(reason.ends_with(wrong), "{reason}");
        }
        let cut = fault(&PARTITION_ONE, Target::Leader, 300);
        holds(&fixture, cut, async {}).await;
        let of_clients = planned(&NETWORK_HOLD, "with = \"clients\"", 300);
        let seen = holds(&fixture, of_clients, async {}).await;
        assert!(seen.contains("arrived in order"), "{seen}");
        fixture.end().await;
    });
}

pub fn slow_cpu() {
    block_on(async {
        let fixture = playing("busy").await;
        let slow = fault(&SLOW_CPU, Target::Leader, 500);
        let seen = holds(&fixture, slow, async {}).await;
        assert!(seen.contains("n2 has no CPU limit"), "{seen}");
        let lift = async {
            fixture.cluster.limit_cpu(1, None).await.unwrap();
        };
        let slow = fault(&SLOW_CPU, Target::Leader, LONG);
        let reason = lost(&fixture, slow.clone(), lift).await;
        assert!(reason.ends_with("but has no limit"), "{reason}");
        fixture.end().await;
        let fixture = serving(&kind(), 2).await;
        let reason = never(&fixture, slow).await;
        assert!(reason.ends_with("was not throttled within 5 s"), "{reason}");
        fixture.end().await;
    });
}

pub fn memory_limit() {
    block_on(async {
        let fixture = playing("hungry").await;
        let short = fault(&MEMORY_LIMIT, Target::Leader, 1_500);
        let seen = holds(&fixture, short, async {
            let exit_status = fixture.cluster.wait_exit(1).await.unwrap();
            assert_eq!(exit_status, Ending::OutOfMemory);
        })
        .await;
        assert!(seen.contains("n2 was OOM-killed"), "{seen}");
        assert!(seen.contains("n2 was restarted"), "{seen}");
        fixture.end().await;
        let fixture = serving(&kind(), 2).await;
        let short = fault(&MEMORY_LIMIT, Target::Leader, LONG);
        let reason = never(&fixture, short).await;
        assert!(
            reason.ends_with("did not reach the limit within 5 s"),
            "{reason}"
        );
        fixture.end().await;
    });
}

pub fn full_disk() {
    block_on(async {
        let fixture = up(Fixture::on_disks(2, "scribe", SIZE).await).await;
        let full = fault(&FULL_DISK, Target::Leader, 1_500);
        let seen = holds(&fixture, full, async {
            let exit_status = fixture.cluster.wait_exit(1).await.unwrap();
            assert_eq!(exit_status, Ending::Code(28));
        })
        .await;
        assert!(
            seen.contains("the disk of n2 accepts writes again"),
            "{seen}"
        );
        assert!(seen.contains("n2 was restarted"), "{seen}");
        let ballast = fixture.path("disks/n2/ballast");
        let empty = async { fs::remove_file(ballast).unwrap() };
        let full = fault(&FULL_DISK, Target::Leader, LONG);
        let reason = lost(&fixture, full.clone(), empty).await;
        assert!(reason.contains("has shrunk to 0 bytes"), "{reason}");
        fixture.end().await;
        let fixture = serving(&kind(), 2).await;
        let reason = never(&fixture, full).await;
        assert!(reason.starts_with("n2 has no disk of its own"), "{reason}");
        fixture.end().await;
    });
}
