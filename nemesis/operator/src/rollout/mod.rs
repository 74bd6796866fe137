//! The outcomes that an operator's steps must have: the model is asked before each step, and told its outcome.
//!
//! The model knows every process that starts, every call and every change of members, and so whether one of them
//! explains the end of a node.

mod ends;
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

pub use expect::Expect;
pub(crate) use halts::HaltComparison;
pub use lost::LostNode;

/// The rollout as it goes on. Shared by the nemesis and the tasks that watch the cluster.
#[derive(Debug, Default)]
pub struct Rollout(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    model: Option<Model>,
    outage: bool,
    /// Nodes with ends that are being judged, and by how many steps.
    judging: BTreeMap<u16, u32>,
    /// Nodes that are down by an end that was judged.
    ended: BTreeSet<u16>,
    /// Nodes that can't come back as they are.
    lost: BTreeMap<u16, LostNode>,
    /// Nodes that ended by themselves, and would perhaps serve if something started them again.
    crashed: BTreeMap<u16, LostNode>,
    /// Where nodes have halted.
    halts: halts::Halts,
    /// Nodes with files that a process has run on since they were tampered with last.
    ran_on_disk: BTreeSet<u16>,
    /// Calls that are on their way.
    calls: u32,
    /// Which nodes have halted at an entry, and nothing explains it.
    halted_at: BTreeMap<u64, BTreeSet<u16>>,
    /// Nodes with saved disks, in the order of saving.
    saved: Vec<u16>,
    /// Nodes that are no members: spares that were not added, and members that were removed.
    outside: BTreeSet<u16>,
    /// Nodes that were members, and were removed.
    removed: BTreeSet<u16>,
    /// Since when nodes serve.
    serves_since: BTreeMap<u16, Instant>,
    /// What nodes have shown of their keys.
    shown: Vec<KeyState>,
}

/// The outcomes that a step may have, from the plan or from the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StepRule {
    pub(crate) invariant: Invariant,
    pub(crate) outcomes: Vec<Outcome>,
    pub(crate) because: String,
    /// The outcomes that members may have because of the step.
    pub(crate) members: Members,
    /// The model's expectation, which depends on the outcome; `None` if the plan has one of its own.
    pub(crate) modelled: Option<Expectation>,
}

/// The outcomes that members may have, by position.
pub(crate) type Members = BTreeMap<u16, Vec<Outcome>>;

impl StepRule {
    pub(crate) fn allows(&self, outcome: &Outcome) -> bool {
        self.outcomes.iter().any(|may| may.allows(outcome))
    }

    /// The outcomes that members must have after this outcome of the step, and whether all disks must be unchanged.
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

/// Whether a process must end with each of these outcomes.
pub(crate) fn must_end(outcomes: &[Outcome]) -> bool {
    !outcomes.is_empty() && !outcomes.iter().any(|may| may.allows(&Outcome::Serves))
}

impl Rollout {
    /// Without a model, only plans say which outcomes are expected.
    fn new(model: Option<Model>) -> Self {
        Self(Mutex::new(State {
            model,
            ..State::default()
        }))
    }

    /// Without a model.
    pub fn unmodelled(members: u16, spares: u16) -> Self {
        let rollout = Self::new(None);
        rollout.state().outside = (members..members + spares).collect();
        rollout
    }

    /// With the model of a cluster that has accepted these calls.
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

    /// Notes the log indexes at which the first calls were accepted.
    pub fn began_at(self, indexes: &[u64]) -> Self {
        if let Some(model) = &mut self.state().model {
            model.began_at(indexes);
        }
        self
    }

    /// The call that the model was told of last was accepted at this log index.
    pub(crate) fn committed_at(&self, index: u64) {
        if let Some(model) = &mut self.state().model {
            model.committed_at(index);
        }
    }

    /// A node that is being started says that its state has come to this log index.
    pub(crate) fn resumed_at(&self, node: u16, applied: u64) {
        if let Some(model) = &mut self.state().model {
            model.resumed_at(node, applied);
        }
    }

    /// Whether the model takes a node's process to run.
    pub(crate) fn counts_as_up(&self, node: u16) -> bool {
        let state = self.state();
        state.model.as_ref().is_some_and(|model| model.is_up(node))
    }

    /// Whether a node is no member: a spare that was not added, or a member that was removed.
    pub fn is_outside(&self, node: u16) -> bool {
        self.state().outside.contains(&node)
    }

    /// A node has become a member.
    pub(crate) fn joined(&self, node: u16) {
        let mut state = self.state();
        state.lost.remove(&node);
        state.crashed.remove(&node);
        state.outside.remove(&node);
        state.removed.remove(&node);
    }

    /// A node is a member no more.
    pub(crate) fn left(&self, node: u16) {
        let mut state = self.state();
        state.outside.insert(node);
        state.removed.insert(node);
    }

    /// Whether a node was a member, and was removed.
    pub(crate) fn was_removed(&self, node: u16) -> bool {
        self.state().removed.contains(&node)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The outcomes that a step may have; `None` if neither plan nor model names any.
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
            rule.because = "the plan says so".to_owned();
            let starts = match step {
                Step::Start { node, .. } => plan.nodes.get(node),
                _ => None,
            };
            rule.outcomes = starts.unwrap_or(&plan.outcomes).clone();
            // A plan that expects a refusal tests a guard, also where the model knows of none.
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

    /// Tells the model the outcome of a step. Returns whether an outage by design begins or ends with it.
    pub(crate) fn observe(&self, step: &Step, seen: &Observation) -> Option<OutageChange> {
        let mut state = self.state();
        let model = state.model.as_mut()?;
        model.observe(step, seen);
        let outage = model.outage_by_design();
        let turned = outage != state.outage;
        state.outage = outage;
        turned.then_some(if outage {
            OutageChange::Begins
        } else {
            OutageChange::Ends
        })
    }

    /// Tells the model what a node shows of its own keys.
    pub(crate) fn observe_keys(&self, keys: &KeyState) {
        let mut state = self.state();
        if !state.shown.contains(keys) {
            state.shown.push(*keys);
        }
        if let Some(model) = &mut state.model {
            let any = keys.storage_key != 0;
            model.observe_keys(any, keys.storage_cutover, keys.raft_cutover != 0);
        }
    }

    /// Whether a node has shown these keys before.
    pub(crate) fn was_shown(&self, keys: &KeyState) -> bool {
        self.state().shown.contains(keys)
    }

    /// Whether the cluster can serve, as far as the model knows.
    pub(crate) fn majority_applies(&self) -> bool {
        !self.state().outage && !self.stands_still()
    }

    /// Whether a node that is down would serve if it were started so.
    pub fn would_serve(&self, node: u16, setup: Setup) -> bool {
        let step = Step::Start {
            node,
            setup,
            tampers: vec![],
            cloned: None,
            was_serving: false,
        };
        self.rule(&step, &Expect::default())
            .is_none_or(|rule| !must_end(&rule.outcomes))
    }

    /// Whether the end of a node is judged as the outcome of a step, or may come at any time by design.
    pub fn explains(&self, node: u16) -> bool {
        let state = self.state();
        let may_halt = |model: &Model| model.may_halt(node);
        state.judging.contains_key(&node)
            || state.ended.contains(&node)
            || state.model.as_ref().is_some_and(may_halt)
    }

    /// Until the guard is dropped, its holder judges the ends of these nodes.
    pub(crate) fn judging(&self, nodes: impl IntoIterator<Item = u16>) -> JudgingGuard<'_> {
        let nodes: Vec<u16> = nodes.into_iter().collect();
        let mut state = self.state();
        for &node in &nodes {
            *state.judging.entry(node).or_default() += 1;
        }
        JudgingGuard {
            rollout: self,
            nodes,
        }
    }

    /// A node was seen to end, and that was judged.
    pub(crate) fn ended(&self, node: u16) {
        self.state().ended.insert(node);
    }

    /// Whether a node is down by an end that was judged: it halted, or was refused.
    pub(crate) fn has_ended(&self, node: u16) -> bool {
        self.state().ended.contains(&node)
    }

    /// A node is started anew.
    pub(crate) fn started(&self, node: u16) {
        self.state().ended.remove(&node);
    }

    /// A node's disk was saved.
    pub(crate) fn saved(&self, node: u16) {
        self.state().saved.push(node);
    }

    /// The node other than this one with the disk that was saved last.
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

/// A change of what the cluster can do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OutageChange {
    /// By design, a majority can't serve.
    Begins,
    /// A majority can serve again.
    Ends,
}

/// Ends the judging of its nodes when dropped.
pub(crate) struct JudgingGuard<'a> {
    rollout: &'a Rollout,
    nodes: Vec<u16>,
}

impl Drop for JudgingGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.rollout.state();
        for node in &self.nodes {
            if let Some(count) = state.judging.get_mut(node) {
                *count -= 1;
                if *count == 0 {
                    state.judging.remove(node);
                }
            }
        }
    }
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

/// The invariant of a start that has to serve.
const RESTART: Invariant = Invariant::RolRestart;

/// The invariant of a step that the model knows nothing of.
fn by_kind(step: &Step) -> Invariant {
    match step {
        Step::Start { .. } | Step::Save { .. } | Step::Copy { .. } | Step::Down { .. } => RESTART,
        Step::Call { .. } => Invariant::RolGate,
        Step::Member { .. } | Step::Transfer { .. } => Invariant::RolMember,
    }
}
