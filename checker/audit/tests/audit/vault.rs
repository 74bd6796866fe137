//! Lists the ciphertexts in the databases of a killed Vault 2.0.1 node.
//!
//! Under each of three key terms, the node wrote the KV version 1 secrets `kq-TERM-0` to `kq-TERM-9` twice. It then
//! wrote `large`, whose 600 kB take two log entries. The inner pages of large values were zeroed to shrink the files.

use keyquake_audit::{DiskError, ListedEnvelope, vault_envelopes};

const PAGE: usize = 4096;
const STATE: (&str, &[u8]) = ("vault.db", include_bytes!("../fixtures/vault/vault.db.zst"));
const LOG: (&str, &[u8]) = ("raft.db", include_bytes!("../fixtures/vault/raft.db.zst"));

fn list(
    (name, packed): (&str, &[u8]),
    change: impl Fn(&mut Vec<u8>),
) -> Result<Vec<ListedEnvelope>, DiskError> {
    let dir = tempfile::tempdir().unwrap();
    let mut bytes = zstd::decode_all(packed).unwrap();
    change(&mut bytes);
    std::fs::write(dir.path().join(name), bytes).unwrap();
    vault_envelopes(dir.path())
}

fn terms(all: &[ListedEnvelope], name: &str) -> Vec<u32> {
    all.iter()
        .filter(|one| one.location.contains(name))
        .map(|one| one.key_id)
        .collect()
}

#[test]
fn lists_every_write_with_its_term() {
    let [state, log] = [STATE, LOG].map(|file| list(file, |_| ()).unwrap());
    for (all, writes) in [(&state, 10), (&log, 20)] {
        for term in 1..=3 {
            assert_eq!(terms(all, &format!("/kq-{term}-")), vec![term; writes]);
        }
        assert_eq!(terms(all, "/large"), [3]);
        assert!(terms(all, "core/keyring").is_empty());
    }
    for row in &state {
        assert!(
            log.iter()
                .any(|entry| entry.nonce == row.nonce && entry.digest == row.digest),
            "{row:?}"
        );
    }
}

#[test]
fn tolerates_the_states_that_a_crash_leaves() {
    assert!(list(LOG, Vec::clear).unwrap().is_empty());
    for meta in [0, PAGE] {
        let log = list(LOG, |bytes| bytes[meta + 32] ^= 1).unwrap();
        assert_eq!(terms(&log, "/kq-").len(), 60);
    }
}

#[test]
fn rejects_corrupt_databases() {
    let error = list(LOG, |bytes| bytes.truncate(2 * PAGE)).unwrap_err();
    assert!(error.to_string().ends_with("is missing"), "{error}");
    let error = list(STATE, |bytes| bytes[..2 * PAGE].fill(0)).unwrap_err();
    assert!(error.to_string().contains("meta page"), "{error}");
}
