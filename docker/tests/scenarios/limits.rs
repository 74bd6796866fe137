//! Tests of the effects of memory and CPU limits.

use std::time::Duration;

use keyquake_cluster::{Ending, NodeStatus, Runtime};

use crate::stage::{Fixture, block_on, until};

const MEMORY: u64 = 96 << 20;

pub fn memory() {
    block_on(async {
        let fixture = Fixture::new(1, "greedy").await;
        let down = fixture.runtime.limit_memory("n1", Some(MEMORY)).await;
        assert!(down.unwrap_err().to_string().contains("not up"));
        fixture.start(0).await;
        let read = fixture.runtime.limit_memory("n1", Some(MEMORY)).await;
        assert_eq!(read.unwrap(), Some(MEMORY));
        // The number of limit hits cannot be checked, because that counter disappears with the process, which may die
        // immediately.
        let exit_status = fixture.cluster.wait_exit(0).await.unwrap();
        assert_eq!(exit_status, Ending::OutOfMemory);
        assert!(fixture.log(0).contains("out of memory"));
        // The limit persists across restarts. Once it is lifted, the node survives longer.
        fixture.start(0).await;
        let exit_status = fixture.cluster.wait_exit(0).await.unwrap();
        assert_eq!(exit_status, Ending::OutOfMemory);
        // A limit can be lifted while the node is down, too.
        let lifted = fixture.runtime.limit_memory("n1", None).await.unwrap();
        assert_eq!(lifted, None);
        fixture.start(0).await;
        let lifted = fixture.runtime.limit_memory("n1", None).await.unwrap();
        assert!(
            lifted.is_none_or(|bytes| bytes > 100 * MEMORY),
            "{lifted:?}"
        );
        tokio::time::sleep(Duration::from_millis(1500)).await;
        assert!(matches!(
            fixture.cluster.status(0),
            NodeStatus::Running { .. }
        ));
        fixture.end().await;
    });
}

pub fn cpu_limit_slows_node() {
    block_on(async {
        let fixture = Fixture::new(1, "busy").await;
        fixture.cluster.start(0).await.unwrap();
        until("it counts", || count(&fixture) > 0).await;
        let free = work(&fixture).await;
        let read = fixture.runtime.limit_cpu("n1", Some(0.05)).await.unwrap();
        assert_eq!(read, Some(0.05));
        let before = fixture.runtime.allowance("n1").await.unwrap();
        let limited = work(&fixture).await;
        let after = fixture.runtime.allowance("n1").await.unwrap();
        assert_eq!(after.cores, Some(0.05));
        assert!(after.throttled > before.throttled, "{after:?}");
        assert_eq!(fixture.runtime.limit_cpu("n1", None).await.unwrap(), None);
        let lifted = work(&fixture).await;
        println!("free {free}, limited {limited}, lifted {lifted}");
        assert!(limited < free / 2 && limited < lifted / 2);
        fixture.end().await;
    });
}

/// Returns how far the node's counter advances in one second.
async fn work(fixture: &Fixture) -> u64 {
    // Wait for the quota that was granted under the previous limit to run out.
    tokio::time::sleep(Duration::from_millis(300)).await;
    let before = count(fixture);
    tokio::time::sleep(Duration::from_secs(1)).await;
    count(fixture) - before
}

/// Returns the highest counter value in the node's log. The node's child process also logs a counter, which advances at
/// about the same rate.
fn count(fixture: &Fixture) -> u64 {
    let log = fixture.log(0);
    let output_lines = log.lines().filter_map(|line| line.split_once(" out "));
    output_lines
        .filter_map(|(_, number)| number.parse().ok())
        .max()
        .unwrap_or(0)
}
