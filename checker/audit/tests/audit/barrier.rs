//! Tests for writes that appear twice in the log just after the Raft cutover.

use elle_rs::history::{Action, Event, Kind, Op};
use keyquake_audit::{Canaries, ClearAllowed, audit};

use crate::evidence::{anomalies, evidence, registered};
use crate::fixture::{EPOCH, NODE_IDS, NODES, RAFT_CUTOVER, log_key, nonce};

/// The log index of the write's first entry.
const WRITE: u64 = 70;

/// Returns the anomalies of ROL-BARRIER for a duplicated write with this outcome.
fn anomalies_of_duplicate(
    outcome: Kind,
    clear_allowed: ClearAllowed,
    reported_cutover: Option<u64>,
) -> Vec<String> {
    let disks = registered();
    let write = disks.clear_payload(WRITE);
    for node in NODES {
        disks.edit_log(node, |rows| {
            let sealed = disks.sealed_payload(&write, nonce(NODE_IDS[1], EPOCH, 900));
            rows.insert(log_key(85), disks.entry(85, &sealed)).unwrap();
        });
    }
    let history = [(0, Kind::Invoke), (1, outcome)].map(|(index, kind)| {
        Event::Op(Op {
            index,
            time_ns: index,
            process: 0,
            kind,
            action: Action::Write {
                key: 1,
                value: WRITE - 1,
            },
            node: None,
            error: None,
        })
    });
    let canaries = Canaries::of_history(disks.canary.clone(), &history, |_| clear_allowed);
    let mut subject = disks.subject();
    subject.canaries = Some(canaries);
    subject.evidence = Some(evidence());
    subject.reported_cutovers.raft = reported_cutover;
    anomalies(&audit(&subject).unwrap(), "ROL-BARRIER")
}

#[test]
fn detects_duplicate_of_blocked_write() {
    let found = anomalies_of_duplicate(Kind::Ok, ClearAllowed::InLog, None);
    assert_eq!(found, ["proposed-twice"]);
}

#[test]
fn allows_resending_unacknowledged_write() {
    for outcome in [Kind::Fail, Kind::Info] {
        let found = anomalies_of_duplicate(outcome, ClearAllowed::InLog, None);
        assert!(found.is_empty(), "{outcome:?}: {found:?}");
    }
}

#[test]
fn ignores_write_that_started_after_cutover() {
    let found = anomalies_of_duplicate(Kind::Ok, ClearAllowed::Nowhere, None);
    assert!(found.is_empty(), "{found:?}");
}

#[test]
fn ignores_cutover_before_clients_started() {
    let found = anomalies_of_duplicate(Kind::Ok, ClearAllowed::InLog, Some(RAFT_CUTOVER));
    assert!(found.is_empty(), "{found:?}");
}
