//! Tests the `file-damage` fault.

use keyquake_nemesis::{FILE_DAMAGE, FaultStep, Target};

use crate::actors::{fault, up};
use crate::loopback;
use crate::outcomes::{LONG, holds, never};
use crate::stage::{Fixture, block_on, launch_part};

/// The node finds the flipped bit and exits, so the file is repaired.
pub fn takes_effect() {
    let kind = loopback::enter();
    block_on(async {
        let fixture = up(Fixture::new(&kind, 3, launch_part("part_bookkeeper")).await).await;
        let records = holds(&fixture, fault(&FILE_DAMAGE, Target::Leader, 200), async {}).await;
        let effective = records.evidence(FaultStep::Effective);
        assert!(
            effective.contains("`book` has a flipped bit"),
            "{effective}"
        );
        let healed = records.evidence(FaultStep::Healed);
        assert!(healed.contains("the file was repaired"), "{healed}");
        assert!(fixture.cluster.status(1).is_up(), "{healed}");
        fixture.end().await;
    });
}

pub fn no_file() {
    loopback::play(3, async |fixture| {
        let reason = never(fixture, fault(&FILE_DAMAGE, Target::Leader, LONG)).await;
        assert!(reason.contains("n2 has no file that matches"), "{reason}");
        assert!(fixture.cluster.status(1).is_up());
    });
}

pub fn keeps_majority() {
    loopback::play(3, async |fixture| {
        fixture.cluster.kill(0).await.unwrap();
        let before = fixture.cluster.status(1);
        let reason = never(fixture, fault(&FILE_DAMAGE, Target::Leader, LONG)).await;
        assert!(reason.contains("already down or damaged: n1"), "{reason}");
        assert_eq!(fixture.cluster.status(1), before);
    });
}
