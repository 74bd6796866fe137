//! Tests ENC-ROTATE after the rotation and registration entries have been compacted out of the log.

use keyquake_audit::Verdict;

use crate::evidence::{audited, copy, evidence, registered, registry_row, sidecar, states};
use crate::fixture::{EPOCH, HEADER, NODE_IDS, OLD_KEY, STORAGE_KEY, nonce, row_key};

/// Returns the verdict for a run in which n1 encrypts a row at `index` with `key`. An earlier copy, whose log ends at
/// index 91, shows that n1 was registered under the new key with `EPOCH`.
fn verdict(index: u64, key: u32, epoch: u16) -> Option<Verdict> {
    let disks = registered();
    let mut evidence = evidence();
    evidence.index.sidecars = states(&disks, &[sidecar(&disks)]);
    evidence.index.collections = vec![copy(&disks, "n1", "early", false)];
    disks.edit_table("n1", |rows| {
        let bound = [&HEADER[..], &row_key(index)].concat();
        let nonce = nonce(NODE_IDS[0], epoch, index);
        let row = disks.sealed_with(index, key, key, &bound, nonce);
        rows.insert(row_key(index), row).unwrap();
        let (slot, epochs) = registry_row(key, NODE_IDS[0], epoch);
        rows.insert(slot, epochs).unwrap();
    });
    let audit = audited(&disks, evidence);
    audit.invariant("ENC-ROTATE").map(|result| result.verdict)
}

#[test]
fn old_key_is_violation_after_grace_period() {
    assert_eq!(verdict(391, OLD_KEY, EPOCH), Some(Verdict::Valid));
    assert_eq!(verdict(392, OLD_KEY, EPOCH), Some(Verdict::Violated));
    assert_eq!(verdict(392, STORAGE_KEY, EPOCH), Some(Verdict::Valid));
}

#[test]
fn replaced_node_may_replay_the_log_with_the_old_key() {
    assert_eq!(verdict(392, OLD_KEY, EPOCH + 1), Some(Verdict::Valid));
}
