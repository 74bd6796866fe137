//! Tests the client loop together with the recorder. The history must be well-formed and accurate even if clients
//! misbehave.

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::memory::{Fixed, Memory, MemoryConnect, Misbehave};
use super::timed::run_for;
use elle_rs::history::file::load;
use elle_rs::history::{Action, Event, Kind, Op, Phase, Step};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, pending, ready};
use keyquake_workloads::ClientErrorKind::{ConnectionRefused, Rejected};
use keyquake_workloads::{
    APPEND, Backoff, ClientError, Completion, LeaderHint, Protocol, REGISTER, Recorder, RunError,
    RunSummary, Setup, Summary, Target, Workload, WorkloadOptions, final_reads, run,
};
use tokio::sync::watch;

const NODES: u16 = 3;

fn options(name: &'static Workload) -> WorkloadOptions {
    WorkloadOptions {
        rate: 2_000.0,
        backoff: false,
        op_timeout: Duration::from_millis(50),
        ..WorkloadOptions::of(name)
    }
}

fn setup(misbehave: Misbehave, hint: Option<u16>, recorder: &Recorder) -> Setup {
    let leader: Arc<dyn LeaderHint> = Arc::new(Fixed(hint));
    Setup {
        options: vec![
            WorkloadOptions {
                cas: true,
                ..options(&REGISTER)
            },
            options(&APPEND),
        ],
        seed: 11,
        connect: Arc::new(MemoryConnect(Arc::new(Memory::new(misbehave)))),
        leader,
        nodes: NODES,
        recorder: recorder.clone(),
        backoff: Backoff::new(Duration::from_secs(5)),
    }
}

fn in_all_ways(number: u64, _: u16) -> Option<BoxFuture<'static, Completion>> {
    Some(match number {
        _ if number.is_multiple_of(97) => pending().boxed(),
        _ if number.is_multiple_of(11) => fail(Rejected("refused").with("no")),
        _ if number.is_multiple_of(13) => {
            ready(Completion::Info(Rejected("lost").with("no answer"))).boxed()
        }
        _ if number.is_multiple_of(101) => async { panic!("injected panic") }.boxed(),
        _ if number.is_multiple_of(103) => {
            let another = Action::Write { key: 9, value: 9 };
            ready(Completion::Ok(another)).boxed()
        }
        _ => return None,
    })
}

fn node_0_is_dead(_: u64, node: u16) -> Option<BoxFuture<'static, Completion>> {
    (node == 0).then(|| fail(ConnectionRefused.with("refused; nothing was sent")))
}

fn all_fail(_: u64, _: u16) -> Option<BoxFuture<'static, Completion>> {
    Some(fail(Rejected("refused").with("no")))
}

fn all_hang(_: u64, _: u16) -> Option<BoxFuture<'static, Completion>> {
    Some(pending().boxed())
}

fn fail(error: ClientError) -> BoxFuture<'static, Completion> {
    ready(Completion::Fail(error)).boxed()
}

struct RecordedRun {
    events: Vec<Event>,
    summary: RunSummary,
    closed: Summary,
}

impl RecordedRun {
    fn ops(&self) -> impl Iterator<Item = &Op> {
        self.events.iter().filter_map(|event| match event {
            Event::Op(op) => Some(op),
            _ => None,
        })
    }

    fn count(&self, kind: Kind) -> u64 {
        self.ops().filter(|op| op.kind == kind).count() as u64
    }
}

/// Runs the workloads and the final reads, and returns the recorded history.
async fn full_run(misbehave: Misbehave, time_ms: u64) -> RecordedRun {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.kqh");
    let recorder = Recorder::create(&path, Instant::now()).unwrap();
    let setup = setup(misbehave, Some(1), &recorder);
    recorder.phase(Phase::Main).unwrap();
    let summary = run_for(&setup, Duration::from_millis(time_ms))
        .await
        .unwrap();
    recorder.phase(Phase::Final).unwrap();
    final_reads(&setup, &summary, Duration::from_secs(10))
        .await
        .unwrap();
    recorder.phase(Phase::End).unwrap();
    let closed = recorder.close().await.unwrap();
    assert_eq!(closed.bytes, std::fs::metadata(&path).unwrap().len());
    RecordedRun {
        events: read(&path),
        summary,
        closed,
    }
}

fn read(path: &Path) -> Vec<Event> {
    let (events, torn) = load(path).unwrap();
    assert!(torn.is_none());
    events
}

/// Asserts that events are totally ordered, that each process has at most one open operation and none after `info`,
/// and that completions match their invocations.
fn assert_well_formed(events: &[Event]) {
    let mut open = HashMap::<u32, &Op>::new();
    let mut over = HashSet::new();
    let mut last_time_ns = 0;
    for (index, event) in (0..).zip(events) {
        assert_eq!(event.index(), index);
        assert!(event.time_ns() >= last_time_ns);
        last_time_ns = event.time_ns();
        let Event::Op(op) = event else { continue };
        if op.kind == Kind::Invoke {
            assert!(!over.contains(&op.process), "{op:?} after an info");
            assert!(
                open.insert(op.process, op).is_none(),
                "{op:?} overlaps another operation of its process"
            );
            continue;
        }
        let invoked = open.remove(&op.process).unwrap();
        assert_eq!(invoked.node, op.node);
        assert_eq!(
            std::mem::discriminant(&invoked.action),
            std::mem::discriminant(&op.action)
        );
        match op.kind {
            Kind::Ok => assert_eq!(op.error, None),
            _ => assert!(op.error.is_some() && op.action == invoked.action),
        }
        if op.kind == Kind::Info {
            over.insert(op.process);
        }
    }
    assert!(open.is_empty(), "still open: {open:?}");
}

#[tokio::test]
async fn misbehaving_clients_make_well_formed_histories() {
    let ran = full_run(in_all_ways, 600).await;
    assert_well_formed(&ran.events);
    let count_errors = |kind: Kind, text: &str| {
        let errors = ran.ops().filter(|op| op.kind == kind);
        errors
            .filter(|op| {
                op.error
                    .as_ref()
                    .is_some_and(|error| error.starts_with(text))
            })
            .count()
    };
    assert!(count_errors(Kind::Info, "timeout: no response within 50ms") > 0);
    assert!(count_errors(Kind::Info, "lost: ") > 0);
    assert!(count_errors(Kind::Info, "client-bug: panicked: injected panic") > 0);
    assert!(count_errors(Kind::Info, "client-bug: the request was ") > 0);
    assert_eq!(
        count_errors(Kind::Fail, "refused: ") as u64,
        ran.count(Kind::Fail)
    );
    let bugs: u64 = ran
        .summary
        .workloads
        .iter()
        .map(|workload| workload.client_bugs)
        .sum();
    assert!(bugs > 0);
    assert!(
        ran.summary
            .workloads
            .iter()
            .any(|workload| workload.first_client_bug.is_some())
    );

    // The counters and the history agree.
    let live = &ran.closed.live.workloads;
    for (kind, counted) in [
        (
            Kind::Ok,
            live.iter().map(|workload| workload.ok).sum::<u64>(),
        ),
        (Kind::Fail, live.iter().map(|workload| workload.fail).sum()),
        (Kind::Info, live.iter().map(|workload| workload.info).sum()),
    ] {
        assert_eq!(ran.count(kind), counted);
    }
    assert!(live.iter().all(|workload| workload.open == 0));
    assert!(live[0].kinds.iter().any(|kind| kind.latency.count > 0));
    assert_eq!(ran.closed.events, ran.events.len() as u64);
}

#[tokio::test]
async fn every_key_is_read_back_through_every_node() {
    let ran = full_run(|_, _| None, 300).await;
    let end = ran
        .events
        .iter()
        .position(|event| matches!(event, Event::Phase(phase) if phase.phase == Phase::Final));
    let mut read = HashMap::<(u64, bool), HashSet<u16>>::new();
    for event in &ran.events[end.unwrap()..] {
        let Event::Op(op) = event else { continue };
        if op.kind != Kind::Ok {
            continue;
        }
        let (key, list) = match &op.action {
            Action::Read { key, .. } => (*key, false),
            Action::Txn { steps } => match steps.as_slice() {
                [elle_rs::history::Step::Read { key, .. }] => (*key, true),
                other => panic!("{other:?}"),
            },
            other => panic!("{other:?}"),
        };
        read.entry((key, list))
            .or_default()
            .insert(op.node.unwrap());
    }
    for (workload, list) in ran.summary.workloads.iter().zip([false, true]) {
        assert!(!workload.keys.is_empty());
        for key in workload.keys.clone() {
            assert_eq!(read[&(key, list)].len(), 3, "nodes that returned key {key}");
        }
    }
}

#[tokio::test]
async fn final_reads_fall_back_to_other_nodes() {
    let ran = full_run(node_0_is_dead, 100).await;
    assert_well_formed(&ran.events);
    assert!(ran.count(Kind::Fail) > 0);
}

#[tokio::test]
async fn final_reads_avoid_followers_that_may_be_stale() {
    struct OnlyLeader;
    impl LeaderHint for OnlyLeader {
        fn leader(&self) -> Option<u16> {
            Some(1)
        }

        fn has_stale_followers(&self) -> bool {
            true
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.kqh");
    let recorder = Recorder::create(&path, Instant::now()).unwrap();
    let setup = Setup {
        leader: Arc::new(OnlyLeader),
        ..setup(node_0_is_dead, None, &recorder)
    };
    let summary = run_for(&setup, Duration::from_millis(50)).await.unwrap();
    recorder.phase(Phase::Final).unwrap();
    let last = final_reads(&setup, &summary, Duration::from_secs(10))
        .await
        .unwrap();
    recorder.close().await.unwrap();
    assert!(last.keys_read > 0 && last.keys_unread.is_empty());
    let events = read(&path);
    let final_phase = events.rsplit(|event| matches!(event, Event::Phase(_)));
    for event in final_phase.take(1).flatten() {
        assert!(
            matches!(event, Event::Op(op) if op.node == Some(1)),
            "{event:?}"
        );
    }
}

#[tokio::test]
async fn final_reads_respect_deadline() {
    let dir = tempfile::tempdir().unwrap();
    let recorder = Recorder::create(&dir.path().join("h"), Instant::now()).unwrap();
    let setup = setup(all_fail, None, &recorder);
    let summary = run_for(&setup, Duration::from_millis(50)).await.unwrap();
    let last = final_reads(&setup, &summary, Duration::from_millis(300))
        .await
        .unwrap();
    assert_eq!(last.keys_read, 0);
    assert!(last.keys_unread.contains(&(0, 0)));
    assert!(last.reads >= 3 * last.keys_unread.len() as u64);
    recorder.close().await.unwrap();
}

#[tokio::test]
async fn targets_select_expected_nodes() {
    for (target, hint, expected) in [
        (Target::Leader, Some(1), vec![1]),
        (Target::Leader, None, vec![0, 1, 2]),
        (Target::Any, Some(1), vec![0, 1, 2]),
        (Target::Each, Some(1), vec![0, 1, 2]),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("history.kqh");
        let recorder = Recorder::create(&path, Instant::now()).unwrap();
        let mut setup = setup(|_, _| None, hint, &recorder);
        setup
            .options
            .iter_mut()
            .for_each(|options| options.target = target);
        run_for(&setup, Duration::from_millis(100)).await.unwrap();
        recorder.close().await.unwrap();
        let events = read(&path);
        let mut nodes = HashSet::new();
        let mut node_of_process = HashMap::<u32, HashSet<u16>>::new();
        for event in &events {
            if let Event::Op(op) = event {
                nodes.insert(op.node.unwrap());
                node_of_process
                    .entry(op.process)
                    .or_default()
                    .insert(op.node.unwrap());
            }
        }
        let mut nodes: Vec<u16> = nodes.into_iter().collect();
        nodes.sort_unstable();
        assert_eq!(nodes, expected, "{target} with hint {hint:?}");
        if target == Target::Each {
            assert!(node_of_process.values().all(|nodes| nodes.len() == 1));
        }
    }
}

#[tokio::test]
async fn measures_lag_when_all_clients_are_busy() {
    let dir = tempfile::tempdir().unwrap();
    let recorder = Recorder::create(&dir.path().join("h"), Instant::now()).unwrap();
    let mut setup = setup(all_hang, None, &recorder);
    setup.options.truncate(1);
    setup.options[0].clients = 2;
    setup.options[0].rate = 1_000.0;
    let summary = run_for(&setup, Duration::from_millis(400)).await.unwrap();
    recorder.close().await.unwrap();
    let workload = &summary.workloads[0];
    // Two clients that take 50 ms per operation can serve about 16 of the 400 arrivals.
    assert!(workload.operations <= 20, "{workload:?}");
    assert!(workload.unserved > 200, "{workload:?}");
    assert!(
        workload.lag.max > Duration::from_millis(100),
        "{workload:?}"
    );
}

#[tokio::test]
async fn stop_signal_leaves_no_open_operations() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.kqh");
    let recorder = Recorder::create(&path, Instant::now()).unwrap();
    let setup = setup(|_, _| None, None, &recorder);
    let (stop, stopped) = watch::channel(false);
    let running =
        tokio::spawn(async move { run(&setup, stopped, Duration::from_secs(3600)).await });
    while recorder
        .snapshot()
        .workloads
        .iter()
        .map(|workload| workload.ok)
        .sum::<u64>()
        < 100
    {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    stop.send_replace(true);
    let finished = tokio::time::timeout(Duration::from_secs(30), running).await;
    finished.expect("the run to end").unwrap().unwrap();
    recorder.close().await.unwrap();
    assert_well_formed(&read(&path));
}

#[tokio::test]
async fn rejects_invalid_setup_before_sending() {
    let dir = tempfile::tempdir().unwrap();
    let recorder = Recorder::create(&dir.path().join("h"), Instant::now()).unwrap();
    let (_stop, stopped) = watch::channel(false);
    let mut setup = setup(|_, _| None, None, &recorder);
    setup.options[1].protocol = Protocol::Grpc;
    let error = run(&setup, stopped.clone(), Duration::from_secs(1))
        .await
        .unwrap_err();
    assert!(
        error.to_string().contains("append cannot run over grpc"),
        "{error}"
    );
    setup.nodes = 0;
    let error = run(&setup, stopped, Duration::from_secs(1))
        .await
        .unwrap_err();
    assert!(matches!(error, RunError::NoNodes));
    assert_eq!(recorder.close().await.unwrap().events, 0);
}

fn node_0_is_late(_: u64, node: u16) -> Option<BoxFuture<'static, Completion>> {
    (node == 0).then(|| {
        async {
            tokio::time::sleep(Duration::from_millis(150)).await;
            Completion::Fail(Rejected("refused").with("late"))
        }
        .boxed()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_and_listeners_receive_late_responses() {
    let dir = tempfile::tempdir().unwrap();
    for readers in [0, 2] {
        let path = dir.path().join(format!("{readers}.kqh"));
        let recorder = Recorder::create(&path, Instant::now()).unwrap();
        let mut setup = setup(node_0_is_late, Some(1), &recorder);
        for options in &mut setup.options {
            options.readers = readers;
            options.patience = Duration::from_secs(2);
        }
        run_for(&setup, Duration::from_millis(600)).await.unwrap();
        recorder.close().await.unwrap();
        let events = read(&path);
        let failed_actions = events.iter().filter_map(|event| match event {
            Event::Op(op) if op.kind == Kind::Fail => Some(&op.action),
            _ => None,
        });
        let is_read = |action: &Action| match action {
            Action::Read { .. } => true,
            Action::Txn { steps } => matches!(steps[..], [Step::Read { .. }]),
            _ => false,
        };
        let failed_actions: Vec<&Action> = failed_actions.collect();
        let reads = failed_actions
            .iter()
            .filter(|action| is_read(action))
            .count();
        let expected = readers > 0;
        assert_eq!(
            (reads > 0, reads < failed_actions.len()),
            (expected, expected),
            "{failed_actions:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replacing_waiting_listeners_keeps_request_rate() {
    let dir = tempfile::tempdir().unwrap();
    let mut operation_counts = Vec::new();
    for readers in [0, 1] {
        let recorder =
            Recorder::create(&dir.path().join(format!("{readers}")), Instant::now()).unwrap();
        let mut setup = setup(all_hang, None, &recorder);
        setup.options.truncate(1);
        setup.options[0].readers = readers;
        // With this timeout, each reader sends only one request during the run.
        setup.options[0].patience = Duration::from_millis(500 * u64::from(readers) + 50);
        let summary = run_for(&setup, Duration::from_millis(500)).await.unwrap();
        recorder.close().await.unwrap();
        operation_counts.push(summary.workloads[0].operations as f64);
    }
    assert!(
        (0.8..2.5).contains(&(operation_counts[1] / operation_counts[0])),
        "{operation_counts:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn quitters_are_not_recorded_in_history() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.kqh");
    let recorder = Recorder::create(&path, Instant::now()).unwrap();
    let memory = Arc::new(Memory::new(well));
    let mut setup = setup(well, None, &recorder);
    setup.connect = Arc::new(MemoryConnect(memory.clone()));
    setup.options.truncate(1);
    setup.options[0].quitters = 300;
    // Run long enough for the first wave of quitters.
    run_for(&setup, Duration::from_millis(600)).await.unwrap();
    recorder.close().await.unwrap();
    let is_invocation = |event: &&Event| matches!(event, Event::Op(op) if op.kind == Kind::Invoke);
    let recorded = read(&path).iter().filter(is_invocation).count() as u64;
    assert_eq!(memory.operations.load(Ordering::Relaxed) - recorded, 300);
}

fn well(_: u64, _: u16) -> Option<BoxFuture<'static, Completion>> {
    None
}

#[tokio::test(flavor = "multi_thread")]
async fn relays_read_own_writes_through_next_node() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.kqh");
    let recorder = Recorder::create(&path, Instant::now()).unwrap();
    let mut setup = setup(well, Some(1), &recorder);
    setup.options.truncate(1);
    setup.options[0].clients = 1;
    setup.options[0].relays = 1;
    run_for(&setup, Duration::from_millis(200)).await.unwrap();
    recorder.close().await.unwrap();
    let events = read(&path);
    let ok_ops = events.iter().filter_map(|event| match event {
        Event::Op(op) if op.kind == Kind::Ok => Some((&op.action, op.node.unwrap())),
        _ => None,
    });
    let ok_ops: Vec<_> = ok_ops.collect();
    let mut relayed = 0;
    for pair in ok_ops.windows(2) {
        let (Action::Write { key, value }, node) = pair[0] else {
            continue;
        };
        let read = Action::Read {
            key: *key,
            value: Some(*value),
        };
        assert_eq!(pair[1], (&read, (node + 1) % NODES));
        relayed += 1;
    }
    assert!(relayed > 3, "{ok_ops:?}");
}
