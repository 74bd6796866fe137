//! Test doubles for the scenarios: a fixed leader, fake nodes, and a sink that collects fault records.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Write};
use std::sync::{Arc, LazyLock, Mutex, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_cluster::{NetworkKind, NodeStatus};
use keyquake_nemesis::{
    ActiveFaults, FaultKind, FaultRecord, FaultSink, FaultStep, Health, LeaderFinder, NoOperator,
    OutcomeRecord, PlannedFault, Probes, Progress, ScheduleReport, Supervisor, Target, Watcher,
    run,
};
use tokio::sync::watch;

use crate::stage::{Fixture, launch_part, until};

/// The environment variable with the release that a node reports.
pub const RELEASE: &str = "KEYQUAKE_TEST_RELEASE";
/// The name of a release whose nodes exit on startup.
pub const BROKEN: &str = "broken";
/// The name of a release whose nodes report a different release.
pub const LIAR: &str = "liar";

/// The states of a fault that stayed in effect for its whole duration.
pub const HELD: [FaultStep; 3] = [FaultStep::Armed, FaultStep::Effective, FaultStep::Healed];
/// The states of a fault that never took effect.
pub const INEFFECTIVE: [FaultStep; 3] =
    [FaultStep::Armed, FaultStep::Ineffective, FaultStep::Healed];
/// The states of a fault that lost its effect before it was healed.
pub const LOST: [FaultStep; 4] = [
    FaultStep::Armed,
    FaultStep::Effective,
    FaultStep::Ineffective,
    FaultStep::Healed,
];

/// Runs a fake node that logs a line once it is ready. Its threads wake up constantly.
pub fn part_node() {
    let tick = || {
        loop {
            thread::sleep(Duration::from_millis(1));
        }
    };
    thread::spawn(tick);
    match std::env::var(RELEASE).unwrap_or_default().as_str() {
        BROKEN => std::process::exit(1),
        LIAR => println!("serving as something else"),
        release => println!("serving as {release}"),
    }
    std::io::stdout().flush().unwrap();
    tick()
}

/// A fixed leader, or `None` for a cluster without a leader.
pub struct Leads(pub Option<u16>);

#[async_trait]
impl LeaderFinder for Leads {
    async fn leader(&self) -> Option<u16> {
        self.0
    }
}

/// A leader that responds too slowly for ordinary queries.
pub struct LeadsSlowly(pub u16);

#[async_trait]
impl LeaderFinder for LeadsSlowly {
    async fn leader(&self) -> Option<u16> {
        None
    }

    async fn slow_leader_of(&self, _: u16) -> Option<u16> {
        Some(self.0)
    }
}

/// A health check that passes if, since its last start, the node has logged that it is serving, and has not exited.
pub struct LogHealth<'a>(pub &'a Fixture);

#[async_trait]
impl Health for LogHealth<'_> {
    async fn wait_ready(&self, node: u16, deadline: Instant) -> Result<(), String> {
        while !serves(self.0, node) || has_exited_unnoticed(self.0, node) {
            if Instant::now() > deadline {
                return Err("it never logged that it serves".into());
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }
}

pub struct NeverHealthy;

#[async_trait]
impl Health for NeverHealthy {
    async fn wait_ready(&self, _: u16, _: Instant) -> Result<(), String> {
        Err("connection refused".into())
    }
}

fn serves(fixture: &Fixture, node: u16) -> bool {
    let log = log_since_start(fixture, node);
    log.contains("out serving") && !log.contains("out silent")
}

/// Returns whether a node's process is gone, although the cluster still reports it. A busy Docker engine can take
/// seconds to report an exit, and a real health check would fail during that time.
fn has_exited_unnoticed(fixture: &Fixture, node: u16) -> bool {
    fixture.cluster.status(node).pid().is_some_and(|pid| {
        // Unlike the directory, this link does not outlive the process until it is reaped.
        let executable = std::fs::read_link(format!("/proc/{pid}/exe"));
        executable.is_err_and(|error| error.kind() == ErrorKind::NotFound)
    })
}

/// Returns a node's log since its last start.
pub fn log_since_start(fixture: &Fixture, node: u16) -> String {
    let log = fixture.log(node);
    log.rsplit("--- started ").next().unwrap_or("").to_owned()
}

/// Returns the probes for a store without an operator.
pub fn probes<'a>(leader: &'a dyn LeaderFinder, health: &'a dyn Health) -> Probes<'a> {
    Probes {
        leader,
        health,
        supervisor: &NoOperator,
        watcher: &*BLIND,
    }
}

/// A mock watcher, in which clients complete operations at a fixed rate and nodes return preset responses.
pub struct Watch {
    /// The time of the first query.
    started: OnceLock<Instant>,
    rate: f64,
    responses: Mutex<Vec<Result<String, String>>>,
    progress: Mutex<BTreeMap<u16, Progress>>,
}

/// A watcher that reports no events.
pub static BLIND: LazyLock<Watch> = LazyLock::new(|| Watch::new(0.0, &[]));

impl Watch {
    pub fn new(rate: f64, responses: &[&str]) -> Self {
        let given = responses.iter().map(|response| Ok((*response).to_owned()));
        Self {
            started: OnceLock::new(),
            rate,
            responses: Mutex::new(given.collect()),
            progress: Mutex::default(),
        }
    }

    /// Sets a node's progress.
    pub fn is_at(&self, node: u16, progress: Progress) {
        self.progress.lock().unwrap().insert(node, progress);
    }

    pub fn set_response(&self, node: u16, response: Result<&str, &str>) {
        let response = response.map(str::to_owned).map_err(str::to_owned);
        self.responses.lock().unwrap()[usize::from(node)] = response;
    }
}

#[async_trait]
impl Watcher for Watch {
    fn operations_done(&self) -> u64 {
        let started = self.started.get_or_init(Instant::now);
        (started.elapsed().as_secs_f64() * self.rate) as u64
    }

    async fn query(&self, node: u16, _: &str) -> Result<String, String> {
        let responses = self.responses.lock().unwrap();
        let response = responses.get(usize::from(node));
        response
            .cloned()
            .unwrap_or_else(|| Err("no response was set".to_owned()))
    }

    async fn progress(&self, node: u16) -> Result<Progress, String> {
        let progress = self.progress.lock().unwrap();
        let progress = progress.get(&node).copied();
        progress.ok_or_else(|| "no response".to_owned())
    }
}

/// Collects records, and signals when a fault has taken effect.
#[derive(Debug)]
pub struct Records {
    pub all: Mutex<Vec<FaultRecord>>,
    pub outcomes: Mutex<Vec<OutcomeRecord>>,
    effective: watch::Sender<bool>,
}

impl FaultSink for Records {
    fn record(&self, record: FaultRecord) {
        let effective = record.state == FaultStep::Effective;
        self.all.lock().unwrap().push(record);
        // Never reset `effective` to false. A step records its next state immediately, so a waiting test could miss the
        // change.
        self.effective.send_modify(|so_far| *so_far |= effective);
    }

    fn outcome(&self, record: OutcomeRecord) {
        self.outcomes.lock().unwrap().push(record);
    }

    fn outage(&self, _: bool, _: String) {}
}

impl Records {
    pub fn new() -> Arc<Self> {
        Arc::new(Self {
            all: Mutex::new(Vec::new()),
            outcomes: Mutex::default(),
            effective: watch::Sender::new(false),
        })
    }

    pub async fn until_effective(&self) {
        let mut effective = self.effective.subscribe();
        effective.wait_for(|&effective| effective).await.unwrap();
    }

    pub fn states(&self) -> Vec<FaultStep> {
        self.all
            .lock()
            .unwrap()
            .iter()
            .map(|record| record.state)
            .collect()
    }

    /// Returns the evidence of the only record with this state.
    pub fn evidence(&self, state: FaultStep) -> String {
        let all = self.all.lock().unwrap();
        let found = all
            .iter()
            .filter(|record| record.state == state)
            .collect::<Vec<_>>();
        assert_eq!(found.len(), 1, "{all:#?}");
        found[0].evidence.clone()
    }

    /// Returns every state of every fault, in order.
    pub fn all(&self) -> Vec<(u32, FaultStep)> {
        let all = self.all.lock().unwrap();
        all.iter()
            .map(|record| (record.fault, record.state))
            .collect()
    }

    /// Returns the states and evidence of one fault.
    pub fn of(&self, fault: u32) -> Vec<(FaultStep, String)> {
        let all = self.all.lock().unwrap();
        let own = all.iter().filter(|record| record.fault == fault);
        own.map(|record| (record.state, record.evidence.clone()))
            .collect()
    }

    pub fn nodes(&self) -> Vec<u16> {
        self.all.lock().unwrap().last().unwrap().nodes.clone()
    }
}

pub async fn serving(kind: &NetworkKind, nodes: u16) -> Fixture {
    up(Fixture::new(kind, nodes, launch_part("part_node")).await).await
}

/// Starts all nodes of a cluster and waits until they are ready.
pub async fn up(fixture: Fixture) -> Fixture {
    fixture.cluster.start_all().await.unwrap();
    for node in 0..fixture.cluster.node_count() {
        until("the node serves", || serves(&fixture, node)).await;
    }
    fixture
}

/// Returns a fault that starts immediately.
pub fn fault(kind: &'static FaultKind, target: Target, hold_ms: u64) -> PlannedFault {
    PlannedFault::held(0, hold_ms, kind, target)
}

/// Runs one fault on a cluster whose leader is n2, and runs `sabotage` once the fault has taken effect.
pub async fn perform(
    fixture: &Fixture,
    planned: PlannedFault,
    sabotage: impl Future<Output = ()>,
) -> (Arc<Records>, ScheduleReport) {
    perform_supervised(fixture, &NoOperator, &*BLIND, &[planned], sabotage).await
}

/// Like [`perform`], with a supervisor and a watcher, and with several faults.
pub async fn perform_supervised(
    fixture: &Fixture,
    supervisor: &dyn Supervisor,
    watcher: &dyn Watcher,
    schedule: &[PlannedFault],
    sabotage: impl Future<Output = ()>,
) -> (Arc<Records>, ScheduleReport) {
    let records = Records::new();
    let (_go_on, stop) = watch::channel(false);
    let (active, health) = (ActiveFaults::default(), LogHealth(fixture));
    let cluster = Arc::clone(&fixture.cluster);
    let running = run(
        schedule,
        cluster,
        Probes {
            leader: &Leads(Some(1)),
            health: &health,
            supervisor,
            watcher,
        },
        records.as_ref(),
        &active,
        stop,
    );
    let meanwhile = async {
        records.until_effective().await;
        sabotage.await;
        std::future::pending::<()>().await;
    };
    let report = tokio::select! { report = running => report, () = meanwhile => unreachable!("never completes") };
    assert!(active.now().is_empty());
    (records, report)
}

pub fn pid(fixture: &Fixture, node: u16) -> u32 {
    match fixture.cluster.status(node) {
        NodeStatus::Running { pid } | NodeStatus::Paused { pid } => pid,
        status => panic!("n{} is {status}", node + 1),
    }
}
