//! Seeded bugs that keep encrypting with the old key after a rotation, or that corrupt large values.

use std::time::Duration;

use redis::cmd;

use super::{ALL, last_response, miss, shows};
use crate::kit::{Lab, Purpose, disk, keys};

/// The length of a value's header, which precedes the envelope.
const VALUE_HEADER: usize = 9;

/// Kills a node, and returns whether any of its rows with the prefix `user_key` is encrypted with the storage key
/// `old`.
fn is_encrypted_with(lab: &mut Lab, node: usize, old: u32, user_key: &str) -> bool {
    lab.kill(node);
    let rows = disk::values(&lab.data_dir(node));
    let mut rows = rows
        .iter()
        .filter(|row| row.key.starts_with(user_key.as_bytes()));
    rows.any(|row| keys::envelope_key(&row.value[VALUE_HEADER..]) == Some(old))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_keeps_its_key() {
    shows("lists-keep-key", &[ALL], async |lab| {
        lab.enter_phase_1().await;
        let old = lab.keys_of(0).active.storage;
        let _: i64 = last_response(lab, &["RPUSH l a"]).await;
        lab.rotate(Purpose::Storage).await;
        lab.settle().await;
        let _: i64 = last_response(lab, &["LREM l 0 a", "RPUSH l b"]).await;
        is_encrypted_with(lab, 0, old, "!lst|itm|l")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_values_keep_their_key() {
    shows("large-values-keep-key", &[ALL], async |lab| {
        lab.enter_phase_1().await;
        let old = lab.keys_of(0).active.storage;
        let set = format!("SET k {}", "x".repeat(5_000));
        let _: String = last_response(lab, &[&set]).await;
        lab.rotate(Purpose::Storage).await;
        lab.settle().await;
        let _: String = last_response(lab, &["SET small x", &set]).await;
        is_encrypted_with(lab, 0, old, "!redis|str|k")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_hides_a_rotation() {
    shows("snapshot-hides-rotation", &[ALL; 3], async |lab| {
        lab.enter_phase_1().await;
        lab.lead(0).await;
        lab.settle().await;
        let old = lab.keys_of(2).active.storage;
        lab.cluster.pause(2);
        // Wait for the connection to the paused node to time out. Otherwise the node would receive the buffered entries
        // when it resumes, and would not need a snapshot.
        tokio::time::sleep(Duration::from_millis(1_500)).await;
        let rotate = lab.rotate_call(Purpose::Storage).await;
        lab.done(&rotate).await;
        lab.write("missed", 60).await;
        lab.cluster.resume(2);
        lab.settle().await;
        assert!(lab.log_since_start(2).contains("installing a snapshot"));
        lab.write("after", 1).await;
        lab.settle().await;
        is_encrypted_with(lab, 2, old, "after")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_keeps_the_old_raft_key() {
    shows("leader-keeps-raft-key", &[ALL], async |lab| {
        lab.enter_phase_2().await;
        lab.write("before", 1).await;
        let old = lab.keys_of(0).active.raft;
        lab.rotate(Purpose::Raft).await;
        lab.settle().await;
        lab.write("after", 1).await;
        lab.kill(0);
        let payloads = disk::payloads(&lab.data_dir(0));
        let (_, last) = payloads.last().expect("an entry");
        keys::envelope_key(last) == Some(old)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_values_are_mixed_up() {
    shows("large-values-mixed", &[ALL], async |lab| {
        lab.enter_phase_1().await;
        let (longer, shorter) = ("x".repeat(100_000), "y".repeat(90_000));
        let (first, second) = (format!("SET a {longer}"), format!("SET b {shorter}"));
        let _: String = last_response(lab, &[&first, &second]).await;
        let mut redis = lab.cluster.redis(0).await;
        let read: String = cmd("GET")
            .arg("b")
            .query_async(&mut redis)
            .await
            .expect("b");
        read != shorter
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_sidecar_hides_a_rotation() {
    shows("old-sidecar-accepted", &[ALL], async |lab| {
        lab.enter_phase_1().await;
        let old = lab.keys_of(0).active.storage;
        let sidecar = std::fs::read(lab.sidecar_path(0)).expect("a sidecar");
        lab.rotate(Purpose::Storage).await;
        lab.kill(0);
        std::fs::write(lab.sidecar_path(0), sidecar).expect("a sidecar");
        lab.start(0);
        if !lab.leads_or_exits(0).await {
            return false;
        }
        lab.write("after", 1).await;
        is_encrypted_with(lab, 0, old, "after")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_snapshot_is_sent_again() {
    shows("snapshot-sent-again", &[ALL; 3], async |lab| {
        miss(lab, &["SET k 1"]).await;
        miss(lab, &["SET k 2"]).await;
        lab.lead(2).await;
        let value: String = last_response(lab, &["GET k"]).await;
        value == "1"
    })
    .await;
}
