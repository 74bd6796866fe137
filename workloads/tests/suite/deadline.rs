//! Tests in simulated time that workloads continue until they are stopped.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use keyquake_workloads::{Backoff, Load, REGISTER, Recorder, Setup, WorkloadOptions, run};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::memory::{Fixed, Memory, MemoryConnect};

/// Runs a workload that is planned for 5 s, and stops it after 15 s. Returns how many seconds the workload ran, and how
/// many operations it sent in the last two.
async fn run_in_overtime(options: WorkloadOptions) -> (u64, u64) {
    let dir = tempfile::tempdir().unwrap();
    let memory = Arc::new(Memory::new(|_, _| None));
    let start = Instant::now();
    let setup = Setup {
        options: vec![options],
        seed: 1,
        connect: Arc::new(MemoryConnect(memory.clone())),
        leader: Arc::new(Fixed(None)),
        nodes: 3,
        recorder: Recorder::create(&dir.path().join("h"), start.into_std()).unwrap(),
        backoff: Backoff::new(Duration::from_secs(5)),
    };
    let sent = || memory.operations.load(Ordering::Relaxed);
    let (stop, stopped) = watch::channel(false);
    let end = async {
        sleep(Duration::from_secs(13)).await;
        let before = sent();
        sleep(Duration::from_secs(2)).await;
        stop.send_replace(true);
        before
    };
    let (summary, before) = tokio::join!(run(&setup, stopped, Duration::from_secs(5)), end);
    summary.unwrap();
    (start.elapsed().as_secs(), sent() - before)
}

#[tokio::test(start_paused = true)]
async fn clients_and_readers_continue_without_pauses() {
    // A pause would last from 13 s to 16 s.
    for load in [Load::Steady, Load::Pauses] {
        let options = |readers| WorkloadOptions {
            load,
            readers,
            ..WorkloadOptions::of(&REGISTER)
        };
        let (ran_s, sent) = run_in_overtime(options(0)).await;
        assert_eq!(ran_s, 15);
        assert!(sent > 500, "{load:?}: {sent}");
        let (_, with_readers) = run_in_overtime(options(1)).await;
        assert!(with_readers > sent + 50, "{load:?}: {with_readers}");
    }
}
