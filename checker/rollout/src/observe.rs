//! Updates the model with observed outcomes, and drops the possible cluster states (worlds) that they rule out.

use crate::apply::{self, Members};
use crate::case::{Case, Prediction};
use crate::model::Model;
use crate::nodes::{State, full};
use crate::outcome::{Observation, Outcome};
use crate::setup::Setup;
use crate::step::{MemberChange, Step};
use crate::world::World;

/// The maximum number of possible cluster states (worlds) that are tracked. Any beyond this limit are dropped.
const WORLDS_MAX: usize = 64;

impl Model {
    /// Records the outcome of a step. If no world allows the outcome, the nodes whose state it affects are
    /// tainted.
    pub fn observe(&mut self, step: &Step, seen: &Observation) {
        if let (Step::Call { .. }, Outcome::Halts(_)) = (step, &seen.outcome) {
            self.observe_halting_entry();
            self.update_processes(step, seen);
            return;
        }
        let predictions: Vec<_> = self
            .worlds
            .iter()
            .map(|world| self.predict(world, step))
            .collect();
        let guard_applied = predictions.iter().any(Prediction::refuses);
        let cases: Vec<_> = predictions.iter().flat_map(|all| &all.cases).collect();
        let fits =
            |case: &&Case| seen.outcome == Outcome::Unknown || case.outcome.allows(&seen.outcome);
        let mut by_outcome: Vec<_> = cases.iter().copied().filter(fits).collect();
        // A rejected step has changed nothing, even if the error name was unexpected.
        if by_outcome.is_empty() && guard_applied && is_refusal(&seen.outcome) {
            by_outcome.extend(cases.iter().filter(|case| is_refusal(&case.outcome)));
        }
        // A start that was rejected by a named guard changed nothing, even if the step allowed every outcome.
        if let (Step::Start { .. }, Outcome::Refused(Some(_))) = (step, &seen.outcome)
            && by_outcome.iter().any(|case| case.outcome == seen.outcome)
        {
            by_outcome.retain(|case| case.outcome != Outcome::Any);
        }
        let by_members: Vec<_> = by_outcome
            .iter()
            .copied()
            .filter(|case| members_fit(&case.members, seen))
            .collect();
        let fitting = if by_members.is_empty() {
            &by_outcome
        } else {
            &by_members
        };
        let mut worlds: Vec<_> = fitting
            .iter()
            .map(|case| after(case, &self.worlds[0], step, seen))
            .collect();
        let unexpected_members: Vec<u16> = if by_members.is_empty() {
            unexpected_members(&by_outcome, seen)
        } else {
            Vec::new()
        };
        if worlds.is_empty() {
            worlds = self.worlds_after_unexpected(step, seen);
            self.taint(step, seen);
        }
        for node in unexpected_members {
            self.nodes.taint(node);
        }
        self.update_processes(step, seen);
        if let Step::Start { node, .. } | Step::Save { node } = step
            && let Some(node) = self.nodes.get_mut(*node)
        {
            node.guard_applied = guard_applied;
        }
        let mut kept: Vec<World> = Vec::new();
        for world in worlds {
            if kept.len() < WORLDS_MAX && !kept.contains(&world) {
                kept.push(world);
            }
        }
        self.worlds = kept;
    }

    /// Assigns the log index in the last call's response to the entry that the call committed, if any.
    pub fn committed_at(&mut self, index: u64) {
        for world in self.worlds.iter_mut().filter(|world| world.fresh) {
            let unplaced = world.log.iter_mut().rev();
            for entry in unplaced.take_while(|entry| entry.index.is_none()) {
                entry.index = Some(index);
                // A leader may have rotated the key on startup after the call, so search backward until reaching an
                // entry that is known to be in the log.
                if entry.certain {
                    break;
                }
            }
        }
    }

    /// Records the log indexes of the encryption entries that were committed while the cluster was set up, in log
    /// order.
    pub fn started_at(&mut self, indexes: &[u64]) {
        for world in &mut self.worlds {
            for (entry, index) in world.log.iter_mut().zip(indexes) {
                entry.index = Some(*index);
            }
        }
    }

    /// Records that a starting process reports its on-disk state at log index `applied`, which means that it will
    /// replay later entries. This takes effect at the next observed start.
    pub fn resumed_at(&mut self, node: u16, applied: u64) {
        if let Some(node) = self.nodes.get_mut(node) {
            node.resumed_at = Some(applied);
        }
    }

    /// Records a committed entry that halts every process that applies it, now and after every restart.
    pub fn observe_halting_entry(&mut self) {
        self.worlds.iter_mut().for_each(apply::commit_unappliable);
    }

    /// Records whether a node reports keys and enabled phases. Whatever it reports must be committed. The absence of
    /// a key or phase proves nothing, because the node may be lagging.
    pub fn observe_keys(&mut self, keys: bool, storage_cutover: bool, raft_cutover: bool) {
        let shows = |world: &World| {
            (!keys || world.bootstrapped())
                && (!storage_cutover || world.storage_phase())
                && (!raft_cutover || world.raft_phase())
        };
        if self.worlds.iter().any(shows) {
            self.worlds.retain(shows);
        }
    }

    /// Returns the possible cluster states after an outcome that the model did not allow.
    fn worlds_after_unexpected(&self, step: &Step, seen: &Observation) -> Vec<World> {
        let changed = !matches!(seen.outcome, Outcome::Refused(_) | Outcome::Failed);
        let mut worlds: Vec<World> = Vec::new();
        if changed && let Step::Call { call, .. } = step {
            worlds.extend(self.worlds.iter().map(|world| {
                let mut world = world.clone();
                apply::force(&mut world, &self.nodes, *call);
                world
            }));
        }
        if seen.outcome == Outcome::Accepted
            && let Step::Member {
                change,
                node,
                collides,
                ..
            } = step
        {
            worlds.extend(self.worlds.iter().map(|world| {
                let mut world = world.clone();
                apply::force_member(&mut world, *change, *node, *collides);
                world
            }));
        }
        let keep = worlds.is_empty() || seen.outcome == Outcome::Indeterminate;
        if keep {
            worlds.extend(self.worlds.iter().cloned());
        }
        worlds
    }

    fn taint(&mut self, step: &Step, seen: &Observation) {
        let has_failed = matches!(seen.outcome, Outcome::Refused(_) | Outcome::Halts(_));
        match step {
            Step::Start { node, tampers, .. } if has_failed && tampers.is_empty() => {
                if let Some(node) = self.nodes.get_mut(*node) {
                    node.has_failed = true;
                }
            }
            Step::Start { node, .. }
            | Step::Save { node }
            | Step::Copy { node }
            | Step::Down { node }
            | Step::Member { node, .. } => {
                self.nodes.taint(*node);
            }
            // A request that was rejected or never sent can't have changed a node.
            Step::Call { .. } if matches!(seen.outcome, Outcome::Refused(_) | Outcome::Failed) => {}
            Step::Call { at, .. } => {
                self.nodes.taint(*at);
                let all: Vec<_> = self.worlds[0].members.keys().copied().collect();
                for node in all {
                    let keyless = !full(&self.nodes.setup(node));
                    if keyless || !self.nodes.is_up(node) {
                        self.nodes.taint(node);
                    }
                }
            }
            Step::Transfer { .. } => {}
        }
        for node in seen.members.keys() {
            self.nodes.taint(*node);
        }
    }

    /// Updates the process states, which are the same in all worlds.
    fn update_processes(&mut self, step: &Step, seen: &Observation) {
        let starts_none = matches!(
            step,
            Step::Call { .. } | Step::Down { .. } | Step::Copy { .. }
        );
        self.nodes.started = !starts_none;
        match step {
            Step::Start { node, setup, .. } => {
                self.process_started(*node, Some(*setup), &seen.outcome)
            }
            Step::Save { node } => self.process_started(*node, None, &seen.outcome),
            Step::Down { node } => self.set_state(*node, State::Down),
            Step::Call { call, send, .. } => self.nodes.requested(*call, *send, &seen.outcome),
            Step::Member {
                change,
                node,
                setup,
                ..
            } => self.changed(*change, *node, *setup, &seen.outcome),
            Step::Transfer { .. } | Step::Copy { .. } => {}
        }
        for (node, outcome) in &seen.members {
            match outcome {
                Outcome::Halts(_) => self.set_state(*node, State::Halted),
                Outcome::Refused(_) => self.set_state(*node, State::Refused),
                Outcome::Failed => self.set_state(*node, State::Down),
                _ => {}
            }
        }
    }

    fn set_state(&mut self, node: u16, state: State) {
        if let Some(node) = self.nodes.get_mut(node) {
            node.state = state;
        }
    }

    fn process_started(&mut self, node: u16, setup: Option<Setup>, outcome: &Outcome) {
        if let (Some(setup), Some(node)) = (setup, self.nodes.get_mut(node)) {
            node.setup = setup;
        }
        let state = match outcome {
            Outcome::Halts(_) => State::Halted,
            Outcome::Refused(_) => State::Refused,
            Outcome::Failed => State::Down,
            _ => State::Up,
        };
        self.set_state(node, state);
        if let Some(node) = self.nodes.get_mut(node) {
            node.resumed_at = None;
            node.has_failed &= *outcome != Outcome::Serves;
        }
    }

    fn changed(&mut self, change: MemberChange, node: u16, setup: Setup, outcome: &Outcome) {
        let Some(entry) = self.nodes.get_mut(node) else {
            return;
        };
        let taken = matches!(outcome, Outcome::Accepted | Outcome::Indeterminate);
        match change {
            MemberChange::Promote => {}
            MemberChange::Remove if taken => entry.state = State::Idle,
            MemberChange::Remove => {}
            MemberChange::AddLearner | MemberChange::AddVoter | MemberChange::Replace => {
                entry.setup = setup;
                entry.state = match outcome {
                    Outcome::Halts(_) => State::Halted,
                    _ if taken => State::Up,
                    _ => State::Idle,
                };
                // A replaced node starts over with an empty disk, so it is checked again.
                if change == MemberChange::Replace && taken {
                    (entry.tainted, entry.has_failed) = (false, false);
                }
            }
        }
    }
}

fn is_refusal(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Refused(_))
}

/// Returns whether the observed outcomes of the members match the predicted ones.
fn members_fit(members: &Members, seen: &Observation) -> bool {
    let named = members.iter().all(|(node, outcomes)| {
        let observed = seen.members.get(node).unwrap_or(&Outcome::Serves);
        outcomes.iter().any(|outcome| outcome.allows(observed))
    });
    let serves = |outcome: &Outcome| *outcome == Outcome::Serves;
    let mut others = seen.members.iter();
    named && others.all(|(node, outcome)| members.contains_key(node) || serves(outcome))
}

/// Returns the members whose observed outcome is not allowed by any case.
fn unexpected_members(cases: &[&Case], seen: &Observation) -> Vec<u16> {
    let mut nodes: Vec<u16> = seen.members.keys().copied().collect();
    nodes.extend(cases.iter().flat_map(|case| case.members.keys()));
    nodes.sort_unstable();
    nodes.dedup();
    let odd = |node: &u16| {
        let observed = seen.members.get(node).unwrap_or(&Outcome::Serves);
        !cases.iter().any(|case| match case.members.get(node) {
            Some(outcomes) => outcomes.iter().any(|outcome| outcome.allows(observed)),
            None => *observed == Outcome::Serves,
        })
    };
    nodes.retain(odd);
    nodes
}

/// Returns the cluster state that a predicted case leads to, updated with the observed outcomes.
fn after(case: &Case, before: &World, step: &Step, seen: &Observation) -> World {
    let mut world = case.next.clone();
    if let (Step::Start { node, .. } | Step::Save { node }, Outcome::Halts(_)) =
        (step, &seen.outcome)
    {
        apply::halted(&mut world, *node);
    }
    if let (Step::Start { node, .. } | Step::Save { node }, Outcome::Unknown) =
        (step, &seen.outcome)
    {
        apply::unregistered(&mut world, before, *node);
    }
    for (node, outcome) in &seen.members {
        if matches!(outcome, Outcome::Halts(_)) {
            apply::halted(&mut world, *node);
        }
    }
    world
}
