//! Starts all nodes with the wrong key or with none, and then with their own again.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures_util::future::{join_all, try_join_all};
use keyquake_cluster::NodeSpec;
use keyquake_invariants::Invariant;
use keyquake_nemesis::{Context, Fault, HEAL_WITHIN, join};
use keyquake_rollout::{KekFile, Outcome};

use super::first_start::start_all;
use super::key_life::KeyRequests;
use super::start::{StartRule, observe, require_serving};
use crate::rollout::Rollout;

const GRACE: Duration = Duration::from_secs(5);
/// The time that the run needs to notice an exit.
const NOTICED_WITHIN: Duration = Duration::from_millis(200);

struct WrongKey<'a> {
    store: &'a dyn KeyRequests,
    rollout: &'a Rollout,
    key: KekFile,
    nodes: Vec<u16>,
    /// The specs with the right keys, while the nodes lack them.
    withheld: Vec<NodeSpec>,
}

pub(super) fn make<'a>(
    store: &'a dyn KeyRequests,
    rollout: &'a Rollout,
    key: KekFile,
    nodes: Vec<u16>,
) -> Box<dyn Fault + 'a> {
    Box::new(WrongKey {
        store,
        rollout,
        key,
        nodes,
        withheld: Vec::new(),
    })
}

impl WrongKey<'_> {
    fn how(&self) -> &'static str {
        match self.key {
            KekFile::Absent => "without its key",
            _ => "with the wrong key",
        }
    }

    async fn stop_all(&self, context: &Context<'_>) -> Result<(), String> {
        let stops = self
            .nodes
            .iter()
            .map(|node| context.cluster.stop(*node, GRACE));
        let stopped: Result<Vec<_>, _> = join_all(stops).await.into_iter().collect();
        stopped.map(drop).map_err(|error| error.to_string())
    }

    /// Starts the nodes together, and records how each does within `time`.
    async fn try_starts(
        &self,
        context: &Context<'_>,
        specs: Vec<NodeSpec>,
        rule: &StartRule<'_>,
        time: Duration,
    ) -> Result<Vec<(u16, Outcome, String)>, String> {
        start_all(context.cluster, &specs).await?;
        let deadline = Instant::now() + time;
        let results = self.nodes.iter().map(|&node| async move {
            let name = context.cluster.id(node);
            let (outcome, what) = observe(context, node, deadline).await?;
            let evidence = format!("{name} was started {}, and {what}", rule.how);
            rule.record(context, node, &outcome, &evidence).await;
            Ok((node, outcome, evidence))
        });
        try_join_all(results).await
    }

    async fn restore(&mut self, context: &Context<'_>) -> Result<String, String> {
        let specs = std::mem::take(&mut self.withheld);
        let stopped = {
            let _exit_guard = self.rollout.exit_checks(self.nodes.clone());
            let stopped = self.stop_all(context).await;
            self.account_for_exits(&self.nodes).await;
            stopped
        };
        self.store.unlock_with(KekFile::Own);
        stopped?;
        let how = format!("with its own key after a start {}", self.how());
        let rule = StartRule::serves(
            &how,
            "a start without the right key must leave the data intact",
        );
        let _exit_guard = self.rollout.exit_checks(self.nodes.clone());
        let time = HEAL_WITHIN.max(self.store.recovery_bound());
        let results = self.try_starts(context, specs, &rule, time).await?;
        let failed = results
            .iter()
            .filter(|(_, outcome, _)| *outcome != Outcome::Serves);
        self.account_for_exits(&Vec::from_iter(failed.map(|(node, ..)| *node)))
            .await;
        join(
            results
                .into_iter()
                .map(|(.., evidence)| Ok(evidence))
                .collect(),
        )
    }

    async fn account_for_exits(&self, nodes: &[u16]) {
        tokio::time::sleep(NOTICED_WITHIN).await;
        nodes
            .iter()
            .for_each(|node| self.rollout.account_for_exits(*node));
    }
}

#[async_trait]
impl Fault for WrongKey<'_> {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        require_serving(context, &self.nodes, self.store.recovery_bound()).await?;
        // A correct node may still return a value from before its first key.
        context
            .health
            .rewrite_probe(Instant::now() + HEAL_WITHIN)
            .await?;
        let specs = try_join_all(self.nodes.iter().map(|node| context.cluster.spec(*node))).await;
        let specs = specs.map_err(|error| error.to_string())?;
        let wrong = specs.iter().map(|spec| self.store.with_key(spec, self.key));
        let wrong = wrong.collect::<Result<_, _>>()?;
        self.withheld = specs;
        self.stop_all(context).await?;
        self.store.unlock_with(self.key);
        let rule = StartRule {
            invariant: Invariant::RolRefuse,
            how: self.how(),
            expected: &[Outcome::Refused(None), Outcome::Halts(None)],
            because: "a node that cannot decrypt its data must exit, or respond with errors",
        };
        let exit_guard = self.rollout.exit_checks(self.nodes.clone());
        let results = self
            .try_starts(context, wrong, &rule, self.store.recovery_bound())
            .await;
        self.account_for_exits(&self.nodes).await;
        drop(exit_guard);
        let seen = results?.into_iter().map(|(.., evidence)| Ok(evidence));
        join(seen.chain([self.restore(context).await]).collect())
    }

    async fn check(&mut self, _: &Context<'_>) -> Result<String, String> {
        Ok("every node has its key again".to_owned())
    }

    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        match self.withheld.is_empty() {
            true => Ok("nothing to undo".to_owned()),
            false => self.restore(context).await,
        }
    }
}
