//! Tests starts that must fail: the state of the disk afterwards, and the entry at which the node halts.

use std::sync::Mutex;

use keyquake_cluster::{NetworkMode, enter_own_network};
use keyquake_nemesis::FaultStep;
use keyquake_operator::{Outcome, Roll, Tamper};

use crate::actors::{BROKEN, serving};
use crate::operator::{IDLE, MockOperator, expecting, perform_with, roll, roll_to};
use crate::stage::block_on;

/// Starts n1 `times` times with a binary that exits immediately, and expects the outcome `expected` each time. Returns
/// the results of the follow-up checks, such as whether the disk changed.
fn ends(times: usize, mock: MockOperator<'static>, expected: Outcome) -> Vec<String> {
    let kind = enter_own_network(NetworkMode::Loopback).unwrap();
    block_on(async {
        let fixture = serving(&kind, 2).await;
        let mock = MockOperator {
            fixture: Some(&fixture),
            ..mock
        };
        let step = expecting(roll_to(&[0], BROKEN), vec![expected]);
        let schedule = vec![step; times];
        let (records, _) = perform_with(&fixture, &mock, &schedule, async {}).await;
        fixture.end().await;
        let outcomes = records.outcomes.lock().unwrap();
        let summaries = outcomes.iter().map(|outcome| {
            let (about, observed) = (&outcome.facts.subject.key, &outcome.observed);
            format!(
                "{about} ({}): {observed}: {}",
                outcome.invariant, outcome.evidence
            )
        });
        let starts = |summaries: &String| !summaries.starts_with("start of n1");
        summaries.filter(starts).collect()
    })
}

/// Makes n1 refuse to start and report this change to its disk. Returns the results of the follow-up checks.
fn refused(disk: Result<Option<&'static str>, &'static str>) -> Vec<String> {
    ends(1, MockOperator { disk, ..IDLE }, Outcome::Refused(None))
}

pub fn refused_with_changes() {
    let disk = "disk of n1, at the refused start (ROL-REFUSE): ";
    for (left, expected) in [
        (
            Ok(Some("a row is gone")),
            "changed: a row is gone; before the start: a disk",
        ),
        (Ok(None), "unchanged: a disk"),
        (Err("it can't be read"), "unknown: it can't be read"),
    ] {
        assert_eq!(refused(left), [format!("{disk}{expected}")]);
    }
}

pub fn halts_elsewhere() {
    let halts = |at: fn(u64) -> u64| {
        let halts_at = Some(at);
        ends(3, MockOperator { halts_at, ..IDLE }, Outcome::Halts(None))
    };
    let prefix = "where n1 halts (ROL-HALT): ";
    let same = format!("{prefix}unchanged: n1 halted at entry 17, as before");
    assert_eq!(halts(|_| 17), [same.clone(), same.clone()]);
    let another = |first: u64| {
        let now = first + 1;
        format!(
            "{prefix}changed: n1 previously halted at entry {first}, but now halted at entry {now}"
        )
    };
    // `starts` includes the fixture's initial start, so the first halt is at entry 17. That matches the halts in the
    // cases above, which the shared rollout still remembers.
    let elsewhere = [same, another(17), another(18)];
    assert_eq!(halts(|starts| 15 + starts), elsewhere);
}

/// Removes n1's sidecar, starts n1 on this release, and then undoes the removal. Returns the file modifications and
/// the evidence of the second step.
fn tampered(release: &str) -> (Vec<Tamper>, String) {
    let kind = enter_own_network(NetworkMode::Loopback).unwrap();
    let tampers = Mutex::default();
    let step = |release: &str, what: Tamper| {
        let change = Roll {
            release: Some(release.to_owned()),
            tampers: vec![what],
            ..Roll::default()
        };
        let outcomes = vec![Outcome::Refused(None), Outcome::Serves];
        expecting(roll(&[0], &change), outcomes)
    };
    let steps = [
        step(release, Tamper::SidecarRemoved),
        step("6f", Tamper::Undone),
    ];
    let summaries = block_on(async {
        let fixture = serving(&kind, 2).await;
        let mock = MockOperator {
            fixture: Some(&fixture),
            disk: Ok(None),
            tampers: Some(&tampers),
            ..IDLE
        };
        let (records, _) = perform_with(&fixture, &mock, &steps, async {}).await;
        fixture.end().await;
        records.of(1)
    });
    let (_, evidence) = summaries
        .into_iter()
        .find(|(step, _)| *step == FaultStep::Effective)
        .unwrap();
    (tampers.into_inner().unwrap(), evidence)
}

pub fn undone_after_a_refusal() {
    let (tampers, _) = tampered(BROKEN);
    assert_eq!(tampers, [Tamper::SidecarRemoved, Tamper::Undone]);
}

pub fn never_undone_after_serving() {
    let (tampers, evidence) = tampered("6b");
    assert_eq!(tampers, [Tamper::SidecarRemoved]);
    assert!(
        evidence.contains("its original files were not restored"),
        "{evidence}"
    );
}
