//! Runs workloads without overtime.

use std::time::Duration;

use keyquake_workloads::{RunError, RunSummary, Setup, run};
use tokio::sync::watch;

pub async fn run_for(setup: &Setup, time: Duration) -> Result<RunSummary, RunError> {
    let (stop, stopped) = watch::channel(false);
    let timer = async {
        tokio::time::sleep(time).await;
        stop.send_replace(true);
    };
    tokio::join!(run(setup, stopped, time), timer).0
}
