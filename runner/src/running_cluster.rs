//! The cluster while the workloads and the nemesis run. The nemesis uses it to query nodes and to record events.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use elle_rs::history::{Event, FaultEvent, OutcomeEvent};
use keyquake_cluster::{Cluster, NodeSpec};
use keyquake_judge::ReconnectBackoff;
use keyquake_nemesis::{
    ActiveFaults, FaultRecord, FaultSink, FaultStep, Health, LeaderFinder, NoOperator,
    OutcomeRecord, Probes, Progress, ScheduleReport, StoreProgress, Supervisor, Watcher,
};
use keyquake_operator::{
    LeaderKeeper, Maintained, Operator, Outcome, Release, Rollout, Rotations, Supervision,
};
use keyquake_plan::Plan;
use keyquake_plan::generate::is_cut_short;
use keyquake_record::{EventFacts, RotationFacts, TimeApart};
use keyquake_systems::{LeaderWatch, System};
use keyquake_workloads::{Backoff, LeaderHint, Recorder};
use tokio::sync::watch;

use super::closing_restart::ClosingRestart;
use super::environment::Environment;
use super::error::with_relative_paths;
use super::evidence::Requests;
use super::final_restarts::FinalRestarts;
use super::progress::ProgressLog;
use super::releases::RecordedReleases;
use super::starts::StartWatch;
use crate::observer::{Observer, StepChange, StepEvent};

/// The state that is shared by all tasks that observe or modify the cluster.
pub struct RunningCluster {
    pub plan: Plan,
    pub specs: Vec<NodeSpec>,
    pub cluster: Arc<Cluster>,
    pub system: Arc<dyn System>,
    /// Runs operator steps and queries nodes. `None` if the store does not implement [`Operator`].
    pub operator: Option<Arc<dyn Operator>>,
    pub recorder: Recorder,
    /// The file that the recorder writes.
    pub history: PathBuf,
    pub observer: Arc<dyn Observer>,
    pub leader: Arc<LeaderWatch>,
    pub starts: Arc<StartWatch>,
    pub final_restarts: FinalRestarts,
    pub(super) closing: ClosingRestart,
    pub rollout: Rollout,
    pub active: ActiveFaults,
    pub progress: ProgressLog,
    /// The limits on the load of the workloads.
    pub load: Backoff,
    /// The handle for requesting evidence collection, or `None` if the run does not collect evidence.
    pub requests: Option<Requests>,
    releases: RecordedReleases,
    pub keeper: LeaderKeeper,
    first_start: Option<Arc<keyquake_operator::FirstStart>>,
    run_dir: PathBuf,
    times_apart: Mutex<Vec<TimeApart>>,
    backoff: Mutex<ReconnectBackoff>,
}

impl RunningCluster {
    pub fn new(
        environment: &Environment,
        cluster: Arc<Cluster>,
        requests: Option<Requests>,
    ) -> RunningCluster {
        let (system, specs) = (&environment.system, &environment.specs);
        let max_backoff_ns = system.facts().max_backoff.as_nanos() as u64;
        RunningCluster {
            plan: environment.plan.clone(),
            specs: specs.clone(),
            run_dir: environment.folder.path().to_owned(),
            releases: RecordedReleases::new(
                &environment.info,
                cluster.clone(),
                environment.starts.pinned.clone(),
            ),
            starts: StartWatch::start(cluster.clone(), environment.recorder.clone()),
            cluster,
            leader: Arc::new(LeaderWatch::start(
                system.clone(),
                specs.clone(),
                environment.first_leader,
            )),
            system: system.clone(),
            operator: environment.operator.clone(),
            recorder: environment.recorder.clone(),
            history: environment.folder.history(),
            observer: environment.observer.clone(),
            final_restarts: FinalRestarts::default(),
            closing: ClosingRestart::new(&environment.plan),
            rollout: rollout(environment),
            active: environment.active.clone(),
            progress: ProgressLog::new(environment),
            load: Backoff::new(system.facts().recovery_bound),
            requests,
            keeper: LeaderKeeper::default(),
            first_start: environment.first_start.clone(),
            times_apart: Mutex::default(),
            backoff: Mutex::new(ReconnectBackoff::new(max_backoff_ns)),
        }
    }

    /// Executes the plan's faults and steps until `faults_done` becomes true.
    pub async fn run_nemesis(&self, faults_done: watch::Receiver<bool>) -> ScheduleReport {
        let operator = self.operator.as_deref();
        let rotations = Rotations::default();
        let supervision = operator.map(|operator| Supervision {
            operator,
            rollout: &self.rollout,
            releases: &self.releases,
            keeper: &self.keeper,
            rotations: &rotations,
        });
        let maintenance = self.system.maintenance(&self.specs);
        let maintenance = maintenance.as_deref();
        let maintained = maintenance.map(|maintenance| Maintained {
            maintenance,
            first_start: self.first_start.as_deref(),
            releases: &self.releases,
            rollout: &self.rollout,
        });
        let probes = Probes {
            leader: self,
            health: self,
            supervisor: match &supervision {
                Some(supervision) => supervision as &dyn Supervisor,
                None => match &maintained {
                    Some(maintained) => maintained,
                    None => &NoOperator,
                },
            },
            watcher: self,
        };
        let (faults, cluster) = (&self.plan.faults, self.cluster.clone());
        keyquake_nemesis::run(faults, cluster, probes, self, &self.active, faults_done).await
    }

    pub async fn watch_snapshots(self: Arc<Self>) {
        self.progress
            .watch_snapshots(self.operator.as_deref(), &*self.leader)
            .await;
    }

    /// Returns the time on the history's clock.
    pub fn now_ns(&self) -> u64 {
        self.recorder.elapsed().as_nanos() as u64
    }

    /// Returns the time on the history's clock by which all members must have reconnected to each other after the
    /// faults.
    pub fn reconnected_ns(&self) -> u64 {
        self.backoff().reconnected_ns()
    }

    /// Returns the periods in which the Raft groups had different leaders.
    pub fn times_apart(&self) -> MutexGuard<'_, Vec<TimeApart>> {
        let times = self.times_apart.lock();
        times.unwrap_or_else(PoisonError::into_inner)
    }

    fn backoff(&self) -> MutexGuard<'_, ReconnectBackoff> {
        self.backoff.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn notify(
        &self,
        fault: u32,
        nodes: &[u16],
        change: StepChange,
        rotation: Option<RotationFacts>,
    ) {
        self.observer.step(&StepEvent {
            elapsed: self.recorder.elapsed(),
            step: fault as usize,
            nodes: nodes.to_vec(),
            change,
            rotation,
        });
    }

    fn require_operator(&self) -> Result<&dyn Operator, String> {
        let operator = self.operator.as_deref();
        operator.ok_or_else(|| {
            "this store has no admin interface, so its nodes cannot be queried".to_owned()
        })
    }
}

/// Returns the state of the encryption rollout at the start of the workloads. keyquake's model of the rollout does not
/// cover stores that use other release names. For such a store, only the plan specifies the expected outcomes of steps.
fn rollout(environment: &Environment) -> Rollout {
    let setup = |spec| environment.operator.as_ref()?.setup(spec).ok();
    let setups: Option<Vec<_>> = environment.members().iter().map(setup).collect();
    let cluster = &environment.plan.cluster;
    let releases = environment.plan.releases();
    let is_covered = releases.iter().all(|name| name.parse::<Release>().is_ok());
    let Some(setups) = setups.filter(|_| is_covered) else {
        return Rollout::unmodelled(cluster.nodes, cluster.spares);
    };
    let steps = environment
        .info
        .encryption
        .iter()
        .flat_map(|encryption| &encryption.steps);
    let indexes: Vec<u64> = steps.map(|step| step.applied_index).collect();
    Rollout::modelled(&setups, cluster.spares, cluster.encryption.changes())
        .with_initial_indexes(&indexes)
}

#[async_trait]
impl LeaderFinder for RunningCluster {
    async fn leader(&self) -> Option<u16> {
        self.system.leader(&self.specs).await
    }

    fn election_time(&self) -> Duration {
        // The recovery bound also covers restarts and reconnections.
        self.system.facts().recovery_bound / 2
    }

    async fn leader_of(&self, group: u16) -> Option<u16> {
        match self.several_groups() {
            Some(groups) => groups.leader(group).await,
            None => self.leader().await,
        }
    }

    async fn slow_leader_of(&self, group: u16) -> Option<u16> {
        const TIMEOUT: Duration = Duration::from_secs(2);
        match self.several_groups() {
            Some(groups) => groups.leader_within(group, TIMEOUT).await,
            None => self.system.leader_within(&self.specs, TIMEOUT).await,
        }
    }
}

#[async_trait]
impl Health for RunningCluster {
    async fn rewrite_probe(&self, deadline: Instant) -> Result<(), String> {
        let members = self
            .specs
            .iter()
            .filter(|spec| !self.rollout.is_outside(spec.index));
        let leader = self
            .system
            .serving(&Vec::from_iter(members.cloned()), deadline.into())
            .await;
        leader.map(drop).map_err(|error| error.to_string())
    }

    async fn wait_ready(&self, node: u16, deadline: Instant) -> Result<(), String> {
        let Some(spec) = self.specs.get(usize::from(node)) else {
            return Err(format!("there is no node at position {node}"));
        };
        // In a store that is described by a store file, learners don't serve clients.
        let is_learner = self.operator.is_none() && self.rollout.is_outside(node);
        if is_learner && self.cluster.status(node).is_up() {
            return Ok(());
        }
        // A process that refuses to start can exit between two polls.
        self.starts.observe(node);
        let ready = self.system.ready(spec, deadline.into()).await;
        if ready.is_ok() {
            self.starts.mark_ready(node);
        }
        // The text is stored in the history, and the run directory may be moved later.
        ready.map_err(|error| with_relative_paths(&error.to_string(), &self.run_dir))
    }
}

#[async_trait]
impl Watcher for RunningCluster {
    fn operations_done(&self) -> u64 {
        self.recorder.completed()
    }

    fn store_progress(&self) -> StoreProgress {
        self.progress.now(self.leader.leader())
    }

    fn recovery_delay(&self, entry: usize) -> Duration {
        if self.closing.intercept(entry) {
            // Any delay makes the entry yield. This one is long enough not to expire before it is first polled.
            return Duration::from_millis(50);
        }
        let (now_ns, bound) = (self.now_ns(), self.system.facts().recovery_bound);
        let backoff = Duration::from_nanos(self.backoff().with_new_fault_ns(now_ns));
        if is_cut_short(&self.plan.faults, entry, backoff, bound) {
            // Until then, the fault would continue the earlier outage and increase its backoff.
            Duration::from_nanos(self.reconnected_ns().saturating_sub(now_ns))
        } else {
            Duration::ZERO
        }
    }

    fn limit_writes(&self, limit: Option<u64>) {
        self.load.limit_writes(limit);
    }

    async fn query(&self, node: u16, query: &str) -> Result<String, String> {
        self.require_operator()?.query(node, query).await
    }

    fn reports_progress(&self) -> bool {
        self.require_operator().is_ok()
    }

    async fn progress(&self, node: u16) -> Result<Progress, String> {
        self.require_operator()?.progress(node).await
    }
}

/// Records faults and steps in the history, and requests evidence after each fault and each unexpected outcome. Write
/// errors are ignored, because a recorder that can't write has already stopped the run.
impl FaultSink for RunningCluster {
    fn record(&self, record: FaultRecord) {
        let planned = self.plan.faults.get(record.fault as usize);
        let is_lossy = planned.is_some_and(keyquake_nemesis::is_lossy);
        self.backoff()
            .record(record.state, &record.nodes, is_lossy, self.now_ns());
        let name = record.name.clone();
        let change = step_change(&record);
        let rotation = record.facts.rotation.clone();
        let event = |index, time_ns| {
            Event::Fault(FaultEvent {
                index,
                time_ns,
                fault: record.fault,
                name: record.name,
                nodes: record.nodes.clone(),
                step: record.state,
                evidence: record.evidence,
            })
        };
        let _ = self
            .recorder
            .record_with_facts(EventFacts::Fault(record.facts), event);
        if let Some(change) = change {
            self.notify(record.fault, &record.nodes, change, rotation);
        }
        let is_over = matches!(record.state, FaultStep::Healed | FaultStep::HealFailed);
        if is_over {
            self.closing.record_finished_entry();
        }
        if let Some(requests) = self.requests.as_ref().filter(|_| is_over) {
            requests.after_fault(record.fault, name);
        }
    }

    fn started(&self, fault: u32, progress: StoreProgress) {
        self.progress.record(fault, progress);
    }

    fn outcome(&self, record: OutcomeRecord) {
        let mut finding = None;
        if let Ok(outcome) = record.observed.parse() {
            finding = (!is_expected(&record, &outcome)).then(|| record.facts.subject.key.clone());
            let change = StepChange::Outcome {
                node: record.node,
                outcome,
                is_expected: finding.is_none(),
            };
            self.notify(record.fault, &[], change, None);
        }
        let subject = record.facts.subject.key.clone();
        let event = |index, time_ns| {
            Event::Outcome(OutcomeEvent {
                index,
                time_ns,
                fault: record.fault,
                invariant: record.invariant.into(),
                subject,
                node: record.node,
                expected: record.expected,
                because: record.because,
                observed: record.observed,
                evidence: record.evidence,
            })
        };
        let _ = self
            .recorder
            .record_with_facts(EventFacts::Outcome(record.facts), event);
        if let Some((requests, what)) = self.requests.as_ref().zip(finding) {
            requests.finding(what);
        }
    }

    fn outage(&self, is_start: bool, reason: String) {
        let _ = self.recorder.record_outage(is_start, reason);
    }
}

fn step_change(record: &FaultRecord) -> Option<StepChange> {
    let reason = || record.evidence.clone();
    match record.state {
        FaultStep::Armed => None,
        FaultStep::Effective => Some(StepChange::Applied {
            after_trigger: record.after_trigger,
        }),
        FaultStep::Ineffective => Some(StepChange::Ineffective { reason: reason() }),
        FaultStep::Healed => Some(StepChange::Healed),
        FaultStep::HealFailed => Some(StepChange::HealFailed { reason: reason() }),
    }
}

fn is_expected(record: &OutcomeRecord, observed: &Outcome) -> bool {
    let expected = record.expected.iter().map(|name| name.parse::<Outcome>());
    expected.flatten().any(|may| may.allows(observed))
}
