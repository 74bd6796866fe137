//! Tests which sidecar changes a power loss may revert.

use serde_json::json;

use crate::evidence::{anomalies, audited, evidence, registered, sidecar, states};
use crate::fixture::{EPOCH, OLD_KEY};

#[test]
fn power_loss_may_revert_only_recent_changes() {
    let disks = registered();
    let before = sidecar(&disks);
    let mut after = before.clone();
    after["keys"][OLD_KEY.to_string()]["local_epoch"] = json!(EPOCH - 1);
    // The sidecar was written at 1 s, so a power loss may revert it at 1.5 s, but not at 5 s.
    for (lost_ms, expected) in [(1_500, &[][..]), (5_000, &["lost-with-the-power"][..])] {
        let mut evidence = evidence();
        evidence.index.sidecars = states(&disks, &[before.clone(), after.clone()]);
        evidence.index.sidecars[1].time_ns = 6_000_000_000;
        let loss = (lost_ms * 1_000_000, (lost_ms + 100) * 1_000_000);
        evidence.power_losses.insert("n1".to_owned(), vec![loss]);
        let audit = audited(&disks, evidence);
        let found = anomalies(&audit, "ENC-SIDECAR-DURABLE");
        assert_eq!(found, expected, "{audit}");
        assert!(anomalies(&audit, "ENC-SIDECAR-MONO").is_empty(), "{audit}");
    }
}
