//! Conditions that end a fault early, as an alternative to a fixed duration.

use std::fmt;
use std::time::Duration;

use keyquake_cluster::Cluster;
use serde::{Deserialize, Serialize};

use crate::slow_progress::SlowProgress;
use crate::trigger::{Progress, Watcher};

/// The condition that ends a fault. The fault's `for` is the timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Until {
    /// `snapshot`: the fault ends once the isolated node can only catch up from a snapshot. The steps planned during
    /// the fault must have finished, and every other node must have a snapshot past the log entries that existed by
    /// then. The isolated node thus gets the results of those steps from a snapshot instead of the log. The fault
    /// outlasts its `for` while the log still grows.
    Snapshot,
    /// `snapshot-or-time`: like `snapshot`, but it is not an error if `for` expires before the other nodes have such a
    /// snapshot.
    SnapshotOrTime,
}

impl fmt::Display for Until {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Until::Snapshot => "snapshot",
            Until::SnapshotOrTime => "snapshot-or-time",
        })
    }
}

/// A node that stays isolated until the other nodes have compacted the log entries that it needs.
pub(crate) struct IsolatedNode<'a> {
    watcher: &'a dyn Watcher,
    cluster: &'a Cluster,
    node: u16,
    /// An upper bound on the isolated node's last log index. It also covers the entries that steps appended during the
    /// fault.
    last: Option<u64>,
    /// A description of the other nodes' latest responses.
    last_responses: String,
    /// Whether the other nodes' snapshots are past `last`.
    is_past: bool,
    log_growth: SlowProgress,
}

impl<'a> IsolatedNode<'a> {
    pub(crate) fn new(
        watcher: &'a dyn Watcher,
        cluster: &'a Cluster,
        node: u16,
        hold: Duration,
    ) -> Self {
        Self {
            watcher,
            cluster,
            node,
            last: None,
            last_responses: "the operator steps planned during the fault had not finished, or no node claimed to be \
                the leader"
                .to_owned(),
            is_past: false,
            log_growth: SlowProgress::start(hold),
        }
    }

    fn name(&self) -> &str {
        self.cluster.id(self.node)
    }

    /// Queries the other nodes once. Returns the evidence if their snapshots are past every entry that the isolated
    /// node can have, including those of the steps that are planned during the fault.
    pub(crate) async fn poll(&mut self, steps_are_over: bool) -> Option<String> {
        let others = self.others().await;
        // Wait for a leader before setting the upper bound on the isolated node's log. The leader has every entry that
        // the isolated node received, and the node can't receive any more while it is isolated.
        if others.iter().any(|(_, progress)| progress.leads) {
            let last = others.iter().map(|(_, progress)| progress.last_log).max();
            self.last = self.last.or(last.filter(|_| steps_are_over));
            self.log_growth.observe(last?);
        }
        let last = self.last?;
        let snapshots = others.iter();
        let snapshots =
            snapshots.map(|(name, progress)| format!("{name} at {}", progress.snapshot));
        self.last_responses = format!(
            "the last log index of {} is at most {last}, and the other nodes' newest snapshots are: {}",
            self.name(),
            snapshots.collect::<Vec<_>>().join(", ")
        );
        let past = others.iter().all(|(_, progress)| progress.snapshot > last);
        self.is_past = past && !others.is_empty();
        self.is_past.then(|| self.last_responses.clone())
    }

    pub(crate) fn is_past(&self) -> bool {
        self.is_past
    }

    /// Returns whether a longer fault may still force a snapshot.
    pub(crate) fn needs_more_time(&self) -> bool {
        self.log_growth.continues()
    }

    /// Describes why the node could still catch up without a snapshot.
    pub(crate) fn not_yet(&self) -> &str {
        &self.last_responses
    }

    async fn others(&self) -> Vec<(String, Progress)> {
        let mut others = Vec::new();
        for node in (0..self.cluster.node_count()).filter(|&node| node != self.node) {
            if self.cluster.status(node).is_up()
                && let Ok(progress) = self.watcher.progress(node).await
            {
                others.push((self.cluster.id(node).to_owned(), progress));
            }
        }
        others
    }

    /// Returns evidence that the node has caught up from a snapshot, or `None` if it has not yet.
    pub(crate) async fn is_back(&self) -> Option<String> {
        let progress = self.watcher.progress(self.node).await.ok()?;
        let snapshot = progress.snapshot;
        (snapshot > self.last?).then(|| {
            format!(
                "{} caught up from a snapshot at index {snapshot} and has applied index {}",
                self.name(),
                progress.applied
            )
        })
    }
}
