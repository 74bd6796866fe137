//! The `rotate-key` and `roll` steps, which restart nodes one at a time with other keys or another release. They are not
//! undone.

use std::convert::Infallible;
use std::fmt;
use std::time::Instant;

use async_trait::async_trait;
use keyquake_nemesis::{Context, Fault, HEAL_WITHIN, PlannedFault, ensure_serving, join};
use keyquake_record::{FaultFacts, KeyChangeCrash, KeyChangeFacts, RotationFacts};
use keyquake_rollout::{KekFile, Outcome};

use super::Maintained;
use super::interruption::crashes_since;
use super::key_change::KeyVersions;
use super::rotate::ROTATE_KEY;
use super::start::{StartRule, failure, require_serving};
use crate::request::Roll;

/// Returns the release of a `roll` step that is no [`KeyStep`](super::KeyStep).
pub(super) fn rolled_release(step: &PlannedFault) -> Result<String, String> {
    let release = Roll::of(step).and_then(|roll| roll.release);
    release.filter(|_| step.details.len() == 1).ok_or_else(|| {
        "with a store file, `roll` takes one of `release`, `encryption = \"on\"`, and `kek` (\"own\", \"foreign\" or \"absent\")".to_owned()
    })
}

/// What a restart changes.
pub(super) enum Change {
    FirstKey,
    NextKey,
    WithoutOldKey,
    Release(String),
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Change::FirstKey => f.write_str("its first key"),
            Change::NextKey => f.write_str("the next key"),
            Change::WithoutOldKey => f.write_str("only its new key"),
            Change::Release(release) => write!(f, "release {release}"),
        }
    }
}

struct RollingRestart<'a> {
    store: &'a Maintained<'a>,
    change: Change,
    nodes: Vec<u16>,
    /// The nodes that failed to restart or exited unexpectedly.
    lost: Vec<u16>,
    /// The key versions around a rotation, if the store reports them.
    versions: Option<KeyVersions>,
    /// The leader at the start of a rotation.
    leader: Option<u16>,
    /// The crashes of nodes that were starting with the next key.
    crashes: Vec<KeyChangeCrash>,
    /// Whether every node has served requests with the change.
    is_complete: bool,
}

pub(super) fn make<'a>(
    store: &'a Maintained<'a>,
    change: Change,
    nodes: Vec<u16>,
) -> Box<dyn Fault + 'a> {
    Box::new(RollingRestart {
        store,
        change,
        nodes,
        lost: Vec::new(),
        versions: None,
        leader: None,
        crashes: Vec::new(),
        is_complete: false,
    })
}

/// Records the fault that crashes a node that has just been started, if the node's role is known.
async fn record_crash(
    context: &Context<'_>,
    node: u16,
    leader: Option<u16>,
    crashes: &mut Vec<KeyChangeCrash>,
) -> Infallible {
    // A fault that started earlier was triggered by the previous process.
    let started = Instant::now();
    if let Some(leader) = leader
        && context.cluster.wait_exit(node).await.is_ok()
    {
        let active = crashes_since(context, started, leader);
        crashes.extend(active.into_iter().find(|crash| crash.node == node));
    }
    std::future::pending().await
}

impl RollingRestart<'_> {
    /// Restarts a node with the change and returns the evidence.
    async fn restart(&mut self, context: &Context<'_>, node: u16) -> Result<String, String> {
        let name = context.cluster.id(node);
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let before = context.cluster.status(node);
        let spec = context.cluster.spec(node).await.map_err(|e| text(&e))?;
        let change = &self.change;
        let store = self.store.maintenance;
        let next = match change {
            Change::NextKey => store.with_next_key(&spec),
            Change::Release(release) => store.with_release(&spec, release),
            Change::FirstKey | Change::WithoutOldKey => {
                super::keys_of(store)?.with_key(&spec, KekFile::Own)
            }
        }
        .map_err(|error| format!("cannot start {name} with {change}: {error}"))?;
        let start_time = Instant::now();
        let _exit_guard = self.store.rollout.exit_checks([node]);
        let started = context.cluster.restart(node, next.clone()).await;
        let pid = started
            .map_err(|error| format!("failed to restart {name} (previously {before}): {error}"))?;
        let mut how =
            format!("{name} (previously {before}) was restarted with {change} as pid {pid}");
        let served = tokio::select! {
            biased;
            never = record_crash(context, node, self.leader, &mut self.crashes) => match never {},
            served = context.serves(node, start_time + HEAL_WITHIN) => served,
        };
        let Err(error) = served else {
            let leader = context
                .leader_by(start_time + HEAL_WITHIN)
                .await
                .map_err(|error| format!("{how} and is serving requests, but {error}"))?;
            let ms = start_time.elapsed().as_millis();
            if matches!(change, Change::Release(_)) {
                let runs = self
                    .store
                    .releases
                    .check(&next)
                    .await
                    .map_err(|error| format!("{how}, but {error}"))?;
                how = format!("{how} ({runs})");
            }
            self.record(context, node, &Outcome::Serves, &how).await;
            return Ok(format!(
                "{how} and was serving requests after {ms} ms; the leader is {leader}"
            ));
        };
        let evidence = format!("{how}, but is not serving requests: {error}");
        let Some(outcome) = failure(context, node) else {
            return Err(evidence);
        };
        self.record(context, node, &outcome, &evidence).await;
        self.store.rollout.account_for_exits(node);
        self.lost.push(node);
        Ok(evidence)
    }

    async fn record(&self, context: &Context<'_>, node: u16, observed: &Outcome, evidence: &str) {
        let (how, because) = match self.change {
            Change::FirstKey => (
                "with its first key",
                "the store file says that the store encrypts existing data",
            ),
            Change::NextKey => (
                "with the next key",
                "a node must restart with the next key and read data that it encrypted with the previous key",
            ),
            Change::WithoutOldKey => (
                "without its old key",
                "after a rotation and any `reencrypt` request, a node must not need its old key",
            ),
            Change::Release(_) => (
                "",
                "a node must restart on the data that another release wrote",
            ),
        };
        StartRule::serves(how, because)
            .record(context, node, observed, evidence)
            .await;
    }

    /// Notes the nodes that exited unexpectedly while other nodes were being restarted. The run reports their exits.
    async fn note_exits(&mut self, context: &Context<'_>) {
        for node in self.nodes.clone() {
            let is_down = !context.cluster.status(node).is_up() && !self.lost.contains(&node);
            if is_down && !context.was_taken_down_since(node).await {
                self.lost.push(node);
            }
        }
    }
}

#[async_trait]
impl Fault for RollingRestart<'_> {
    fn nodes(&self) -> Vec<u16> {
        self.nodes.clone()
    }

    fn rotation(&self) -> Option<RotationFacts> {
        self.versions.as_ref().map(KeyVersions::facts)
    }

    fn facts(&self) -> FaultFacts {
        FaultFacts {
            key_change: matches!(self.change, Change::NextKey).then(|| KeyChangeFacts {
                call: ROTATE_KEY.name.to_owned(),
                is_confirmed: self.is_complete,
                crashes: self.crashes.clone(),
            }),
            ..FaultFacts::default()
        }
    }

    async fn apply(&mut self, context: &Context<'_>) -> Result<String, String> {
        let store = self.store.maintenance;
        if let Some(keys) = store
            .keys()
            .filter(|_| !matches!(self.change, Change::Release(_)))
        {
            let served = require_serving(context, &self.nodes, keys.recovery_bound()).await;
            served.inspect_err(|_| self.lost.clone_from(&self.nodes))?;
            // The restart drops any previous key.
            for &node in &self.nodes {
                let spec = context
                    .cluster
                    .spec(node)
                    .await
                    .map_err(|error| error.to_string())?;
                keys.reencrypt(&spec).await?;
            }
        }
        if matches!(self.change, Change::NextKey) {
            if store.has_active_key() {
                self.versions = Some(KeyVersions::before(store, context).await?.0);
            }
            self.leader = context.leader.leader().await;
        }
        let mut seen = Vec::new();
        for node in self.nodes.clone() {
            seen.push(self.restart(context, node).await?);
            self.note_exits(context).await;
            if !self.lost.is_empty() {
                seen.push("the remaining nodes were skipped".to_owned());
                break;
            }
        }
        if let Some(versions) = self.versions.as_mut().filter(|_| self.lost.is_empty()) {
            seen.push(versions.confirm(store, context, true).await?);
        }
        self.is_complete = self.lost.is_empty();
        Ok(seen.join("; "))
    }

    async fn check(&mut self, context: &Context<'_>) -> Result<String, String> {
        self.note_exits(context).await;
        let check_node = |node: &u16| {
            format!(
                "{}: {}",
                context.cluster.id(*node),
                context.cluster.status(*node)
            )
        };
        Ok(self
            .nodes
            .iter()
            .map(check_node)
            .collect::<Vec<_>>()
            .join("; "))
    }

    /// Only restarts nodes that are down, since there is nothing to undo. Nodes that failed to start are skipped,
    /// because they would fail again.
    async fn heal(&mut self, context: &Context<'_>) -> Result<String, String> {
        let mut seen = Vec::new();
        for node in &self.nodes {
            seen.push(if self.lost.contains(node) {
                Ok(format!(
                    "{} is not serving requests",
                    context.cluster.id(*node)
                ))
            } else {
                ensure_serving(context, *node).await
            });
        }
        join(seen).map(|seen| format!("nothing to undo: {seen}"))
    }
}
