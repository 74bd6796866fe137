//! Tests ENC-ROTATE after the rotation and registration entries have been compacted out of the log.

use fjall::Keyspace;
use keyquake_record::{InvariantVerdict, REACTIVATED_KEY, Verdict};
use serde_json::Value;

use crate::evidence::{audited, copy, evidence, registered, registry_row, sidecar, states};
use crate::fixture::{EPOCH, HEADER, NODE_IDS, OLD_KEY, STORAGE_KEY, nonce, row_key};

/// Returns the verdict for a run in which n1 encrypts a row at `index` with `key`. An earlier copy, whose log ends at
/// index 91, shows that n1 was registered under the new key with `EPOCH`.
fn rotation(index: u64, key: u32, epoch: u16) -> InvariantVerdict {
    rotation_with(index, key, epoch, |_| {})
}

fn rotation_with(
    index: u64,
    key: u32,
    epoch: u16,
    edit: impl FnOnce(&Keyspace),
) -> InvariantVerdict {
    rotation_after(|rotated| vec![rotated], index, key, epoch, edit)
}

/// `history` derives the states of n1's sidecar from the one after the rotation.
fn rotation_after(
    history: impl FnOnce(Value) -> Vec<Value>,
    index: u64,
    key: u32,
    epoch: u16,
    edit: impl FnOnce(&Keyspace),
) -> InvariantVerdict {
    let disks = registered();
    let mut evidence = evidence();
    evidence.index.sidecars = states(&disks, &history(sidecar(&disks)));
    evidence.index.collections = vec![copy(&disks, "n1", "early", false)];
    // The copy includes the rotated sidecar, so it must not precede the first state.
    evidence.index.collections[0].nodes[0].time_ns = 1_500_000_000;
    disks.edit_table("n1", |rows| {
        let bound = [&HEADER[..], &row_key(index)].concat();
        let nonce = nonce(NODE_IDS[0], epoch, index);
        let row = disks.sealed_with(index, key, key, &bound, nonce);
        rows.insert(row_key(index), row).unwrap();
        let (slot, epochs) = registry_row(key, NODE_IDS[0], epoch);
        rows.insert(slot, epochs).unwrap();
        edit(rows);
    });
    let audit = audited(&disks, evidence);
    audit.invariant("ENC-ROTATE").unwrap().clone()
}

fn verdict(index: u64, key: u32, epoch: u16) -> Verdict {
    rotation(index, key, epoch).verdict
}

#[test]
fn only_data_after_the_grace_period_exercises_a_rotation() {
    assert!(rotation(391, STORAGE_KEY, EPOCH).is_unexercised());
    assert_eq!(rotation(392, STORAGE_KEY, EPOCH).exercised, Some(1));
}

#[test]
fn old_key_is_violation_after_grace_period() {
    assert_eq!(verdict(391, OLD_KEY, EPOCH), Verdict::Valid);
    assert_eq!(verdict(392, OLD_KEY, EPOCH), Verdict::Violated);
    assert_eq!(verdict(392, STORAGE_KEY, EPOCH), Verdict::Valid);
}

#[test]
fn old_key_is_found_in_a_deleted_row() {
    let delete = |rows: &Keyspace| rows.remove(row_key(392)).unwrap();
    assert_eq!(
        rotation_with(392, OLD_KEY, EPOCH, delete).verdict,
        Verdict::Violated
    );
    assert_eq!(
        rotation_with(392, STORAGE_KEY, EPOCH, delete).verdict,
        Verdict::Valid
    );
}

#[test]
fn old_key_is_found_in_a_row_that_does_not_decrypt() {
    let damage = |rows: &Keyspace| {
        // The associated data binds an envelope to its row key.
        let row = rows.get(row_key(391)).unwrap().unwrap();
        rows.insert(row_key(392), row).unwrap();
    };
    assert_eq!(
        rotation_with(391, OLD_KEY, EPOCH, damage).verdict,
        Verdict::Violated
    );
}

#[test]
fn replaced_node_may_replay_the_log_with_the_old_key() {
    assert_eq!(verdict(392, OLD_KEY, EPOCH + 1), Verdict::Valid);
}

#[test]
fn reactivated_key_is_still_the_old_one() {
    let history = |rotated: Value| {
        let mut reactivated = rotated.clone();
        reactivated["active"]["storage"] = OLD_KEY.into();
        let mut first = reactivated.clone();
        first["keys"]
            .as_object_mut()
            .unwrap()
            .remove(&STORAGE_KEY.to_string());
        vec![first, rotated, reactivated]
    };
    let found = rotation_after(history, 392, OLD_KEY, EPOCH, |_| {}).findings;
    assert_eq!(found[0].mechanism.as_deref(), Some(REACTIVATED_KEY));
    assert_eq!(rotation(392, OLD_KEY, EPOCH).findings[0].mechanism, None);
}
