//! Crashes a node during the first start of an encrypted cluster.
//!
//! No client can run yet, so this happens before the workloads, on files that are deleted afterwards. The plan's
//! `crash-points` step only reports the result.

use std::time::{Duration, Instant};

use futures_util::future::{join_all, try_join_all};
use keyquake_cluster::{Cluster, ClusterError, NodeSpec};
use keyquake_nemesis::Health;
use keyquake_rollout::{KekFile, Outcome};

use super::crash_sweep::CrashSweep;
use super::exit_log::of_spec;
use super::key_life::KeyRequests;

pub struct FirstStart {
    pub(super) sweep: CrashSweep,
    pub(super) failure: Option<FailedStart>,
}

pub(super) struct FailedStart {
    pub outcome: Outcome,
    pub error: String,
    pub log_line: Option<String>,
}

impl FirstStart {
    /// Tests `node`, and then starts all `members` on empty disks. `health` must wait for the whole cluster, and write
    /// a value, because some stores create their keys only then.
    pub async fn test(
        cluster: &Cluster,
        store: &dyn KeyRequests,
        (members, node): (&[NodeSpec], u16),
        (health, timeout): (&dyn Health, Duration),
    ) -> Result<FirstStart, String> {
        let text = |error: ClusterError| error.to_string();
        let keyed = members
            .iter()
            .map(|spec| store.with_key(spec, KekFile::Own));
        let mut others: Vec<_> = keyed.collect::<Result<_, _>>()?;
        let own = others.extract_if(.., |spec| spec.index == node).next();
        let own = own.ok_or("the target of a first start must be a member")?;
        start_all(cluster, &others).await?;
        let serves = || async {
            let (outcome, error) = tokio::select! {
                ready = health.wait_ready(node, Instant::now() + timeout) => (Outcome::Halts(None), ready.err()?),
                exit = cluster.wait_exit(node) => (Outcome::Refused(None), exit.map_or_else(text, |exit| format!("it {exit}"))),
            };
            let log_line = of_spec(&own).await;
            Some(FailedStart {
                outcome,
                error,
                log_line,
            })
        };
        let mut sweep = CrashSweep::default();
        let mut failure = loop {
            let held = sweep.arm(cluster, node)?;
            cluster.restart(node, own.clone()).await.map_err(text)?;
            if let Some(failure) = sweep.interrupt((cluster, node), held, serves()).await? {
                break failure;
            }
        };
        // The process may have served with a key that only its memory holds.
        if failure.is_none() {
            cluster.restart(node, own.clone()).await.map_err(text)?;
            failure = serves().await;
        }
        let stops = members
            .iter()
            .map(|spec| cluster.stop(spec.index, Duration::ZERO));
        try_join_all(stops).await.map_err(text)?;
        members.iter().try_for_each(|spec| store.wipe(spec))?;
        start_all(cluster, members).await?;
        Ok(FirstStart { sweep, failure })
    }
}

pub(super) async fn start_all(cluster: &Cluster, specs: &[NodeSpec]) -> Result<(), String> {
    // A cancelled start would leave its entry in the heal journal open, so wait for all.
    let starts = specs
        .iter()
        .map(|spec| cluster.restart(spec.index, spec.clone()));
    let started: Result<Vec<_>, _> = join_all(starts).await.into_iter().collect();
    started.map(drop).map_err(|error| error.to_string())
}
