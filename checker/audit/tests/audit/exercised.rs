//! Tests that no invariant passes unless something could have violated it.

use std::fs;

use keyquake_audit::{Audit, CallKind, Canaries, RunEvidence, Verdict, audit, audited_invariants};
use keyquake_invariants::Invariant;
use serde_json::json;

use crate::evidence::{call, evidence, registered, sidecar, states};
use crate::fixture::{Disks, NODES};
use crate::lifecycle::{INDEX, audit_call, with_unused_key};

fn audit_without_values(disks: &Disks, evidence: RunEvidence) -> Audit {
    let mut subject = disks.subject();
    subject.canaries = Some(Canaries::new(disks.canary.clone()));
    subject.evidence = Some(evidence);
    audit(&subject).unwrap()
}

/// Returns disks with sidecars, but without any rows, log entries or snapshots.
fn empty_disks() -> Disks {
    let disks = Disks::intact();
    for node in NODES {
        fs::remove_dir_all(disks.data_dir(node)).unwrap();
        disks.edit_table(node, |rows| {
            rows.insert("_meta_applied_index", [0; 8]).unwrap()
        });
    }
    disks
}

#[test]
fn no_invariant_passes_without_its_subject() {
    use Invariant::*;

    let disks = empty_disks();
    let mut quiet = evidence();
    quiet.calls.truncate(1);
    quiet.index.loads[0].rotates_on_startup = true;
    quiet.index.sidecars = states(&disks, &[sidecar(&disks), sidecar(&disks)]);
    quiet.tampered = [("n2".to_owned(), 0), ("n3".to_owned(), 0)].into();
    let idle = audit_without_values(&disks, quiet.clone());
    quiet
        .calls
        .push(call(CallKind::Retire { key_id: 4 }, INDEX));
    let retired = audit_without_values(&disks, quiet);
    for node in NODES {
        fs::remove_file(disks.sidecar_path(node)).unwrap();
    }
    let keyless = audit_without_values(&disks, RunEvidence::default());

    for id in audited_invariants() {
        let unexercised = Some((Verdict::Valid, Some(0)));
        let (audit, expected) = match id {
            EncPlain | EncAgree | EncOrder | EncSidecarMono | EncRotate | EncRetire | EncOneWay
            | RolStartupRotate => (&idle, unexercised),
            RetRead | RetId => (&retired, unexercised),
            EncKeysSecret => (&keyless, unexercised),
            // Every valid audit exercises these, because disks without rows or envelopes may be the wrong disks.
            Conv | EncNonce | EncNonceForm | EncOpen | EncBoundary | SelfNonempty => {
                (&idle, Some((Verdict::Inconclusive, Some(0))))
            }
            // These get a verdict only if their subject occurred.
            EncSidecarDurable | EncEpoch | EncRegistry | RetGone | RwrNew | RwrSame | RwtSame => {
                (&idle, None)
            }
            // The history decides whether these pass. The audit can only add violations.
            Avail | RolGate | RolInert | RolIdempotent | RolBarrier => (&idle, None),
            _ => panic!("add a run that lacks the subject of {id:?}"),
        };
        let found = audit
            .invariant(id.as_str())
            .map(|one| (one.verdict, one.exercised));
        assert_eq!(found, expected, "{id:?}: {audit}");
    }
    let text = idle.to_string();
    let line = text
        .lines()
        .find(|line| line.starts_with("ENC-RETIRE"))
        .unwrap();
    assert!(
        line.contains("not exercised") && line.ends_with("No key was retired or removed"),
        "{line}"
    );
}

#[test]
fn subjects_are_counted() {
    let disks = registered();
    let retirement = call(CallKind::Retire { key_id: 4 }, INDEX);
    let audit = audit_call(&disks, retirement, &with_unused_key(&disks, 4));
    let stored = serde_json::to_value(&audit).unwrap();
    for one in stored["invariants"].as_array().unwrap() {
        // The fixture's log is shorter than the grace period of a rotation.
        assert_eq!(
            one["exercised"].as_u64() > Some(0),
            one["id"] != json!("ENC-ROTATE"),
            "{one}"
        );
    }
    for (id, count) in [
        ("ENC-RETIRE", 1),
        ("ENC-ONEWAY", 1),
        ("ENC-ORDER", 2),
        ("ENC-KEYS-SECRET", 5),
    ] {
        assert_eq!(audit.invariant(id).unwrap().exercised, Some(count), "{id}");
    }
}
