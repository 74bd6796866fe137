//! Tests of the schedules that the kinds generate.

use std::collections::BTreeMap;
use std::time::Duration;

use keyquake_cluster::KmsKind;
use keyquake_nemesis::generate::{last_heal, possible};
use keyquake_nemesis::*;
use keyquake_systems::SystemName;

use super::*;
use crate::generate::{HostCapabilities, PlanOptions, candidate_plan};
use crate::{ClusterPlan, Programs};

const TIME: Duration = Duration::from_secs(30);
const HOST: HostCapabilities<'_> = HostCapabilities {
    network: None,
    power: true,
};

fn generate(
    seed: u64,
    time: Duration,
    nodes: u16,
    faults: &[&'static FaultKind],
    kind: &TrialKind,
) -> Vec<PlannedFault> {
    let mut options = PlanOptions {
        seed: Some(seed),
        time: Some(time),
        faults: possible(nodes, faults)
            .iter()
            .map(ToString::to_string)
            .collect(),
        ..PlanOptions::new(ClusterPlan::new(SystemName::Reference, nodes))
    };
    options.cluster.kms = Some(KmsKind::Vault);
    candidate_plan(kind, &options, &Programs::default(), HOST, &BTreeMap::new())
        .unwrap()
        .faults
}

#[test]
fn schedules_are_valid_and_leave_time_to_recover() {
    for seed in 0..300 {
        let mut kinds = SeededRng::new([1; 32], !seed).shuffled(&FAULTS);
        kinds.truncate(3);
        for (nodes, seconds) in [(1, 30), (2, 5), (3, 30), (5, 60)] {
            let time = Duration::from_secs(seconds);
            for kind in [&ANY_FAULTS, &CRASHES, &STANDALONE_KILLS, &FAILOVER, &LAG] {
                let schedule = generate(seed, time, nodes, &kinds, kind);
                let end = validate(&schedule, nodes, 0).unwrap();
                assert!(end <= Duration::from_millis(last_heal(time)), "{seed}");
            }
        }
    }
}

#[test]
fn crashes_and_clean_restarts_follow_each_other() {
    for seed in 0..100 {
        let schedule = generate(seed, TIME, 1, &[&KILL, &RESTART], &CRASHES);
        let has = |kinds: [&FaultKind; 2]| {
            schedule
                .windows(2)
                .any(|pair| [pair[0].kind, pair[1].kind] == kinds)
        };
        assert!(has([&KILL, &RESTART]) && has([&RESTART, &KILL]), "{seed}");
    }
}

#[test]
fn failover_isolates_the_leader_and_hangs_its_disk() {
    for seed in 0..100 {
        let schedule = generate(seed, TIME, 3, &[&PAUSE, &DISK_SLOW], &FAILOVER);
        assert!(
            schedule[..2]
                .iter()
                .all(|fault| fault.target == Target::Leader),
            "{seed}"
        );
        assert!(
            schedule[..2]
                .iter()
                .any(|fault| fault.details.contains_key("delay")),
            "{seed}"
        );
    }
}

#[test]
fn lagging_follower_misses_most_of_the_trial() {
    for seed in 0..100 {
        let [first] = generate(seed, TIME, 3, &[&KILL, &PAUSE], &LAG)
            .try_into()
            .unwrap();
        assert_eq!((first.kind, &first.target), (&PAUSE, &Target::Follower));
        assert!(first.hold > TIME / 2, "{seed}");
    }
}

#[test]
fn wrong_clocks_and_bad_links_are_often_sustained() {
    for kind in [&CLOCK, &NETWORK_DEGRADED] {
        let is_sustained = |seed: &u64| {
            let schedule = generate(*seed, TIME, 3, &[kind], &ANY_FAULTS);
            schedule.iter().any(|fault| fault.hold.as_secs() >= 9)
        };
        assert!((0..100).filter(is_sustained).count() > 75, "{kind}");
    }
}

#[test]
fn faults_overlap_hit_majorities_and_follow_each_other_closely() {
    let schedules: Vec<_> = (0..100)
        .map(|seed| generate(seed, TIME, 3, &[&KILL, &NETWORK_HOLD], &ANY_FAULTS))
        .collect();
    let with = |has: &dyn Fn(&[PlannedFault]) -> bool| {
        let all = schedules.iter();
        all.filter(|schedule| schedule.windows(2).any(has)).count()
    };
    let end = |fault: &PlannedFault| fault.at + fault.hold;
    let counts = [
        with(&|pair| pair[0].kind == &KILL && pair[0].target == Target::All),
        with(&|pair| pair[0].kind == &KILL && pair[0].target.named().len() == 2),
        with(&|pair| pair[0].kind == &NETWORK_HOLD && end(&pair[1]) < end(&pair[0])),
        with(&|pair| {
            pair[1]
                .at
                .checked_sub(end(&pair[0]))
                .is_some_and(|gap| gap.as_millis() <= 500)
        }),
        with(&|pair| pair[0].hold.as_secs() >= 9),
    ];
    // Each trial uses only some of the patterns.
    assert!(
        counts.iter().all(|count| (10..90).contains(count)),
        "{counts:?}"
    );
}
