//! Tracks the expected outcomes of operator steps. The model is queried before each step and updated with its
//! outcome.
//!
//! The model sees every process start, call and membership change, so it can determine whether one of them explains a
//! node's exit.

mod ends;
mod exit_checks;
mod expect;
mod halts;
mod lost;
mod registrations;
mod rule_after_change;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use keyquake_invariants::Invariant;
use keyquake_rollout::{Call, Expectation, Model, Observation, Outcome, Setup, Step};

use crate::operator::KeyState;

pub use exit_checks::UnexplainedExit;
pub use expect::Expect;
pub(crate) use halts::HaltComparison;
pub use lost::LostNode;

/// The current state of the rollout, shared by the nemesis and the tasks that monitor the cluster.
#[derive(Debug, Default)]
pub struct Rollout(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    model: Option<Model>,
    outage: bool,
    /// The nodes whose exits are being checked by steps, with the number of such steps.
    exit_checks: BTreeMap<u16, u32>,
    /// How often a step has accounted for the exits of each node.
    accounted_exits: BTreeMap<u16, u64>,
    /// Nodes that are down, and whose exit has already been compared with the allowed outcomes.
    exited: BTreeSet<u16>,
    /// Nodes whose current process may exit at any time, because it runs on data that does not belong in the cluster.
    may_exit: BTreeSet<u16>,
    /// Nodes that cannot start successfully until their release, flags or files change.
    lost: BTreeMap<u16, LostNode>,
    /// Nodes that crashed, but might restart successfully.
    crashed: BTreeMap<u16, LostNode>,
    /// The entries at which nodes halted.
    halts: halts::Halts,
    /// Nodes that have run since their files were last tampered with.
    ran_on_disk: BTreeSet<u16>,
    /// The number of calls in flight.
    calls: u32,
    /// The number of calls that have started.
    calls_started: u64,
    /// For each log entry, the nodes that halted there unexpectedly.
    halted_at: BTreeMap<u64, BTreeSet<u16>>,
    /// Nodes whose disks were saved, oldest save first.
    saved: Vec<u16>,
    /// Nodes that are not members: spares that were never added, and removed members.
    outside: BTreeSet<u16>,
    /// Former members that were removed.
    removed: BTreeSet<u16>,
    /// The time at which each node started serving.
    serves_since: BTreeMap<u16, Instant>,
    /// The key states that each node has reported, oldest first.
    shown: BTreeMap<u16, Vec<KeyState>>,
}

/// The outcomes that a step may have, from the plan or from the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StepRule {
    pub(crate) invariant: Invariant,
    pub(crate) outcomes: Vec<Outcome>,
    pub(crate) because: String,
    /// The allowed outcomes of the members that the step affects.
    pub(crate) members: Members,
    /// The model's prediction for the step. Once the step's outcome is known, it determines what must happen to the
    /// other members. `None` if the plan overrides the model.
    pub(crate) modelled: Option<Expectation>,
}

/// The allowed outcomes of members, by node index.
pub(crate) type Members = BTreeMap<u16, Vec<Outcome>>;

impl StepRule {
    pub(crate) fn allows(&self, outcome: &Outcome) -> bool {
        self.outcomes.iter().any(|may| may.allows(outcome))
    }

    /// Returns the allowed outcomes of the members, given that the step had this outcome. Also returns whether all
    /// disks must be unchanged.
    pub(crate) fn consequences(&self, outcome: &Outcome) -> (Members, bool) {
        match &self.modelled {
            Some(expectation) => {
                let consequences = expectation.consequences(outcome);
                (consequences.members, consequences.unchanged)
            }
            None => {
                let done = !matches!(outcome, Outcome::Refused(_) | Outcome::Failed);
                let members = if done {
                    self.members.clone()
                } else {
                    Members::new()
                };
                (members, matches!(outcome, Outcome::Refused(_)))
            }
        }
    }
}

/// Checks whether every one of these outcomes requires the process to stop serving.
pub(crate) fn must_exit(outcomes: &[Outcome]) -> bool {
    !outcomes.is_empty() && !outcomes.iter().any(|may| may.allows(&Outcome::Serves))
}

impl Rollout {
    /// Creates a rollout. If there is no model, expected outcomes come only from the plan's `expect` fields.
    fn new(model: Option<Model>) -> Self {
        Self(Mutex::new(State {
            model,
            ..State::default()
        }))
    }

    /// Creates a rollout without a model.
    pub fn unmodelled(members: u16, spares: u16) -> Self {
        let rollout = Self::new(None);
        rollout.state().outside = (members..members + spares).collect();
        rollout
    }

    /// Creates a rollout with the model of a cluster that has accepted these calls.
    pub fn modelled(setups: &[Setup], spares: u16, calls: &[Call]) -> Self {
        let mut model = Model::new(setups, spares);
        for &call in calls {
            let step = Step::call(call, 0);
            let seen = Observation {
                outcome: Outcome::Accepted,
                members: BTreeMap::new(),
            };
            model.observe(&step, &seen);
        }
        let members = setups.len() as u16;
        let rollout = Self::unmodelled(members, spares);
        rollout.state().model = Some(model);
        rollout
    }

    /// Records the log indexes at which the initial calls were accepted.
    pub fn with_initial_indexes(self, indexes: &[u64]) -> Self {
        if let Some(model) = &mut self.state().model {
            model.started_at(indexes);
        }
        self
    }

    /// Records the log index at which the most recently observed call was accepted.
    pub(crate) fn committed_at(&self, index: u64) {
        if let Some(model) = &mut self.state().model {
            model.committed_at(index);
        }
    }

    /// Records the applied index from which a starting node resumed.
    pub(crate) fn resumed_at(&self, node: u16, applied: u64) {
        if let Some(model) = &mut self.state().model {
            model.resumed_at(node, applied);
        }
    }

    pub(crate) fn is_modelled(&self) -> bool {
        self.state().model.is_some()
    }

    /// Checks whether the model considers a node's process to be running.
    pub(crate) fn counts_as_up(&self, node: u16) -> bool {
        let state = self.state();
        state.model.as_ref().is_some_and(|model| model.is_up(node))
    }

    /// Checks whether a node is a spare that was never added, or a removed member.
    pub fn is_outside(&self, node: u16) -> bool {
        self.state().outside.contains(&node)
    }

    /// Records that a node has become a member.
    pub(crate) fn joined(&self, node: u16) {
        let mut state = self.state();
        state.lost.remove(&node);
        state.crashed.remove(&node);
        state.outside.remove(&node);
        state.removed.remove(&node);
    }

    /// Records that a node was removed from the cluster.
    pub(crate) fn left(&self, node: u16) {
        let mut state = self.state();
        state.outside.insert(node);
        state.removed.insert(node);
    }

    /// Checks whether a node is a former member.
    pub(crate) fn was_removed(&self, node: u16) -> bool {
        self.state().removed.contains(&node)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the allowed outcomes of a step, or `None` if neither the plan nor the model specifies any.
    pub(crate) fn rule(&self, step: &Step, plan: &Expect) -> Option<StepRule> {
        let modelled = self.state().model.as_ref().map(|model| model.expect(step));
        let mut rule = modelled.map(StepRule::from);
        if !plan.is_empty() {
            let rule = rule.get_or_insert_with(|| StepRule {
                invariant: by_kind(step),
                outcomes: vec![],
                members: Members::new(),
                because: String::new(),
                modelled: None,
            });
            rule.because = "the plan expects this outcome".to_owned();
            let starts = match step {
                Step::Start { node, .. } => plan.nodes.get(node),
                _ => None,
            };
            rule.outcomes = starts.unwrap_or(&plan.outcomes).clone();
            // If the plan expects the node to refuse to start, check the outcome under ROL-REFUSE, even if the model
            // does not predict a refusal.
            let refused = |outcome: &Outcome| matches!(outcome, Outcome::Refused(_));
            let is_start = matches!(step, Step::Start { .. });
            if is_start && rule.invariant == RESTART && rule.outcomes.iter().all(refused) {
                rule.invariant = Invariant::RolRefuse;
            }
            if starts.is_none() && !plan.nodes.is_empty() {
                rule.members.clone_from(&plan.nodes);
                rule.modelled = None;
            }
        }
        rule.filter(|rule| !rule.outcomes.is_empty())
    }

    /// Updates the model with the outcome of a step. Returns whether an expected outage starts or ends as a result.
    pub(crate) fn observe(&self, step: &Step, seen: &Observation) -> Option<OutageChange> {
        let mut state = self.state();
        let model = state.model.as_mut()?;
        model.observe(step, seen);
        let outage = model.outage_by_design();
        let turned = outage != state.outage;
        state.outage = outage;
        turned.then_some(if outage {
            OutageChange::Starts
        } else {
            OutageChange::Ends
        })
    }

    /// Updates the model with the keys that a node reports.
    pub(crate) fn observe_keys(&self, node: u16, keys: &KeyState) {
        let mut state = self.state();
        let shown = state.shown.entry(node).or_default();
        if !shown.contains(keys) {
            shown.push(*keys);
        }
        if let Some(model) = &mut state.model {
            let any = keys.storage_key != 0;
            model.observe_keys(any, keys.storage_cutover, keys.raft_cutover != 0);
        }
    }

    /// Checks whether any node has reported these keys before.
    pub(crate) fn was_shown(&self, keys: &KeyState) -> bool {
        self.state().shown.values().any(|all| all.contains(keys))
    }

    pub(crate) fn shown_by(&self, node: u16) -> Vec<KeyState> {
        self.state().shown.get(&node).cloned().unwrap_or_default()
    }

    /// Checks whether the model expects a majority of the voters to be able to apply log entries.
    pub(crate) fn majority_applies(&self) -> bool {
        !self.state().outage && !self.is_halted()
    }

    /// Checks whether a node that is down would start successfully with this release and these flags.
    pub fn would_serve(&self, node: u16, setup: Setup) -> bool {
        // After an unexpected outcome, a node may start although the rules require a failure, but it does not have to.
        let is_relaxed =
            |rule: &StepRule| rule.modelled.as_ref().is_some_and(|model| model.is_relaxed);
        self.start_rule(node, setup)
            .is_none_or(|rule| !must_exit(&rule.outcomes) && !is_relaxed(&rule))
    }

    /// Checks whether the rules allow such a start to fail.
    pub fn may_fail_to_start(&self, node: u16, setup: Setup) -> bool {
        let rule = self.start_rule(node, setup);
        rule.is_some_and(|rule| {
            rule.outcomes
                .iter()
                .any(|outcome| *outcome != Outcome::Serves)
        })
    }

    /// Checks whether the rules allow such a start to be refused with this error.
    pub fn allows_refusal(&self, node: u16, setup: Setup, error: String) -> bool {
        self.start_rule(node, setup)
            .is_some_and(|rule| rule.allows(&Outcome::Refused(Some(error))))
    }

    fn start_rule(&self, node: u16, setup: Setup) -> Option<StepRule> {
        let step = Step::Start {
            node,
            setup,
            tampers: vec![],
            cloned: None,
            was_serving: false,
        };
        self.rule(&step, &Expect::default())
    }

    /// Records that a node's disk was saved.
    pub(crate) fn saved(&self, node: u16) {
        self.state().saved.push(node);
    }

    /// Returns the node whose disk was saved most recently, excluding this node.
    pub(crate) fn last_saved_other(&self, node: u16) -> Option<u16> {
        let state = self.state();
        state
            .saved
            .iter()
            .rev()
            .copied()
            .find(|&other| other != node)
    }
}

/// The start or end of an expected outage. The rollout rules predict such an outage, so it is not a violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OutageChange {
    /// The rollout rules predict that the cluster has no working majority.
    Starts,
    /// The cluster has a working majority again.
    Ends,
}

impl From<Expectation> for StepRule {
    fn from(expectation: Expectation) -> Self {
        Self {
            invariant: expectation.invariant,
            outcomes: expectation.outcomes.clone(),
            members: expectation.members.clone(),
            because: expectation.because.clone(),
            modelled: Some(expectation),
        }
    }
}

/// The invariant that a node must serve requests after it has been started.
const RESTART: Invariant = Invariant::RolRestart;

/// Returns the invariant for a step that has no rule in the model.
fn by_kind(step: &Step) -> Invariant {
    match step {
        Step::Start { .. } | Step::Save { .. } | Step::Copy { .. } | Step::Down { .. } => RESTART,
        Step::Call { .. } => Invariant::RolGate,
        Step::Member { .. } | Step::Transfer { .. } => Invariant::RolMember,
    }
}

#[cfg(test)]
mod tests {
    use keyquake_rollout::{KekFile, Release};

    use super::*;

    #[test]
    fn a_node_that_failed_unexpectedly_need_not_start_with_wrong_flags() {
        let setup = Setup::full(Release::R6F);
        let rollout = Rollout::modelled(&[setup; 3], 0, &[Call::Bootstrap]);
        let start = Step::Start {
            node: 0,
            setup,
            tampers: vec![],
            cloned: None,
            was_serving: true,
        };
        let refused = Observation {
            outcome: Outcome::Refused(None),
            members: BTreeMap::new(),
        };
        rollout.observe(&start, &refused);
        let wrong = Setup {
            kek: KekFile::Missing,
            ..setup
        };
        assert!(
            rollout
                .start_rule(0, wrong)
                .unwrap()
                .allows(&Outcome::Serves)
        );
        assert!(!rollout.would_serve(0, wrong));
        assert!(rollout.would_serve(0, setup));
    }
}
