//! Measures how many operations per second one core can record, including encoding, compressing and writing each
//! invocation and completion.
//!
//! `recorder` measures only the recorder. `client loop` adds the generator, arrivals, clients and timeouts, using an
//! in-memory store that responds immediately and a single-threaded runtime.
//!
//! Run `taskset -c 0 cargo bench -p keyquake-workloads` to restrict everything, including the writer thread, to one
//! core.

#[path = "../tests/suite/memory.rs"]
mod memory;
#[path = "../tests/suite/timed.rs"]
mod timed;

use std::sync::Arc;
use std::time::{Duration, Instant};

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use elle_rs::history::Action;
use keyquake_workloads::{
    APPEND, Backoff, Completion, REGISTER, Recorder, Setup, Workload, WorkloadOptions,
};
use memory::{Fixed, Memory, MemoryConnect};
use timed::run_for;

fn recorder(criterion: &mut Criterion) {
    let dir = tempfile::tempdir().expect("create a temporary directory");
    let path = dir.path().join("history.kqh");
    let recorder = Recorder::create(&path, Instant::now()).expect("a recorder");
    let mut value = 0;
    let mut group = criterion.benchmark_group("operations");
    group.throughput(Throughput::Elements(1));
    group.bench_function("recorder", |bencher| {
        bencher.iter(|| {
            value += 1;
            let action = Action::Write {
                key: value % 8,
                value,
            };
            let invocation = recorder
                .invoke(
                    0,
                    (value % 12) as u32,
                    action.clone(),
                    Some((value % 3) as u16),
                )
                .expect("record the invocation");
            recorder
                .complete(invocation, Completion::Ok(action))
                .expect("record the completion")
        });
    });
    group.finish();
    recorder.close_now().expect("close the history");
}

fn client_loop(criterion: &mut Criterion) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime");
    let mut group = criterion.benchmark_group("operations");
    group
        .sample_size(10)
        .warm_up_time(Duration::from_millis(1))
        .measurement_time(Duration::from_secs(1))
        .throughput(Throughput::Elements(1));
    for name in [&REGISTER, &APPEND] {
        group.bench_function(format!("client loop, {name}"), |bencher| {
            bencher.iter_custom(|operations| runtime.block_on(time_of(name, operations)));
        });
    }
    group.finish();
}

/// Estimates the time for `operations` operations by extrapolating from a half-second run.
async fn time_of(name: &'static Workload, operations: u64) -> Duration {
    let dir = tempfile::tempdir().expect("create a temporary directory");
    let start = Instant::now();
    let recorder = Recorder::create(&dir.path().join("history.kqh"), start).expect("a recorder");
    let setup = Setup {
        options: vec![WorkloadOptions {
            rate: 1e9,
            backoff: false,
            ..WorkloadOptions::of(name)
        }],
        seed: 1,
        connect: Arc::new(MemoryConnect(Arc::new(Memory::new(|_, _| None)))),
        leader: Arc::new(Fixed(None)),
        nodes: 3,
        recorder: recorder.clone(),
        backoff: Backoff::new(Duration::from_secs(5)),
    };
    let started = Instant::now();
    let summary = run_for(&setup, Duration::from_millis(500))
        .await
        .expect("a run");
    let took = started.elapsed();
    // Exclude the final sync, which waits for the disk instead of using the CPU.
    recorder.close().await.expect("close the history");
    let done = summary.workloads[0].operations as f64;
    took.mul_f64(operations as f64 / done)
}

criterion_group!(benches, recorder, client_loop);
criterion_main!(benches);
