//! The `crash-points` step: kills a node at each file operation of a start or a re-encryption.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use keyquake_cluster::{ClusterError, Ending};
use keyquake_nemesis::{Context, Fault, FaultKind, Field, HEAL_WITHIN, Targets, ensure_serving};
use keyquake_record::FaultFacts;
use keyquake_rollout::Outcome;
use toml::Table;

use super::Maintained;
use super::crash_sweep::CrashSweep;
use super::exit_log::of_node;
use super::key_life::{KeyRequests, KeyStep};
use super::start::{StartRule, observe, require_serving};

const GRACE: Duration = Duration::from_secs(5);
const BECAUSE: &str = "a node must start after a crash at any file operation";

pub static CRASH_POINTS: FaultKind = FaultKind {
    name: "crash-points",
    does: "kills a node at each file operation of its `first-start`, of a `start`, or of the store file's `reencrypt` \
        request, and restarts it each time",
    needs: "must be scheduled in a plan; the store file must have an [encryption] section; Docker, or access to /dev/fuse",
    proves: "the node was blocked at each operation when it was killed, and serves requests in the end; one that fails \
        to do so is reported as a finding",
    needs_power: true,
    explains: |ending| ending == Ending::Signal(9),
    targets: Targets::ONE_NODE,
    fields: &[Field::of::<String>("during")],
    describe,
    ..FaultKind::STEP
};

fn describe(details: &Table) -> Result<String, String> {
    match details.get("during").and_then(|during| during.as_str()) {
        Some(during @ ("first-start" | "start" | "reencrypt")) => Ok(during.to_owned()),
        _ => Err("`during` must be \"first-start\", \"start\" or \"reencrypt\"".to_owned()),
    }
}

struct CrashPoints<'a> {
    supervisor: &'a Maintained<'a>,
    store: &'a dyn KeyRequests,
    step: KeyStep,
    node: u16,
    sweep: CrashSweep,
    has_failed: bool,
}

pub(super) fn make<'a>(
    supervisor: &'a Maintained<'a>,
    store: &'a dyn KeyRequests,
    step: KeyStep,
    nodes: &[u16],
) -> Result<Box<dyn Fault + 'a>, String> {
    Ok(Box::new(CrashPoints {
        node: *nodes.first().ok_or("the step has no target")?,
        sweep: CrashSweep::default(),
        has_failed: false,
        supervisor,
        store,
        step,
    }))
}

fn text(error: ClusterError) -> String {
    error.to_string()
}

impl CrashPoints<'_> {
    fn report_first_start(&mut self, context: &Context<'_>) -> Result<String, String> {
        let result = self
            .supervisor
            .first_start
            .ok_or("the first start was not tested")?;
        self.sweep = result.sweep.clone();
        let how = format!(
            "in a first start before the workloads, {} {}",
            context.cluster.id(self.node),
            self.sweep.describe()
        );
        let rule = StartRule::serves("after a crash in its first start", BECAUSE);
        let mut evidence = format!("{how}, and then served requests");
        if let Some(failure) = &result.failure {
            evidence = format!("{how}, and then did not serve requests: {}", failure.error);
            if self.sweep.crashes.is_empty() {
                return Err(evidence);
            }
            let log_line = failure.log_line.clone();
            context.sink.outcome(rule.outcome(
                context,
                self.node,
                &failure.outcome,
                &evidence,
                log_line,
            ));
            let anew = StartRule::serves("on an empty disk", "the cluster was started anew");
            context.sink.outcome(anew.outcome(
                context,
                self.node,
                &Outcome::Serves,
                "it is serving requests",
                None,
            ));
        }
        Ok(evidence)
    }

    async fn crash_starts(&mut self, context: &Context<'_>) -> Result<(Outcome, String), String> {
        let (cluster, node) = (&**context.cluster, self.node);
        cluster.stop(node, GRACE).await.map_err(text)?;
        loop {
            let held = self.sweep.arm(cluster, node)?;
            cluster.start(node).await.map_err(text)?;
            let start = observe(context, node, Instant::now() + HEAL_WITHIN);
            if let Some(result) = self.sweep.interrupt((cluster, node), held, start).await? {
                return result;
            }
        }
    }

    async fn crash_reencryptions(
        &mut self,
        context: &Context<'_>,
    ) -> Result<(Outcome, String), String> {
        let (cluster, node) = (&**context.cluster, self.node);
        let spec = cluster.spec(node).await.map_err(text)?;
        loop {
            let start = observe(context, node, Instant::now() + HEAL_WITHIN).await?;
            if start.0 != Outcome::Serves {
                return Ok(start);
            }
            let held = self.sweep.arm(cluster, node)?;
            if let Some(result) = self
                .sweep
                .interrupt((cluster, node), held, self.store.reencrypt(&spec))
                .await?
            {
                return result.map(|()| start);
            }
            cluster.start(node).await.map_err(text)?;
        }
    }
}

#[async_trait]
impl Fault for CrashPoints<'_> {
    fn nodes(&self) -> Vec<u16> {
        vec![self.node]
    }

    fn facts(&self) -> FaultFacts {
        FaultFacts {
            crash_points: self.sweep.crashes.clone(),
            has_untested_points: self.sweep.is_cut_short(),
            ..FaultFacts::default()
        }
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        if self.step == KeyStep::CrashInFirstStart {
            return self.report_first_start(context);
        }
        let (rollout, node) = (self.supervisor.rollout, self.node);
        let served = require_serving(context, &[node], self.store.recovery_bound()).await;
        self.has_failed = served.is_err();
        served?;
        let _exit_guard = rollout.exit_checks([node]);
        let (how, (outcome, what)) = match self.step {
            KeyStep::CrashInStart => (
                "after a crash in its start",
                self.crash_starts(context).await?,
            ),
            _ => (
                "after a crash in its re-encryption",
                self.crash_reencryptions(context).await?,
            ),
        };
        let evidence = format!(
            "{} {}, and {what}",
            context.cluster.id(node),
            self.sweep.describe()
        );
        self.has_failed = outcome != Outcome::Serves;
        // The first errors of a process that keeps running usually concern the crashes that it has recovered from.
        let log_line = match self.has_failed {
            true => of_node(context, node).await,
            false => None,
        };
        let rule = StartRule::serves(how, BECAUSE);
        context
            .sink
            .outcome(rule.outcome(context, node, &outcome, &evidence, log_line));
        if self.has_failed {
            rollout.account_for_exits(node);
        }
        Ok(evidence)
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        Ok(format!(
            "{}: {}",
            context.cluster.id(self.node),
            context.cluster.status(self.node)
        ))
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        match self.has_failed {
            true => Ok("nothing to undo: the node would fail again".to_owned()),
            false => ensure_serving(context, self.node).await,
        }
    }
}
