//! Generates the schedule of a trial that concentrates on degraded links.
//!
//! Delays, loss, resets and bandwidth limits exercise different code, but they are all variations of one fault. Other
//! trials therefore test each of them only rarely.

use std::time::Duration;

use keyquake_nemesis::generate::{FAULT_GAP, last_heal, possible, target};
use keyquake_nemesis::{
    FaultKind, NETWORK_DEGRADED, PlannedFault, SeededRng, Target, confine_damage, impairments,
};

use crate::generate::draft::Draft;
use crate::generate::kind::{ClusterSize, Preferences, Snapshots, TrialKind};
use crate::generate::state::keep_steady;
use crate::generate::swarm;

pub static LINKS: TrialKind = TrialKind {
    name: "links",
    share: |_| 2,
    prefers: Preferences {
        size: ClusterSize::Tolerant,
        snapshots: Snapshots::Frequent,
        ..Preferences::NONE
    },
    faults: &[|kind| kind == &NETWORK_DEGRADED],
    schedule,
    ..TrialKind::BASE
};

const KEY: [u8; 32] = *b"keyquake links   ________ plan 1";
/// The range of durations of the brief faults. All times in this module are in milliseconds.
const BRIEF: (u64, u64) = (1_500, 2_000);
/// How long the final follower is throttled. It has to fall behind, and then start to receive a snapshot.
const THROTTLED: u64 = 6_000;

fn schedule(draft: &mut Draft<'_>) {
    let (plan, allowed) = (&draft.plan, &draft.allowed);
    let Some(faults) = generate(plan.seed, plan.time, plan.cluster.nodes, &allowed.by_name) else {
        return swarm::random(draft);
    };
    draft.set_faults(faults);
    keep_steady(&mut draft.plan);
}

/// Generates one fault for each of the other `named` faults, followed by different impairments of the leader's links
/// and a throttled follower. Returns `None` if `network-degraded` is not named, or if there is not enough time.
fn generate(
    seed: u64,
    time: Duration,
    nodes: u16,
    named: &[Vec<&'static FaultKind>],
) -> Option<Vec<PlannedFault>> {
    if !possible(nodes, &named.concat()).contains(&&NETWORK_DEGRADED) {
        return None;
    }
    let mut rng = SeededRng::new(KEY, seed);
    let throttle_at = last_heal(time).checked_sub(THROTTLED)?;
    let mut faults = Vec::new();
    for kinds in named
        .iter()
        .filter(|kinds| !kinds.contains(&&NETWORK_DEGRADED))
    {
        let kind = rng.one_of(&mut possible(nodes, kinds))?;
        let target = target(&mut rng, kind, nodes);
        faults.push(PlannedFault::generated(&mut rng, 0, 0, kind, target));
    }
    let others = faults.len();
    let mut schedule = Vec::new();
    let mut at = FAULT_GAP.0;
    while at + BRIEF.1 + FAULT_GAP.0 <= throttle_at {
        if schedule.len() == others {
            // Not all impairments fit into a trial, and only this one loses the responses to applied requests.
            faults.push(PlannedFault {
                details: toml::toml! {
                    reset = "1%"
                    way = "out"
                },
                ..PlannedFault::held(0, 0, &NETWORK_DEGRADED, Target::Leader)
            });
        } else if faults.is_empty() {
            // Target the leader, because its links carry both replication and forwarded requests.
            faults.extend(
                impairments(&mut rng)
                    .into_iter()
                    .map(|details| PlannedFault {
                        details,
                        ..PlannedFault::held(0, 0, &NETWORK_DEGRADED, Target::Leader)
                    }),
            );
        }
        let hold = rng.between(BRIEF);
        schedule.push(PlannedFault {
            at: Duration::from_millis(at),
            hold: Duration::from_millis(hold),
            ..rng.one_of(&mut faults)?
        });
        at += hold + FAULT_GAP.0;
    }
    if schedule.len() <= others {
        return None;
    }
    // This fault comes last, because a later election would restart a transfer that is stuck.
    schedule.push(PlannedFault {
        details: toml::toml! {
            bandwidth = "128kbit"
            way = "in"
        },
        ..PlannedFault::held(at, THROTTLED, &NETWORK_DEGRADED, Target::Follower)
    });
    confine_damage(&mut schedule, nodes);
    Some(schedule)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use keyquake_nemesis::{KILL, validate};

    use super::*;

    const TIME: Duration = Duration::from_secs(40);

    #[test]
    fn impairments_differ_and_a_throttled_follower_comes_last() {
        for seed in 0..100 {
            let schedule =
                generate(seed, TIME, 3, &[vec![&NETWORK_DEGRADED], vec![&KILL]]).unwrap();
            let end = validate(&schedule, 3, 0).unwrap();
            assert!(end <= Duration::from_millis(last_heal(TIME)), "{seed}");
            assert_eq!(schedule[0].kind, &KILL);
            assert!(schedule[1].details.contains_key("reset"));
            assert_eq!(schedule.last().unwrap().target, Target::Follower);
            let settings = schedule
                .iter()
                .map(|fault| Vec::from_iter(fault.details.keys()));
            assert_eq!(BTreeSet::from_iter(settings).len(), schedule.len());
            assert!(schedule.len() >= 8, "{seed}");
        }
    }

    #[test]
    fn needs_the_fault_several_nodes_and_enough_time() {
        let named = [vec![&NETWORK_DEGRADED]];
        assert_eq!(generate(1, TIME, 3, &[vec![&KILL]]), None);
        assert_eq!(generate(1, TIME, 1, &named), None);
        assert_eq!(generate(1, TIME / 4, 3, &named), None);
    }
}
