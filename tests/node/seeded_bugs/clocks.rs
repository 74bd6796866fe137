//! Seeded bugs that only clock faults expose.
#![cfg(target_arch = "x86_64")]

use std::time::Duration;

use process_clock::ClockChange;

use super::{BARE, last_response, shows};
use crate::kit::Lab;

/// Sets the wall clock of a node back by an hour.
fn set_back(lab: &Lab, node: usize) {
    let change = ClockChange {
        offset: -3_600_000_000_000,
        ..ClockChange::default()
    };
    let process = lab.cluster.pid(node).as_raw() as u32;
    process_clock::change(process, &change, Duration::ZERO).expect("a changed clock");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_by_wall_clock_miss_later_writes() {
    shows("reads-by-wall-clock", &[BARE], async |lab| {
        let _: redis::Value = last_response(lab, &["SET k old"]).await;
        set_back(lab, 0);
        let read: Option<String> = last_response(lab, &["SET k new", "GET k"]).await;
        read.as_deref() != Some("new")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_by_wall_clock_outlives_the_majority() {
    shows("lease-by-wall-clock", &[BARE; 3], async |lab| {
        lab.write("k", 1).await;
        lab.lead(0).await;
        // This read makes the leader acquire a lease, which it still holds when the clock is set back.
        lab.cluster
            .get(0, "k-0")
            .await
            .expect("the leader responds");
        set_back(lab, 0);
        lab.kill(1);
        lab.kill(2);
        tokio::time::sleep(Duration::from_secs(1)).await;
        lab.cluster.get(0, "k-0").await.is_ok()
    })
    .await;
}
