//! The encryption admin API of a node that is not configured for encryption. It serves queries and rejects mutations.

use elastickv_wire::encryption_admin_client::EncryptionAdminClient;
use elastickv_wire::{Empty, ResyncSidecarRequest};
use tonic::{Code, Status};

use crate::cluster::Cluster;
use crate::kit::{Lab, Setup};

fn assert_precondition(status: &Status, text: &str) {
    assert_eq!(status.code(), Code::FailedPrecondition, "{status}");
    assert!(status.message().contains(text), "{status}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_a_majority_rejects_mutations() {
    let mut lab = Lab::started(3, Setup::bare("6f")).await;
    let calls = lab.every_mutator().await;
    let leader = lab.leader().await;
    let mut admin = lab.admin(leader).await;
    for node in (0..3).filter(|&node| node != leader) {
        lab.cluster.kill(node);
    }
    // Accept two errors, because the leader may or may not have stepped down yet.
    for call in calls {
        let status = call.make(&mut admin).await.expect_err("a refusal");
        assert_eq!(status.code(), Code::FailedPrecondition, "{status}");
        let verified = status.message().contains("VerifyLeader failed");
        assert!(
            verified || status.message().contains("encryption: not leader"),
            "{status}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queries_without_a_sidecar_path() -> Result<(), Status> {
    let cluster = Cluster::started(1).await;
    let mut admin = EncryptionAdminClient::new(cluster.connect_with_retry(0).await);
    let report = admin.get_capability(Empty {}).await?.into_inner();
    assert!(!report.encryption_capable && !report.sidecar_present);
    assert_eq!((report.full_node_id, report.local_epoch), (0, 0));
    assert!(report.build_sha.starts_with("keyquake-"), "{report:?}");
    let state = admin.get_sidecar_state(Empty {}).await.unwrap_err();
    assert_precondition(
        &state,
        "encryption: sidecar path is not configured on this node",
    );
    let no_node = ResyncSidecarRequest::default();
    let resync = admin.resync_sidecar(no_node).await.unwrap_err();
    assert_eq!(resync.code(), Code::InvalidArgument);
    let any_node = ResyncSidecarRequest {
        caller_full_node_id: 1,
    };
    let resync = admin.resync_sidecar(any_node).await.unwrap_err();
    assert_precondition(
        &resync,
        "encryption: sidecar path is not configured on this node",
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queries_with_a_sidecar_path() -> Result<(), Status> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("keys.json");
    let mut cluster = Cluster::new(1);
    let path_arg = path.to_str().expect("UTF-8").to_owned();
    cluster.args = vec!["--encryptionSidecarPath".to_owned(), path_arg];
    cluster.start_all();
    cluster.leader().await;
    let mut admin = EncryptionAdminClient::new(cluster.connect_with_retry(0).await);
    let report = admin.get_capability(Empty {}).await?.into_inner();
    assert!(!report.encryption_capable && !report.sidecar_present);
    assert_eq!(report.full_node_id, 0x08b3_7b07_b558_d4c0);
    let missing = admin.get_sidecar_state(Empty {}).await.unwrap_err();
    assert_precondition(&missing, "encryption: sidecar file is missing");

    let sidecar = r#"{"version": 2, "raft_applied_index": 9, "storage_envelope_active": true,
        "storage_envelope_cutover_index": 8, "raft_envelope_cutover_index": 9,
        "active": {"storage": 7, "raft": 8}, "keys": {
        "7": {"purpose": "storage", "wrapped": "AAEC", "created": "x", "local_epoch": 0},
        "8": {"purpose": "raft", "wrapped": "AwQF", "created": "x", "local_epoch": 0}}}"#;
    std::fs::write(&path, sidecar).expect("a sidecar");
    assert!(
        admin
            .get_capability(Empty {})
            .await?
            .into_inner()
            .sidecar_present
    );
    let state = admin.get_sidecar_state(Empty {}).await?.into_inner();
    assert_eq!((state.active_storage_id, state.active_raft_id), (7, 8));
    assert!(state.storage_envelope_active);
    assert_eq!(state.raft_envelope_cutover_index, 9);
    assert_eq!(&state.wrapped_deks_by_id[&7][..], [0, 1, 2]);
    let any_node = ResyncSidecarRequest {
        caller_full_node_id: 1,
    };
    let resync = admin.resync_sidecar(any_node).await?.into_inner();
    assert_eq!(resync.wrapped_deks_by_id, state.wrapped_deks_by_id);

    std::fs::write(&path, sidecar.replace("\"version\": 2", "\"version\": 3")).expect("a sidecar");
    let later = admin.get_sidecar_state(Empty {}).await.unwrap_err();
    assert_precondition(&later, "unsupported sidecar version");
    std::fs::write(&path, &sidecar[..50]).expect("a sidecar");
    let torn = admin.get_sidecar_state(Empty {}).await.unwrap_err();
    assert_eq!(torn.code(), Code::Internal, "{torn}");
    Ok(())
}
