//! Tests of the effects of memory and CPU limits.

use std::time::Duration;

use keyquake_cluster::{Ending, NodeStatus, Runtime};

use crate::stage::{Fixture, block_on};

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

/// Uses the kernel's throttling counter, because the node's speed also depends on the load of the host.
pub fn cpu_limit_throttles_node() {
    block_on(async {
        let fixture = Fixture::new(1, "busy").await;
        fixture.cluster.start(0).await.unwrap();
        let runtime = &fixture.runtime;
        let allowance = async || runtime.allowance("n1").await.unwrap();
        let before = allowance().await.throttled;
        assert_eq!(
            runtime.limit_cpu("n1", Some(0.05)).await.unwrap(),
            Some(0.05)
        );
        let throttled = async {
            while allowance().await.throttled < before + 5 {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let waited = tokio::time::timeout(Duration::from_secs(60), throttled).await;
        waited.expect("the node is throttled");
        assert_eq!(allowance().await.cores, Some(0.05));
        assert_eq!(runtime.limit_cpu("n1", None).await.unwrap(), None);
        assert_eq!(allowance().await.cores, None);
        fixture.end().await;
    });
}
