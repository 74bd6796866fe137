//! Observes a key rotation: whether it changed the key, and how far it had progressed when a node was killed.
//!
//! A commit cannot be seen from outside a store. Its first visible effects are that a node starts to write its sidecar
//! and that the call is acknowledged.
//!
//! A cutover is observed in the same way, as a rotation whose key is the state of the envelope.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use keyquake_cluster::WriteWatch;
use keyquake_record::{KeyChangeCrash, KillPoint, RotationFacts, RotationKill};
use keyquake_rollout::Call;

use super::StepContext;
use crate::operator::KeyState;

/// How long to wait for a leader that reports the result of the rotation.
const RESULT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the leader must keep the old key before the rotation counts as lost. The request may still be in transit.
const SETTLE: Duration = Duration::from_millis(300);
/// How long to wait for a node that is being killed. Killing a container can take longer than the rotation.
const KILL_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The rotations whose steps are running.
#[derive(Debug, Default)]
pub struct Rotations(Mutex<Vec<Weak<Rotation>>>);

impl Rotations {
    /// Lists a rotation until the result is dropped.
    pub(super) fn add(&self, rotation: Rotation) -> Arc<Rotation> {
        let rotation = Arc::new(rotation);
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|one| one.strong_count() > 0);
        all.push(Arc::downgrade(&rotation));
        rotation
    }

    pub(crate) fn in_progress(&self) -> Vec<Arc<Rotation>> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().filter_map(Weak::upgrade).collect()
    }
}

/// A rotation in progress.
#[derive(Debug)]
pub(crate) struct Rotation {
    /// Selects the key that is being rotated.
    key_of: fn(KeyState) -> u64,
    old_key: u64,
    pub(super) is_cutover: bool,
    /// The node that receives the call.
    proposer: u16,
    started: Instant,
    /// Empty unless a fault may interrupt the call.
    sidecars: BTreeMap<u16, WriteWatch>,
    acknowledged: OnceLock<Instant>,
    kills: Mutex<BTreeMap<u16, AtExit>>,
}

/// The evidence that was available right after a killed node had exited.
#[derive(Clone, Copy, Debug, Default)]
struct AtExit {
    /// The schedule index of the fault that killed the node.
    fault: u32,
    is_proposer: bool,
    /// Whether the call had been acknowledged before the kill started.
    was_acknowledged: bool,
    /// Whether the node had started to write its sidecar.
    was_writing: bool,
    has_new_key: bool,
    /// Whether any node had started to write its sidecar.
    any_was_writing: bool,
}

impl AtExit {
    fn kill_point(self, key_changed: Option<bool>) -> KillPoint {
        // Followers learn of the commit from the proposer, so it must have committed the entry before it exited.
        let told_others = self.is_proposer && self.any_was_writing;
        if self.has_new_key {
            KillPoint::AfterSidecarWrite
        } else if key_changed == Some(false) && !self.was_acknowledged {
            KillPoint::BeforeCommit
        } else if self.was_acknowledged || self.was_writing || told_others {
            KillPoint::BeforeSidecarWrite
        } else if self.any_was_writing {
            KillPoint::NearCommit
        } else {
            KillPoint::BeforeCommit
        }
    }
}

impl Rotation {
    /// Captures the state before a call is sent. Returns `None` if the call is neither a rotation nor the first cutover
    /// of an envelope, or if the proposer has no keys.
    pub(super) async fn start(
        context: &StepContext<'_>,
        call: Call,
        proposer: u16,
        may_be_interrupted: bool,
    ) -> Option<Rotation> {
        let key_of: fn(KeyState) -> u64 = match call {
            Call::RotateStorage => |keys| keys.storage_key.into(),
            Call::RotateRaft => |keys| keys.raft_key.into(),
            Call::EnableStorageEnvelope => |keys| keys.storage_cutover.into(),
            Call::EnableRaftEnvelope => |keys| keys.raft_cutover,
            _ => return None,
        };
        let reported = context.operator.keys(proposer).await;
        let old_key = key_of(reported.or_else(|| keys_on_disk(context, proposer))?);
        let is_cutover = matches!(call, Call::EnableStorageEnvelope | Call::EnableRaftEnvelope);
        if is_cutover && old_key != 0 {
            return None;
        }
        let watched = context.run.nodes_up().into_iter();
        let watch = |node| Some((node, WriteWatch::new(&context.operator.sidecar(node)?)));
        Some(Rotation {
            key_of,
            old_key,
            is_cutover,
            proposer,
            started: Instant::now(),
            sidecars: (watched.filter(|_| may_be_interrupted))
                .filter_map(watch)
                .collect(),
            acknowledged: OnceLock::new(),
            kills: Mutex::default(),
        })
    }

    pub(super) fn mark_acknowledged(&self) {
        self.acknowledged.get_or_init(Instant::now);
    }

    /// Records that the fault of `context` has just killed a node.
    pub(crate) fn record_kill(&self, context: &StepContext<'_>, node: u16) {
        let Some(sidecar) = self.sidecars.get(&node) else {
            return;
        };
        let any_was_writing = self.sidecars.values().any(WriteWatch::has_started);
        let was_writing = sidecar.has_started();
        let faults = context.run.active.now();
        let kill = faults.iter().find(|one| one.fault == context.run.fault);
        let times = self.acknowledged.get().zip(kill);
        self.kills().entry(node).or_insert(AtExit {
            fault: context.run.fault,
            is_proposer: node == self.proposer,
            was_acknowledged: times.is_some_and(|(acknowledged, kill)| *acknowledged < kill.since),
            was_writing,
            has_new_key: was_writing
                && keys_on_disk(context, node).is_some_and(|keys| self.is_new(keys)),
            any_was_writing,
        });
    }

    /// Waits for the result. `may_commit` is false if the store rejected the call or cannot apply it.
    pub(super) async fn finish(
        &self,
        context: &StepContext<'_>,
        may_commit: bool,
    ) -> RotationFacts {
        let key_changed = if !may_commit {
            Some(false)
        } else if self.is_cutover {
            // No verdict depends on this result, so the schedule does not wait for an election.
            self.acknowledged.get().map(|_| true)
        } else {
            self.wait_for_result(context).await
        };
        let deadline = Instant::now() + KILL_TIMEOUT;
        while self.is_kill_pending(context) && Instant::now() < deadline {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let kill = |(&node, seen): (&u16, &AtExit)| RotationKill {
            node,
            landed: seen.kill_point(key_changed),
        };
        let kills = self.kills().iter().map(kill).collect();
        RotationFacts {
            key_changed,
            active_key: None,
            kills,
        }
    }

    /// Returns the kills between the commit and the node's sidecar write. The proposer must have been the leader.
    pub(super) fn crashes(&self, key_changed: Option<bool>) -> Vec<KeyChangeCrash> {
        self.kills()
            .iter()
            .filter(|(_, seen)| seen.kill_point(key_changed) == KillPoint::BeforeSidecarWrite)
            .map(|(&node, seen)| KeyChangeCrash {
                node,
                fault: seen.fault,
                was_leader: seen.is_proposer,
            })
            .collect()
    }

    fn is_kill_pending(&self, context: &StepContext<'_>) -> bool {
        let faults = context.run.others();
        faults
            .filter(|fault| fault.kind.is_crash && fault.since > self.started)
            .flat_map(|fault| fault.nodes)
            .any(|node| self.sidecars.contains_key(&node) && !self.kills().contains_key(&node))
    }

    async fn wait_for_result(&self, context: &StepContext<'_>) -> Option<bool> {
        let deadline = Instant::now() + RESULT_TIMEOUT;
        let mut first_unchanged = None;
        // Usually the proposer has the new key already, and there is no need to wait for slow nodes.
        let mut nodes = vec![self.proposer];
        while Instant::now() < deadline {
            let reachability = context.reachability();
            nodes.retain(|&node| reachability.runs(node));
            let results = join_all(nodes.iter().map(|&node| self.result_at(context, node))).await;
            match results.into_iter().flatten().max() {
                Some(true) => return Some(true),
                Some(false)
                    if first_unchanged.get_or_insert_with(Instant::now).elapsed() >= SETTLE =>
                {
                    return Some(false);
                }
                _ => tokio::time::sleep(POLL_INTERVAL).await,
            }
            nodes = context.run.members();
        }
        None
    }

    /// Returns whether a node has a new key, or `None` if the node may be lagging.
    async fn result_at(&self, context: &StepContext<'_>, node: u16) -> Option<bool> {
        let operator = context.operator;
        if node == self.proposer && self.is_new(operator.keys(node).await?) {
            return Some(true);
        }
        // A leader has every entry that can still be committed, but it may not have applied them yet.
        let before = operator.progress(node).await.ok().filter(|at| at.leads)?;
        tokio::time::sleep(POLL_INTERVAL).await;
        let is_current = operator.progress(node).await.ok()?.applied >= before.last_log;
        let is_new = self.is_new(operator.keys(node).await?);
        let has_written = self
            .sidecars
            .get(&node)
            .is_some_and(WriteWatch::has_started);
        (is_current || (is_new && has_written)).then_some(is_new)
    }

    fn is_new(&self, keys: KeyState) -> bool {
        (self.key_of)(keys) != self.old_key
    }

    fn kills(&self) -> MutexGuard<'_, BTreeMap<u16, AtExit>> {
        self.kills.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn keys_on_disk(context: &StepContext<'_>, node: u16) -> Option<KeyState> {
    let sidecar = context.operator.sidecar(node)?;
    context.operator.read_keys(&sidecar).map(|(keys, _)| keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kill_follows_the_commit_only_with_evidence_from_before_the_exit() {
        let nothing = AtExit::default();
        let others = AtExit {
            any_was_writing: true,
            ..nothing
        };
        let proposer = AtExit {
            is_proposer: true,
            ..others
        };
        let acknowledged = AtExit {
            was_acknowledged: true,
            ..others
        };
        let writing = AtExit {
            was_writing: true,
            ..others
        };
        let written = AtExit {
            has_new_key: true,
            ..writing
        };
        for (seen, key_changed, expected) in [
            (nothing, true, KillPoint::BeforeCommit),
            (others, true, KillPoint::NearCommit),
            (proposer, true, KillPoint::BeforeSidecarWrite),
            (acknowledged, true, KillPoint::BeforeSidecarWrite),
            (writing, true, KillPoint::BeforeSidecarWrite),
            (writing, false, KillPoint::BeforeCommit),
            (written, true, KillPoint::AfterSidecarWrite),
        ] {
            assert_eq!(seen.kill_point(Some(key_changed)), expected, "{seen:?}");
        }
    }
}
