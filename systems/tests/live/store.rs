//! Tests the clients against a real store with three nodes on loopback. It covers all protocols and both workloads,
//! and kills and restarts a node under load.
//!
//! The store is the reference store, or the elastickv binary given by `KEYQUAKE_STORE_BINARY`.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, Instant};

use elle_rs::history::file::load;
use elle_rs::history::{Action, Event, Kind, Op, Phase, Step};
use keyquake_cluster::{NetworkKind, NodeSpec};
use keyquake_systems::{
    Canary, LeaderWatch, Programs, Sharding, System, SystemName, SystemOptions, system_of,
};
use keyquake_workloads::{
    APPEND, Backoff, LeaderHint, Protocol, REGISTER, Recorder, Setup, Target, WorkloadOptions,
    final_reads, run,
};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;
use tokio::process::{Child, Command};
use tokio::sync::watch;

const NODES: u16 = 3;

fn store() -> (SystemName, PathBuf) {
    match std::env::var_os("KEYQUAKE_STORE_BINARY") {
        Some(binary) => ("elastickv".parse().unwrap(), binary.into()),
        None => (
            SystemName::Reference,
            keyquake_test_support::binary().into(),
        ),
    }
}

/// Nodes that run as child processes of the test and are killed with it.
struct Nodes {
    specs: Vec<NodeSpec>,
    children: Vec<Child>,
}

impl Nodes {
    fn start(specs: Vec<NodeSpec>) -> Self {
        let children = specs.iter().map(spawn).collect();
        Self { specs, children }
    }

    async fn kill(&mut self, node: u16) {
        self.children[usize::from(node)].kill().await.unwrap();
    }

    fn signal_all(&self, signal: Signal) {
        for child in &self.children {
            let pid = Pid::from_raw(child.id().unwrap().cast_signed());
            kill(pid, signal).unwrap();
            if signal == Signal::SIGSTOP {
                // The node can respond until all its threads have stopped.
                waitpid(pid, Some(WaitPidFlag::WUNTRACED)).unwrap();
            }
        }
    }

    fn restart(&mut self, node: u16) {
        let index = usize::from(node);
        self.children[index] = spawn(&self.specs[index]);
    }
}

fn spawn(spec: &NodeSpec) -> Child {
    std::fs::create_dir_all(&spec.data_dir).unwrap();
    std::fs::create_dir_all(&spec.log_dir).unwrap();
    let log = std::fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open(spec.log_dir.join(format!("{}.log", spec.id)))
        .unwrap();
    Command::new(&spec.launch.program)
        .args(&spec.launch.args)
        .envs(spec.launch.env.iter().cloned())
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap())
        .stderr(log)
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}

async fn start(
    name: SystemName,
    binary: &Path,
    dir: &Path,
    groups: u16,
) -> (Arc<dyn System>, Nodes) {
    let binaries = Programs {
        other: Some(binary.to_owned()),
        ..Programs::NONE
    };
    let system = system_of(name, binaries);
    let options = SystemOptions {
        sharding: Sharding::in_turn(groups),
        ..SystemOptions::default()
    };
    let network = NetworkKind::Loopback {
        why: "test".to_owned(),
    };
    let specs = system.prepare(NODES, dir, &network, &options).unwrap();
    let nodes = Nodes::start(specs);
    let started = Instant::now();
    let deadline = tokio::time::Instant::now() + Duration::from_secs(30);
    let leader = system.serving(&nodes.specs, deadline).await.unwrap();
    println!(
        "{name}: leader {leader} is serving after {:?}",
        started.elapsed()
    );
    (system, nodes)
}

fn workloads(name: SystemName) -> Vec<WorkloadOptions> {
    let register = WorkloadOptions::of(&REGISTER);
    let append = WorkloadOptions::of(&APPEND);
    let over_dynamo = |options: &WorkloadOptions| WorkloadOptions {
        protocol: Protocol::Dynamo,
        rate: 50.0,
        ..options.clone()
    };
    let dynamo = match name {
        SystemName::Elastickv => vec![over_dynamo(&register), over_dynamo(&append)],
        _ => Vec::new(),
    };
    let others = vec![
        WorkloadOptions {
            cas: true,
            ..register.clone()
        },
        WorkloadOptions {
            protocol: Protocol::Grpc,
            target: Target::Leader,
            rate: 150.0,
            ..register.clone()
        },
        WorkloadOptions {
            target: Target::Each,
            ..append
        },
    ];
    [others, dynamo].concat()
}

/// Runs all workloads for `time` while the leader is killed and restarted, and returns the recorded history.
async fn history_with_a_kill(name: SystemName, binary: &Path, time: Duration) -> Vec<Op> {
    let dir = tempfile::tempdir().unwrap();
    let (system, mut nodes) = start(name, binary, dir.path(), 1).await;
    let watch = Arc::new(LeaderWatch::start(
        system.clone(),
        nodes.specs.clone(),
        None,
    ));
    let path = dir.path().join("history.kqh");
    let recorder = Recorder::create(&path, Instant::now()).unwrap();
    let setup = Setup {
        options: workloads(name),
        seed: 1,
        connect: system.connect(&nodes.specs, Canary::of_seed(1)),
        leader: watch.clone(),
        nodes: NODES,
        recorder: recorder.clone(),
        backoff: Backoff::new(Duration::from_secs(5)),
    };
    recorder.phase(Phase::Main).unwrap();
    let (stop, stopped) = watch::channel(false);
    let planned_end = tokio::time::sleep(time);
    let load = tokio::spawn({
        let setup = setup.clone();
        async move { run(&setup, stopped, time).await }
    });
    tokio::time::sleep(time / 4).await;
    let victim = system.leader(&nodes.specs).await.expect("a leader");
    assert_eq!(watch.leader(), Some(victim));
    nodes.kill(victim).await;
    println!(
        "{:?}: killed {}",
        recorder.elapsed(),
        nodes.specs[usize::from(victim)].id
    );
    tokio::time::sleep(time / 4).await;
    nodes.restart(victim);
    let deadline = tokio::time::Instant::now() + Duration::from_secs(30);
    system.serving(&nodes.specs, deadline).await.unwrap();
    println!("{:?}: serving again", recorder.elapsed());
    planned_end.await;
    stop.send_replace(true);
    let summary = load.await.unwrap().unwrap();
    println!("{summary:#?}");
    recorder.phase(Phase::Final).unwrap();
    let last = final_reads(&setup, &summary, Duration::from_secs(20))
        .await
        .unwrap();
    println!("{last:?}");
    assert!(last.keys_unread.is_empty(), "{last:?}");
    recorder.phase(Phase::End).unwrap();
    println!("{:#?}", recorder.close().await.unwrap());
    assert!(
        summary
            .workloads
            .iter()
            .all(|workload| workload.client_bugs == 0)
    );
    let (events, torn) = load_all(&path);
    assert!(!torn);
    events
}

fn load_all(path: &Path) -> (Vec<Op>, bool) {
    let (events, torn) = load(path).unwrap();
    let ops = events.into_iter().filter_map(|event| match event {
        Event::Op(op) => Some(op),
        _ => None,
    });
    (ops.collect(), torn.is_some())
}

/// Prints the number of operations that did not complete `ok`, by kind and error text.
fn show_errors(ops: &[Op]) {
    let mut texts = BTreeMap::<String, u32>::new();
    for op in ops {
        if let Some(error) = &op.error {
            let what = match &op.action {
                Action::Txn { .. } => "txn",
                Action::Read { .. } => "read",
                _ => "write",
            };
            let text: String = error
                .chars()
                .map(|character| {
                    if character.is_ascii_digit() {
                        '#'
                    } else {
                        character
                    }
                })
                .collect();
            *texts
                .entry(format!("{:?} {what} {text}", op.kind))
                .or_default() += 1;
        }
    }
    for (text, count) in texts {
        println!("{count:6}  {text}");
    }
}

fn values_read(op: &Op) -> Vec<(u64, u64)> {
    match &op.action {
        Action::Read { key, value } => value.iter().map(|value| (*key, *value)).collect(),
        Action::Swap { key, old, .. } => old.iter().map(|value| (*key, *value)).collect(),
        Action::Txn { steps } => steps
            .iter()
            .flat_map(|step| match step {
                Step::Read { key, list } => {
                    list.iter().flatten().map(|value| (*key, *value)).collect()
                }
                Step::Append { .. } => Vec::new(),
            })
            .collect(),
        _ => Vec::new(),
    }
}

fn values_written(action: &Action) -> Vec<(u64, u64)> {
    match action {
        Action::Read { .. } => Vec::new(),
        Action::Write { key, value }
        | Action::Swap { key, value, .. }
        | Action::Cas { key, value, .. } => vec![(*key, *value)],
        Action::Txn { steps } => steps
            .iter()
            .filter_map(|step| match step {
                Step::Append { key, value } => Some((*key, *value)),
                Step::Read { .. } => None,
            })
            .collect(),
    }
}

/// Asserts that operations with a definite error had no effect, and that every value read was written by a client.
fn assert_failures_had_no_effect(ops: &[Op]) {
    let written = |kind: Kind| -> HashSet<(u64, u64)> {
        let of_kind = ops.iter().filter(|op| op.kind == kind);
        of_kind.flat_map(|op| values_written(&op.action)).collect()
    };
    let (invoked, failed) = (written(Kind::Invoke), written(Kind::Fail));
    println!(
        "{} values written, of which {} failed",
        invoked.len(),
        failed.len()
    );
    for op in ops.iter().filter(|op| op.kind == Kind::Ok) {
        for read in values_read(op) {
            assert!(
                invoked.contains(&read),
                "{read:?} was never written: {op:?}"
            );
            assert!(
                !failed.contains(&read),
                "{read:?} comes from a failed write: {op:?}"
            );
        }
    }
}

#[tokio::test]
async fn the_leader_of_a_second_group_is_found_if_it_responds_slowly() {
    let dir = tempfile::tempdir().unwrap();
    let (name, binary) = store();
    let (system, nodes) = start(name, &binary, dir.path(), 2).await;
    let operator = system.operator(&nodes.specs).unwrap();
    let groups = operator.groups().unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    // A pause can start an election, during which there is no leader to find.
    loop {
        nodes.signal_all(Signal::SIGSTOP);
        let resume = async {
            assert_eq!(groups.leader(2).await, None);
            tokio::time::sleep(Duration::from_millis(100)).await;
            nodes.signal_all(Signal::SIGCONT);
        };
        let (leader, ()) = tokio::join!(groups.leader_within(2, Duration::from_secs(30)), resume);
        if leader.is_some() {
            break;
        }
        assert!(Instant::now() < deadline, "no leader was found");
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn workloads_survive_leader_kill() {
        let (name, binary) = store();
        let ops = history_with_a_kill(name, &binary, Duration::from_secs(24)).await;
        show_errors(&ops);
        let ok: Vec<&Op> = ops.iter().filter(|op| op.kind == Kind::Ok).collect();
        let count = |is: fn(&Action) -> bool| ok.iter().filter(|op| is(&op.action)).count();
        assert!(count(|action| matches!(action, Action::Read { value: Some(_), .. })) > 100);
        assert!(count(|action| matches!(action, Action::Write { .. })) > 100);
        assert!(count(|action| matches!(action, Action::Swap { old: Some(_), .. })) > 100);
        assert!(count(|action| matches!(action, Action::Cas { swapped: true, .. })) > 10);
        assert!(count(|action| matches!(action, Action::Txn { .. })) > 100);
        assert_failures_had_no_effect(&ops);
        for node in 0..NODES {
            assert!(
                ok.iter().any(|op| op.node == Some(node)),
                "no successful operation on node {node}"
            );
        }
    }
}
