//! Drives the phases of a run. The workloads and the nemesis run concurrently, and then all keys are read back.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use elle_rs::history::Phase;
use keyquake_audit::{CpuLoad, EvidenceIndex};
use keyquake_cluster::Cluster;
use keyquake_operator::Leaders;
use keyquake_results::{counted, describe_backoff, describe_targets};
use keyquake_systems::Canary;
use keyquake_workloads::{LeaderHint, Pass, RunSummary, ScriptRunner, Setup};
use tokio::sync::{SetOnce, watch};

use super::awaited_finding::wait_for_finding;
use super::backoff::watch_backoff;
use super::catch_up::wait_for_catch_up;
use super::disk_steps::write_disk_steps;
use super::environment::Environment;
use super::error::RunError;
use super::evidence::{Evidence, without_keys};
use super::exit_reason;
use super::exits::ExitWatch;
use super::final_restarts::FinalRestart;
use super::groups::keep_leaders;
use super::overtime::{WorkloadWaits, overtime};
use super::probe::Probe;
use super::progress::restore_leader;
use super::running_cluster::RunningCluster;
use super::schedule::run_schedule;
use super::scheduling::DelayWatch;
use crate::observer::RunState;

/// The timeout for reading back all keys at the end of the run.
const FINAL_READS_TIMEOUT: Duration = Duration::from_secs(15);
/// The additional time for the final reads with several Raft groups. The locks of a crashed transaction coordinator
/// block reads until they expire.
const LOCK_EXPIRY: Duration = Duration::from_secs(30);
/// The timeout for the final reads if the run has its finding, or if a correct store could not serve them because the
/// majority was lost.
const SHORT_FINAL_READS_TIMEOUT: Duration = Duration::from_secs(2);
/// After the schedule is abandoned, clients continue for the store's maximum recovery time plus this margin, so that the
/// history shows any outage.
const OUTAGE_MARGIN: Duration = Duration::from_secs(1);
/// The timeout for restarting the nodes that are down at the end of the run.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(15);
/// The interval for polling whether all faults are healed.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The interval between progress reports to the observer.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// The reasons why the rest of the schedule was abandoned.
#[derive(Default)]
struct EarlyEnd {
    lost_majority: OnceLock<String>,
    failed_heals: SetOnce<String>,
}

impl EarlyEnd {
    /// Returns the reason to record. A lost majority takes precedence, because it also explains failed heals.
    fn cause(&self) -> Option<String> {
        self.lost_majority
            .get()
            .or(self.failed_heals.get())
            .cloned()
    }
}

/// Starts the cluster, executes the plan and reads back every key. On success, the history on disk is complete and
/// closed.
pub async fn drive(environment: &mut Environment) -> anyhow::Result<()> {
    let (stop, stopped) = watch::channel(false);
    // The task gets a clone of the sender, so that the channel stays open after the task finishes or is aborted.
    let (token, stop_run) = (environment.stop.clone(), stop.clone());
    let (kms_error, recorder) = (environment.kms_error.clone(), environment.recorder.clone());
    let (host, is_up) = (environment.host.clone(), Arc::new(SetOnce::new()));
    // Startup returns its own failures as errors, so there is no need to interrupt the starts of other nodes.
    let host_failure = {
        let is_up = is_up.clone();
        async move {
            is_up.wait().await;
            host.wait().await
        }
    };
    let early = tokio::spawn(async move {
        let failure = async {
            let error = tokio::select! {
                error = kms_error.wait() => error.clone(),
                failure = host_failure => failure.to_string(),
            };
            // End the history here, so that a later check does not blame the store for what follows.
            let _ = recorder.close().await;
            error
        };
        let reason = tokio::select! {
            reason = token.stopped() => reason,
            error = failure => error,
        };
        stop_run.send_replace(true);
        reason
    });
    let (token, mut evidence) = (environment.stop.clone(), None);
    let result = tokio::select! {
        biased;
        result = phases(environment, &mut evidence, &is_up, &stop, stopped) => result,
        () = token.expired() => Err(stopped_early()),
    };
    // The collector would otherwise keep writing to the run's directory after the run has ended.
    if let Some(evidence) = evidence {
        evidence.abandon().await;
    }
    early.abort();
    if let Ok(reason) = early.await {
        environment.info.ended_early = Some(reason);
    }
    result
}

/// Returns the error for a run that was stopped before its workloads started, or was canceled.
pub fn stopped_early() -> anyhow::Error {
    RunError::stopped().into()
}

async fn phases(
    environment: &mut Environment,
    evidence: &mut Option<Evidence>,
    is_up: &SetOnce<()>,
    stop: &watch::Sender<bool>,
    mut stopped: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let cluster = tokio::select! {
        startup = start(environment, evidence) => startup?,
        _ = stopped.wait_for(|stop| *stop) => return Err(stopped_early()),
    };
    let _ = is_up.set(());
    let requests = evidence.as_ref().map(Evidence::requests);
    let running = Arc::new(RunningCluster::new(environment, cluster, requests));
    let delays = DelayWatch::start(running.clone());
    let exits = ExitWatch::start(running.clone()).await;
    ensure!(
        running.place_leaders(running.plan.cluster.leaders).await,
        "failed to move the Raft group leaders to their assigned nodes; see the node logs"
    );
    let canary = Canary::of_seed(running.plan.seed);
    let setup = Setup {
        options: running.plan.workloads.clone(),
        seed: running.plan.seed,
        connect: running.system.connect(&running.specs, canary),
        leader: running.leader.clone(),
        nodes: running.plan.cluster.nodes,
        recorder: running.recorder.clone(),
        backoff: running.load.clone(),
    };
    let revisions = running.recorder.revision_log();
    setup.connect.record_revisions(revisions);
    let mut scripts = ScriptRunner::new(&setup);
    tokio::select! {
        biased;
        done = scripts.run(&setup, Pass::BeforeFaults) => done?,
        _ = stopped.wait_for(|stop| *stop) => return Err(stopped_early()),
    }
    running.recorder.phase(Phase::Main)?;
    let probe = Probe::default();
    // A run that only looks for one finding does not have to be conclusive.
    let needs_operations = environment.stop.finding.is_none();
    let waits = WorkloadWaits::default();
    let overtime = || overtime(&running, &probe, &delays, &waits, needs_operations);
    let started = Instant::now();
    let (found, result, probes, backoff) = tokio::join!(
        stop_at_finding(environment, &running, stop),
        main_phase(&running, &setup, overtime, stop, stopped.clone()),
        probe.run(&running, stopped.clone()),
        watch_backoff(&running, &setup.backoff, stopped)
    );
    let (summary, early) = result?;
    environment.info.progress = Some(running.progress.finish(started.elapsed()));
    environment.info.stalled = waits.stalled(running.system.facts().recovery_bound);
    if let Some(text) = describe_backoff(&backoff) {
        running.observer.note(&text);
        environment.info.backoff = backoff;
    }
    environment.end_phase("main");
    let read_within = match early.lost_majority.get() {
        Some(_) => SHORT_FINAL_READS_TIMEOUT,
        None if found.is_some() => SHORT_FINAL_READS_TIMEOUT,
        None if running.plan.cluster.groups > 1 => FINAL_READS_TIMEOUT + LOCK_EXPIRY,
        None => FINAL_READS_TIMEOUT,
    };
    environment.info.ended_early = early.cause().or(found);
    repair(environment, &running).await?;
    // Move all Raft group leaders to one node, because a store may otherwise reject the final reads. A timeout is
    // ignored, since the reads themselves reveal a group that has no leader.
    if early.lost_majority.get().is_none() {
        running.place_leaders(Leaders::Together).await;
    }
    running.recorder.phase(Phase::Final)?;
    let reads = keyquake_workloads::final_reads(&setup, &summary, read_within).await?;
    if !reads.keys_unread.is_empty() {
        running.observer.warn(&anyhow!(
            "failed to read back {} at the end of the run",
            counted(reads.keys_unread.len() as u64, "key")
        ));
    }
    if running.operator.is_none() && running.plan.needs_keys() {
        let serving = (0..setup.nodes).filter(|node| {
            running.cluster.status(*node).is_up() && !running.active.is_damaged(*node)
        });
        keyquake_workloads::reread(&setup, &summary, &reads, &Vec::from_iter(serving)).await?;
    }
    scripts.run(&setup, Pass::AfterFaults).await?;
    let settled = wait_for_catch_up(&running).await;
    exits.finish().await;
    let host_load = delays.load();
    report_starvation(&running, &host_load);
    let known = EvidenceIndex {
        machine: Some(host_load),
        probes,
        starts: running.starts.all().clone(),
        ..settled
    };
    running.recorder.phase(Phase::End)?;
    let finished = match evidence.take() {
        Some(evidence) => evidence.finish(known).await,
        None => without_keys(&environment.folder, known),
    };
    write_disk_steps(environment, &running.cluster);
    if let Err(error) = finished {
        // Only warn if collecting the evidence failed. The evidence index on disk then stays marked as incomplete,
        // which the disk audit takes into account.
        running.observer.warn(&error);
    }
    let closed = running.recorder.close().await;
    closed.context("failed to finish the history")?;
    environment.end_phase("final");
    Ok(())
}

/// Starts the cluster and prepares it for the workloads.
async fn start(
    environment: &mut Environment,
    evidence: &mut Option<Evidence>,
) -> anyhow::Result<Arc<Cluster>> {
    let cluster = environment.start_cluster().await?;
    restore_leader(environment).await?;
    environment.end_phase("start");
    if environment.plan.needs_keys() {
        *evidence = Some(Evidence::start(environment, &cluster)?);
    }
    if let Err(error) = environment.encrypt().await {
        return Err(environment.exited_member(&cluster).await.unwrap_or(error));
    }
    Ok(cluster)
}

/// Stops the run once it shows the finding that its caller waits for, and returns the reason to record.
async fn stop_at_finding(
    environment: &Environment,
    running: &Arc<RunningCluster>,
    stop: &watch::Sender<bool>,
) -> Option<String> {
    let (id, mut stopped) = (environment.stop.finding.as_deref()?, stop.subscribe());
    tokio::select! {
        _ = stopped.wait_for(|stop| *stop) => return None,
        () = wait_for_finding(running, &environment.folder, id) => {}
    }
    stop.send_replace(true);
    Some(format!("{id} was reproduced"))
}

/// Runs the workloads and the nemesis concurrently, until the plan's time, its schedule and then `overtime` are over, or
/// until the run ends early. In both cases, `stop` becomes true.
async fn main_phase<F: Future<Output = ()>>(
    running: &Arc<RunningCluster>,
    setup: &Setup,
    overtime: impl Fn() -> F,
    stop: &watch::Sender<bool>,
    stopped: watch::Receiver<bool>,
) -> anyhow::Result<(RunSummary, EarlyEnd)> {
    let watches = [
        tokio::spawn(report_progress(running.clone())),
        tokio::spawn(keep_leaders(running.clone())),
        tokio::spawn(running.clone().watch_snapshots()),
    ];
    let workloads = async {
        let summary = keyquake_workloads::run(setup, stopped.clone(), running.plan.time).await;
        if summary.is_err() {
            // The workloads have failed. Stop the run, because injecting faults is pointless without client operations.
            stop.send_replace(true);
        }
        summary
    };
    let end_faults = watch::Sender::new(false);
    let early = EarlyEnd::default();
    let nemesis = async {
        let (report, tail) = run_schedule(running, &overtime, &end_faults).await;
        if let Some(cause) = report.abandonment() {
            let _ = early.failed_heals.set(cause);
        }
        let rest = async {
            if let Some(tail) = tail {
                running.progress.wait_for_end(&running.plan, tail).await;
                overtime().await;
            }
        };
        let mut stopped = stopped.clone();
        tokio::select! {
            _ = stopped.wait_for(|stop| *stop) => {}
            () = rest => {}
        }
        stop.send_replace(true);
    };
    let end_after_failed_heals = async {
        early.failed_heals.wait().await;
        stop_after_recovery_bound(running, stop).await
    };
    let (summary, ()) = tokio::select! {
        both = async { tokio::join!(workloads, nemesis) } => both,
        never = end_early(running, &end_faults, &early.lost_majority, stop, stopped.clone()) => match never {},
        never = end_after_failed_heals => match never {},
    };
    for task in watches {
        task.abort();
        let _ = task.await;
    }
    running.observer.progress(None);
    let summary = summary?;
    for workload in &summary.workloads {
        if let Some(bug) = &workload.first_client_bug {
            running.observer.warn(&anyhow!(
                "{} of the {} workload hit a client bug: {bug}",
                counted(workload.client_bugs, "operation"),
                workload.name
            ));
        }
    }
    Ok((summary, early))
}

/// Stops the nemesis when the run is stopped or the majority is permanently lost. In the latter case, clients
/// continue until the history shows the outage.
async fn end_early(
    running: &RunningCluster,
    end_faults: &watch::Sender<bool>,
    lost: &OnceLock<String>,
    stop: &watch::Sender<bool>,
    mut stopped: watch::Receiver<bool>,
) -> Infallible {
    tokio::select! {
        _ = stopped.wait_for(|stop| *stop) => drop(end_faults.send_replace(true)),
        cause = running.lost_majority() => {
            let _ = lost.set(cause);
            end_faults.send_replace(true);
            while !running.active.now().is_empty() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            stop_after_recovery_bound(running, stop).await
        }
    }
    std::future::pending().await
}

/// Stops the run once the history can show whether the store has recovered.
async fn stop_after_recovery_bound(
    running: &RunningCluster,
    stop: &watch::Sender<bool>,
) -> Infallible {
    tokio::time::sleep(running.system.facts().recovery_bound + OUTAGE_MARGIN).await;
    stop.send_replace(true);
    std::future::pending().await
}

/// Restarts the nodes that are down, because every member with undamaged files must serve clients after the last fault.
async fn repair(environment: &Environment, running: &RunningCluster) -> anyhow::Result<()> {
    let RunningCluster {
        cluster, rollout, ..
    } = running;
    let deadline = tokio::time::Instant::now() + REPAIR_TIMEOUT;
    for spec in &running.specs {
        if rollout.is_outside(spec.index) || running.active.is_damaged(spec.index) {
            continue;
        }
        if !cluster.status(spec.index).is_up() && !restart(running, spec.index).await? {
            let text = format!(
                "not restarting {}, because it would either refuse to start or halt again",
                spec.id
            );
            running.observer.note(&text);
            continue;
        }
        // A warning is enough, because the final reads and the availability check (AVAIL) detect a node that does not
        // recover.
        match environment.ready(cluster, spec, deadline).await {
            Ok(()) => running.starts.mark_ready(spec.index),
            Err(error) => running.observer.warn(&error),
        }
    }
    Ok(())
}

/// Starts a node that is down. Returns false if the rollout rules require that start to fail.
async fn restart(running: &RunningCluster, node: u16) -> anyhow::Result<bool> {
    let (cluster, rollout) = (&running.cluster, &running.rollout);
    let (spec, operator) = (cluster.spec(node).await?, running.operator.as_deref());
    let setup = operator.and_then(|operator| operator.setup(&spec).ok());
    if setup.is_some_and(|setup| !rollout.would_serve(node, setup)) {
        return Ok(false);
    }
    let restart = FinalRestart {
        earlier: exit_reason::of_failure(operator, &spec, cluster.status(node).exit_status()),
        may_fail: setup.is_some_and(|setup| rollout.may_fail_to_start(node, setup)),
    };
    running.final_restarts.add(node, restart);
    rollout.started(node);
    cluster.start(node).await?;
    Ok(true)
}

/// Warns if the nodes were starved of CPU time for more than a tenth of the run.
fn report_starvation(running: &RunningCluster, host_load: &CpuLoad) {
    let starved = Duration::from_nanos(host_load.starved_ns(0, u64::MAX));
    if starved * 10 > running.recorder.elapsed() {
        running.observer.note(&format!(
            "the host was overloaded: nodes were starved of CPU time for {} s; an outage during that time makes the \
             run inconclusive",
            starved.as_secs()
        ));
    }
}

/// Reports the run's progress to the observer until the task is aborted.
async fn report_progress(running: Arc<RunningCluster>) {
    let started = tokio::time::Instant::now();
    let name = |node: u16| running.cluster.id(node).to_owned();
    while running.observer.shows_progress() {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        let faults = running.active.now();
        let faults = faults.iter().map(|fault| {
            let targets = describe_targets(&fault.nodes, &fault.cuts, name);
            format!("{} {targets}", fault.title)
        });
        let faults: Vec<_> = faults.collect();
        running.observer.progress(Some(&RunState {
            elapsed: started.elapsed(),
            live: running.recorder.snapshot(),
            fault: Some(faults.join(", ")).filter(|faults| !faults.is_empty()),
            leader: running.leader.leader().map(name),
        }));
    }
}
