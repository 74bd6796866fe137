//! Seeded bugs that resurrect deleted data or evaluate conditions on stale state.

use super::{ALL, BARE, last_response, miss, shows};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_member_of_a_set_is_resurrected() {
    shows("last-member-returns", &[BARE], async |lab| {
        let commands = ["SADD s a", "SREM s a", "SADD s b", "SMEMBERS s"];
        let members: Vec<String> = last_response(lab, &commands).await;
        members != ["b"]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_is_resurrected_in_an_exec() {
    shows("list-returns-in-exec", &[BARE], async |lab| {
        let apart = ["RPUSH l a b", "DEL l", "RPUSH l c", "LRANGE l 0 -1"];
        let items: Vec<String> = last_response(lab, &apart).await;
        assert_eq!(items, ["c"]);
        let together = ["MULTI", "DEL l", "RPUSH l d", "EXEC", "LRANGE l 0 -1"];
        let items: Vec<String> = last_response(lab, &together).await;
        items != ["d"]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hash_field_is_resurrected_on_a_new_leader() {
    shows("hash-field-returns", &[BARE; 3], async |lab| {
        lab.lead(0).await;
        let deletes = ["HSET h a 1 b 2", "HDEL h a", "HGET h a"];
        let before: Option<String> = last_response(lab, &deletes).await;
        assert_eq!(before, None);
        lab.lead(1).await;
        let after: Option<String> = last_response(lab, &["HGET h a"]).await;
        after.is_some()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_evaluates_conditions_on_stale_state() {
    shows("conditions-on-old-state", &[BARE; 3], async |lab| {
        // The bug is active only briefly after an election. On a busy host the request may arrive too late, so try
        // several times.
        for round in 0..3 {
            let next = (lab.leader().await + 1) % 3;
            lab.lead(next).await;
            let (set, set_again) = (format!("SET {round} 1"), format!("SETNX {round} 2"));
            let written: i64 = last_response(lab, &[&set, &set_again]).await;
            if written == 1 {
                return true;
            }
        }
        false
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_resurrects_a_string() {
    shows("snapshot-revives-strings", &[BARE; 3], async |lab| {
        let _: String = last_response(lab, &["SET k 1"]).await;
        miss(lab, &["DEL k"]).await;
        lab.lead(2).await;
        let value: Option<String> = last_response(lab, &["GET k"]).await;
        value.is_some()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn installing_a_snapshot_logs_a_plaintext_value() {
    shows("snapshot-value-in-log", &[ALL; 3], async |lab| {
        lab.enter_phase_1().await;
        miss(lab, &["SET k 1"]).await;
        lab.log_since_start(2).contains("canary-later")
    })
    .await;
}
