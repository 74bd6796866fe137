//! Tests partitions. The nodes are not started, because links are measured without them.

use keyquake_cluster::{LinkRule, NetworkKind};
use keyquake_nemesis::{
    FaultKind, FaultStep, PARTITION_HALVES, PARTITION_MAJORITY_RING, PARTITION_ONE,
    PARTITION_ONE_WAY, Target,
};

use crate::actors::{fault, perform};
use crate::loopback;
use crate::outcomes::{LONG, holds, lost, never};
use crate::stage::{Fixture, block_on, enter_namespace, launch_shell};

const OPEN_5: &str = "n1→n2 ok, n1→n3 ok, n2→n1 ok, n2→n3 ok, n3→n1 ok, n3→n2 ok";

/// Runs a scenario with three nodes that are not started.
fn play(kind: NetworkKind, scene: impl AsyncFnOnce(&Fixture)) {
    block_on(async {
        let fixture = Fixture::new(&kind, 3, launch_shell("exec sleep 1000")).await;
        scene(&fixture).await;
        fixture.end().await;
    });
}

pub fn all_take_effect() {
    play(enter_namespace(), async |fixture| {
        let cases = [
            (
                &PARTITION_ONE,
                Target::Leader,
                "n1→n2 cut, n1→n3 ok, n2→n1 cut, n2→n3 cut, n3→n1 ok, n3→n2 cut",
            ),
            (
                &PARTITION_HALVES,
                Target::Groups(vec![vec![2], vec![0, 1]]),
                "n1→n2 ok, n1→n3 cut, n2→n1 ok, n2→n3 cut, n3→n1 cut, n3→n2 cut",
            ),
            (
                &PARTITION_MAJORITY_RING,
                Target::Nodes(vec![1, 0, 2]),
                "n1→n2 cut, n1→n3 ok, n2→n1 cut, n2→n3 ok, n3→n1 ok, n3→n2 ok",
            ),
            (
                &PARTITION_ONE_WAY,
                Target::Leader,
                "n1→n2 ok, n1→n3 ok, n2→n1 cut, n2→n3 cut, n3→n1 ok, n3→n2 ok",
            ),
            (
                &PARTITION_ONE_WAY,
                Target::Cuts(vec![(2, 0)]),
                "n1→n2 ok, n1→n3 ok, n2→n1 ok, n2→n3 ok, n3→n1 cut, n3→n2 ok",
            ),
        ];
        for (name, target, matrix) in cases {
            let records = holds(fixture, fault(name, target, 100), async {}).await;
            let effective = records.evidence(FaultStep::Effective);
            assert!(
                effective.ends_with(&format!("; measured: {matrix}")),
                "{name}: {effective}"
            );
            let healed = records.evidence(FaultStep::Healed);
            assert_eq!(
                healed,
                format!("until healed: measured: {matrix}; healed: measured: {OPEN_5}")
            );
        }
    });
}

pub fn one_reopened() {
    reopened(&PARTITION_ONE, Target::Leader, (1, 0));
}

pub fn halves_reopened() {
    reopened(
        &PARTITION_HALVES,
        Target::Groups(vec![vec![0], vec![1, 2]]),
        (2, 0),
    );
}

pub fn ring_reopened() {
    reopened(
        &PARTITION_MAJORITY_RING,
        Target::Nodes(vec![0, 1, 2]),
        (0, 1),
    );
}

pub fn one_way_reopened() {
    reopened(
        &PARTITION_ONE_WAY,
        Target::Cuts(vec![(0, 2), (1, 2)]),
        (1, 2),
    );
}

/// Reopens a link directly, bypassing the fault and the cluster.
fn reopened(kind: &'static FaultKind, target: Target, (from, to): (u16, u16)) {
    play(enter_namespace(), async |fixture| {
        let network = fixture.cluster.network();
        let open = async { network.set_link(from, to, LinkRule::Open).await.unwrap() };
        let reason = lost(fixture, fault(kind, target, LONG), open).await;
        let wrong = format!("; links in the wrong state: n{}→n{}", from + 1, to + 1);
        assert!(
            reason.starts_with("the fault lost its effect: measured: ") && reason.ends_with(&wrong),
            "{reason}"
        );
    });
}

pub fn stays_cut() {
    play(enter_namespace(), async |fixture| {
        // Cut a link externally, so that healing this fault doesn't reopen it.
        let network = fixture.cluster.network();
        let cut = async { network.set_link(2, 1, LinkRule::Cut).await.unwrap() };
        let one_way = fault(&PARTITION_ONE_WAY, Target::Cuts(vec![(0, 1)]), 1_000);
        let (records, report) = perform(fixture, one_way, cut).await;
        assert_eq!(
            records.states(),
            [
                FaultStep::Armed,
                FaultStep::Effective,
                FaultStep::Ineffective,
                FaultStep::HealFailed
            ]
        );
        assert!(!report.faults[0].effective && !report.faults[0].healed);
        let reason = records.evidence(FaultStep::HealFailed);
        assert!(
            reason.ends_with("; links still in the wrong state: n3→n2"),
            "{reason}"
        );
        fixture.cluster.heal_links().await.unwrap();
        assert!(fixture.cluster.probe_matrix().await.unwrap().is_all_open());
    });
}

pub fn on_loopback() {
    play(loopback::enter(), async |fixture| {
        let reason = never(fixture, fault(&PARTITION_ONE, Target::Leader, LONG)).await;
        assert!(
            reason.starts_with("can't cut or open a link: the nodes share the loopback network"),
            "{reason}"
        );
    });
}
