//! The phases of a run on its cluster: workloads and nemesis at once, then everything is read back.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use elle_rs::history::Phase;
use keyquake_audit::{EvidenceIndex, MachineLoad};
use keyquake_cluster::Cluster;
use keyquake_operator::Leaders;
use keyquake_systems::Canary;
use keyquake_workloads::{LeaderHint, RunSummary, Setup};
use tokio::sync::watch;

use super::catch_up::wait_for_catch_up;
use super::disk_steps::write_disk_steps;
use super::environment::Environment;
use super::error::RunError;
use super::evidence::{DelayWatch, Evidence, without_keys};
use super::exits::watch_exits;
use super::groups::keep_leaders;
use super::probe::probe;
use super::running_cluster::RunningCluster;
use crate::observer::RunState;

/// How long all keys may take to be read back at the end.
const FINAL_WITHIN: Duration = Duration::from_secs(15);
/// The same without a majority: no read can succeed then, unless a node answers that must not.
const LOST_FINAL_WITHIN: Duration = Duration::from_secs(2);
/// Clients go on for the recovery bound and this time after the majority was lost, so that the outage shows.
const LOST_MARGIN: Duration = Duration::from_secs(1);
/// How long nodes that are down at the end may take to come back.
const REPAIR_WITHIN: Duration = Duration::from_secs(15);
/// How often to look whether all faults are healed.
const LOOK_AGAIN: Duration = Duration::from_millis(50);
/// How often the observer learns where the run stands.
const PROGRESS_EVERY: Duration = Duration::from_millis(200);

/// Raises the cluster, runs the plan on it and reads every key back. The
/// history is complete and closed on disk when this returns without an error.
pub async fn drive(environment: &mut Environment) -> anyhow::Result<()> {
    let (stop, stopped) = watch::channel(false);
    // A clone, so that the channel stays open whatever becomes of the task.
    let (token, stop_run) = (environment.stop.clone(), stop.clone());
    let early = tokio::spawn(async move {
        let reason = token.stopped().await;
        stop_run.send_replace(true);
        reason
    });
    let result = phases(environment, &stop, stopped).await;
    early.abort();
    if let Ok(reason) = early.await {
        environment.info.ended_early = Some(reason);
    }
    result
}

/// The error of a run that was stopped before its workloads began.
pub fn stopped_early() -> anyhow::Error {
    RunError::stopped().into()
}

async fn phases(
    environment: &mut Environment,
    stop: &watch::Sender<bool>,
    mut stopped: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let (cluster, evidence) = tokio::select! {
        begun = begin(environment) => begun?,
        _ = stopped.wait_for(|stop| *stop) => return Err(stopped_early()),
    };
    let requests = evidence.as_ref().map(Evidence::requests);
    let running = Arc::new(RunningCluster::new(environment, cluster, requests));
    let delays = DelayWatch::start(running.clone());
    ensure!(
        running.place_leaders(running.plan.cluster.leaders).await,
        "the leaders of the Raft groups could not be brought to their nodes; see the nodes' logs"
    );
    let canary = Canary::of_seed(running.plan.seed);
    let setup = Setup {
        options: running.plan.workloads.clone(),
        seed: running.plan.seed,
        connect: running.system.connect(&running.specs, canary),
        leader: running.leader.clone(),
        nodes: running.plan.cluster.nodes,
        recorder: running.recorder.clone(),
    };
    running.recorder.phase(Phase::Main)?;
    let (stop_probe, probe_stopped) = watch::channel(false);
    let main = async {
        let result = main_phase(&running, &setup, stop, stopped).await;
        stop_probe.send_replace(true);
        result
    };
    let (result, probes) = tokio::join!(main, probe(&running, probe_stopped));
    let (summary, lost) = result?;
    environment.end_phase("main");
    let read_within = match lost {
        Some(_) => LOST_FINAL_WITHIN,
        None => FINAL_WITHIN,
    };
    environment.info.ended_early = lost;
    repair(environment, &running).await?;
    // A store may refuse the last reads while its leaders are apart. They show it if a group has none.
    running.place_leaders(Leaders::Together).await;
    running.recorder.phase(Phase::Final)?;
    let reads = keyquake_workloads::final_reads(&setup, &summary, read_within).await?;
    if !reads.keys_unread.is_empty() {
        running.observer.warn(&anyhow!(
            "{} keys could not be read back at the end",
            reads.keys_unread.len()
        ));
    }
    let settled = wait_for_catch_up(&running).await;
    let machine = delays.load();
    report_starvation(&running, &machine);
    let known = EvidenceIndex {
        machine: Some(machine),
        probes,
        ..settled
    };
    running.recorder.phase(Phase::End)?;
    let finished = match evidence {
        Some(evidence) => evidence.finish(known).await,
        None => without_keys(&environment.folder, known),
    };
    write_disk_steps(environment, &running.cluster);
    if let Err(error) = finished {
        // The index on disk is marked as incomplete, and the audit respects that.
        running.observer.warn(&error);
    }
    let closed = running.recorder.close().await;
    closed.context("failed to finish the history")?;
    environment.end_phase("final");
    Ok(())
}

/// Brings the cluster to where the workloads begin.
async fn begin(environment: &mut Environment) -> anyhow::Result<(Arc<Cluster>, Option<Evidence>)> {
    let cluster = environment.start_cluster().await?;
    environment.end_phase("start");
    let evidence = match environment.info.encryption {
        Some(_) => Some(Evidence::begin(environment, &cluster)?),
        None => None,
    };
    environment.encrypt().await?;
    Ok((cluster, evidence))
}

/// Workloads and nemesis side by side, for the plan's time or until stopped. If no majority can come back, gives the
/// cause.
async fn main_phase(
    running: &Arc<RunningCluster>,
    setup: &Setup,
    stop: &watch::Sender<bool>,
    stopped: watch::Receiver<bool>,
) -> anyhow::Result<(RunSummary, Option<String>)> {
    let watches = [
        tokio::spawn(report_progress(running.clone())),
        tokio::spawn(watch_exits(running.clone())),
        tokio::spawn(keep_leaders(running.clone())),
    ];
    let workloads = async {
        let summary = keyquake_workloads::run(setup, stopped.clone(), running.plan.time).await;
        if summary.is_err() {
            // Faults without operations show nothing.
            stop.send_replace(true);
        }
        summary
    };
    let (end_faults, faults_ended) = watch::channel(false);
    let lost = OnceLock::new();
    let (summary, ()) = tokio::select! {
        both = async { tokio::join!(workloads, running.disturb(faults_ended)) } => both,
        never = end_early(running, &end_faults, &lost, stop, stopped.clone()) => match never {},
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
                "{} operations of {} hit a bug of a client: {bug}",
                workload.client_bugs,
                workload.name
            ));
        }
    }
    Ok((summary, lost.into_inner()))
}

/// Ends the faults once the run is stopped, or once no majority can come back. Clients go on then until the outage
/// shows.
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
                tokio::time::sleep(LOOK_AGAIN).await;
            }
            tokio::time::sleep(running.system.recovery_bound() + LOST_MARGIN).await;
            stop.send_replace(true);
        }
    }
    std::future::pending().await
}

/// Starts the nodes that are down: after the last fault all have to serve.
async fn repair(environment: &Environment, running: &RunningCluster) -> anyhow::Result<()> {
    let RunningCluster {
        cluster, rollout, ..
    } = running;
    let deadline = tokio::time::Instant::now() + REPAIR_WITHIN;
    for spec in &running.specs {
        if rollout.is_outside(spec.index) {
            continue;
        }
        if !cluster.status(spec.index).is_up() {
            let now = cluster.spec(spec.index).await?;
            let operator = running.operator.as_ref();
            let setup = operator.and_then(|operator| operator.setup(&now).ok());
            if setup.is_some_and(|setup| !rollout.would_serve(spec.index, setup)) {
                let text = format!("{} stays down: it would be refused, or halt again", spec.id);
                running.observer.note(&text);
                continue;
            }
            cluster.start(spec.index).await?;
        }
        // A node that can't be repaired is seen by the final reads, and by AVAIL.
        if let Err(error) = environment.ready(cluster, spec, deadline).await {
            running.observer.warn(&error);
        }
    }
    Ok(())
}

/// Warns if the nodes were starved of CPU time for more than a tenth of the run.
fn report_starvation(running: &RunningCluster, machine: &MachineLoad) {
    let starved = Duration::from_nanos(machine.starved_ns(0, u64::MAX));
    if starved * 10 > running.recorder.elapsed() {
        running.observer.note(&format!(
            "the host was overloaded: nodes were starved of CPU time for {} s. An outage in that time makes the run \
             inconclusive",
            starved.as_secs()
        ));
    }
}

/// Tells the observer where the run stands, until it is aborted.
async fn report_progress(running: Arc<RunningCluster>) {
    let began = tokio::time::Instant::now();
    let name = |node: u16| running.cluster.id(node).to_owned();
    loop {
        tokio::time::sleep(PROGRESS_EVERY).await;
        let faults = running.active.now();
        let faults = faults.iter().map(|fault| {
            let nodes: Vec<_> = fault.nodes.iter().map(|node| name(*node)).collect();
            format!("{} {}", fault.title, nodes.join(" "))
        });
        let faults: Vec<_> = faults.collect();
        running.observer.progress(Some(&RunState {
            elapsed: began.elapsed(),
            live: running.recorder.snapshot(),
            fault: Some(faults.join(", ")).filter(|faults| !faults.is_empty()),
            leader: running.leader.leader().map(name),
        }));
    }
}
