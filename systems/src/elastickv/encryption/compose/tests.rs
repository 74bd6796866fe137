//! Tests of which epoch a request uses.

use std::time::Duration;

use super::*;

const KEY: u32 = 7;

fn state(registered: &[(u32, u32)]) -> Option<SidecarStateReport> {
    Some(SidecarStateReport {
        active_storage_id: KEY,
        writer_registry_for_caller: registered.iter().copied().collect(),
        ..SidecarStateReport::default()
    })
}

/// Returns a sidecar whose storage key has this epoch.
fn sidecar(epoch: u16) -> String {
    // 60 zero bytes in base64.
    let wrapped = "A".repeat(80);
    format!(
        r#"{{"version": 2, "raft_applied_index": 5, "storage_envelope_active": false,
            "storage_envelope_cutover_index": 0, "raft_envelope_cutover_index": 0,
            "active": {{"storage": {KEY}, "raft": 8}},
            "keys": {{
                "{KEY}": {{"purpose": "storage", "wrapped": "{wrapped}", "created": "2026-01-01T00:00:00Z", "local_epoch": {epoch}}},
                "8": {{"purpose": "raft", "wrapped": "{wrapped}", "created": "2026-01-01T00:00:00Z", "local_epoch": 0}}
            }}}}"#
    )
}

#[test]
fn falls_back_to_sidecar_epoch() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("sidecar.json");
    let client = AdminClient::new("127.0.0.1:1", Duration::from_secs(1));
    let at = |state: Option<SidecarStateReport>| {
        let node = Recipient {
            id: "n1".to_owned(),
            queries: client.clone().with_sidecar(path.clone()),
            state,
        };
        node.epoch(Purpose::Storage, None)
    };

    let unknown = at(state(&[])).unwrap_err().to_string();
    assert!(unknown.starts_with("n1 does not report its epoch for key 7"));
    std::fs::write(&path, sidecar(3)).unwrap();
    assert_eq!(at(state(&[])).unwrap(), 3);
    // The epoch in the writer registry takes precedence over the one in the sidecar.
    assert_eq!(at(state(&[(KEY, 4)])).unwrap(), 4);
    assert_eq!(at(state(&[(KEY + 1, 4)])).unwrap(), 3);
    // Without keys, the epoch is always 0.
    assert_eq!(at(None).unwrap(), 0);
}
