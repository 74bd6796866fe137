//! Lists the possible next steps for randomly generated schedules.

use crate::call::Call;
use crate::expectation::Expectation;
use crate::model::Model;
use crate::nodes::{State, full};
use crate::outcome::{Observation, Outcome};
use crate::release::Release;
use crate::setup::{KekFile, Setup, SidecarPath};
use crate::step::{MemberChange, Send, Step, Tamper};

/// The ways to send a request: once, twice, concurrently, or as a replay of an earlier request.
const SENDS: [Send; 5] = [
    Send::Once,
    Send::Twice,
    Send::Concurrent,
    Send::Late,
    Send::Older,
];

/// The kinds of tampering that are safe on a release with startup guards. A guard rejects each of them, and each can
/// be undone.
const TAMPERS: [Tamper; 4] = [
    Tamper::SidecarRemoved,
    Tamper::SidecarOlder,
    Tamper::SidecarCorrupt,
    Tamper::SidecarEpochLast,
];

impl Model {
    /// Returns the safe next steps, in a deterministic order.
    ///
    /// None of these steps is destructive by design or leaves less than a majority of the voters running. The `at`
    /// field of a call is a placeholder node that could be the leader, and the caller replaces it with the actual
    /// leader.
    pub fn legal(&self) -> Vec<Step> {
        let mut steps = self.candidates();
        steps.retain(|step| self.is_safe_step(step));
        steps
    }

    /// Returns the candidate next steps, in a deterministic order.
    ///
    /// [`Model::is_safe_step`] filters out the unsafe ones. Calling it only for the few steps that were sampled is
    /// cheaper than calling [`Model::legal`].
    pub fn candidates(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        let known = u16::try_from(self.nodes.nodes.len()).unwrap_or(u16::MAX);
        for node in 0..known {
            let member = self.members().contains(&node);
            if member && !self.is_tainted(node) {
                self.starts(node, &mut steps);
                self.leave(node, &mut steps);
            } else if !member {
                self.join(node, &mut steps);
            }
        }
        self.calls(&mut steps);
        steps
    }

    /// Returns whether the step is non-destructive and leaves a working majority for each of its allowed outcomes.
    pub fn is_safe_step(&self, step: &Step) -> bool {
        if self.destroys(step).is_some() {
            return false;
        }
        let expected = self.expect(step);
        if expected.outcomes.contains(&Outcome::Any)
            && !matches!(
                step,
                Step::Down { .. } | Step::Copy { .. } | Step::Transfer { .. }
            )
        {
            return false;
        }
        let stopped = match step {
            Step::Start { node, .. }
            | Step::Save { node }
            | Step::Down { node }
            | Step::Member { node, .. } => Some(*node),
            Step::Call { .. } | Step::Copy { .. } | Step::Transfer { .. } => None,
        };
        // The stopped node is unavailable for a while, regardless of the outcome.
        let others = self.worlds.iter().all(|world| {
            world.is_majority(|voter| {
                self.is_up(voter) && !self.is_tainted(voter) && stopped != Some(voter)
            })
        });
        // A rejected call can't make a node exit.
        let calls = matches!(step, Step::Call { .. });
        let nothing = |o: &Outcome| calls && matches!(o, Outcome::Refused(_) | Outcome::Failed);
        let mut outcomes = expected.outcomes.iter().filter(|outcome| !nothing(outcome));
        others && outcomes.all(|outcome| self.majority_remains(step, &expected, outcome))
    }

    /// Returns whether a working majority remains after this outcome, even if every member that is allowed to exit
    /// does.
    fn majority_remains(&self, step: &Step, expected: &Expectation, outcome: &Outcome) -> bool {
        let ends = |(node, outcomes): (u16, Vec<Outcome>)| {
            let end = outcomes.into_iter().find(|o| *o != Outcome::Serves)?;
            Some((node, end))
        };
        let seen = Observation {
            outcome: outcome.clone(),
            members: expected
                .consequences(outcome)
                .members
                .into_iter()
                .filter_map(ends)
                .collect(),
        };
        let mut next = self.clone();
        next.observe(step, &seen);
        next.majority_applies()
    }

    fn starts(&self, node: u16, steps: &mut Vec<Step>) {
        let Some(entry) = self.nodes.get(node) else {
            return;
        };
        let start = |setup: Setup, tampers: &[Tamper]| Step::Start {
            node,
            setup,
            tampers: tampers.to_vec(),
            cloned: None,
            was_serving: entry.state == State::Up,
        };
        if entry.state == State::Up {
            steps.push(Step::Down { node });
            steps.push(Step::Save { node });
            steps.push(Step::Copy { node });
            if self.voters().contains(&node) {
                steps.push(Step::Transfer { to: node });
            }
        }
        let tampered = self
            .worlds
            .iter()
            .any(|world| world.disk(node).is_some_and(|disk| disk.before.is_some()));
        if tampered && entry.state == State::Refused {
            // The tampered files must be restored before any other start.
            let full = Setup::full(entry.setup.release.max(Release::R6C));
            steps.push(start(full, &[Tamper::Undone]));
            return;
        }
        let mut setups = vec![entry.setup];
        for setup in neighbouring_setups(&entry.setup) {
            if !setups.contains(&setup) {
                setups.push(setup);
            }
        }
        steps.extend(setups.into_iter().map(|setup| start(setup, &[])));
        if entry.setup.release >= Release::R6D && full(&entry.setup) && self.is_bootstrapped() {
            let saved = |tamper| tamper != Tamper::SidecarOlder || self.has_copy(node);
            let tampers = TAMPERS.into_iter().filter(|tamper| saved(*tamper));
            steps.extend(tampers.map(|tamper| start(entry.setup, &[tamper])));
        }
    }

    fn has_copy(&self, node: u16) -> bool {
        let mut worlds = self.worlds.iter();
        worlds.all(|world| world.disk(node).is_some_and(|disk| disk.saved.is_some()))
    }

    fn leave(&self, node: u16, steps: &mut Vec<Step>) {
        let Some(setup) = self.setup(node) else {
            return;
        };
        let full = full_setup(setup.release);
        if self.learners().contains(&node) {
            steps.push(change(MemberChange::Promote, node, setup));
        }
        if self.voters().len() > 3 || self.learners().contains(&node) {
            steps.push(change(MemberChange::Remove, node, setup));
        }
        if self.voters().contains(&node) {
            steps.push(change(MemberChange::Replace, node, full));
        }
    }

    fn join(&self, node: u16, steps: &mut Vec<Step>) {
        let newest = self
            .members()
            .into_iter()
            .filter_map(|node| self.setup(node));
        let Some(release) = newest.map(|setup| setup.release).max() else {
            return;
        };
        let mut setups = vec![full_setup(release), Setup::bare(release)];
        setups.dedup();
        for setup in setups {
            for how in [MemberChange::AddLearner, MemberChange::AddVoter] {
                steps.push(change(how, node, setup));
            }
        }
    }

    fn calls(&self, steps: &mut Vec<Step>) {
        let Some(at) = self.voters().into_iter().find(|node| self.is_up(*node)) else {
            return;
        };
        let has_lifecycle = self
            .nodes
            .nodes
            .iter()
            .any(|node| node.setup.release >= Release::R9);
        for call in Call::ALL
            .into_iter()
            .filter(|call| has_lifecycle || !call.is_lifecycle())
        {
            for send in SENDS {
                if send.is_earlier() && self.nodes.earlier(call, send).is_none() {
                    continue;
                }
                let mut step = Step::call(call, at);
                if let Step::Call { send: how, .. } = &mut step {
                    *how = send;
                }
                steps.push(step);
            }
        }
    }
}

fn change(change: MemberChange, node: u16, setup: Setup) -> Step {
    Step::Member {
        change,
        node,
        setup,
        collides: false,
        disturbed: false,
    }
}

/// Returns a setup with the encryption flags set, if the release supports them.
fn full_setup(release: Release) -> Setup {
    match release {
        Release::R5D | Release::R6A => Setup::bare(release),
        release => Setup::full(release),
    }
}

/// Returns the setups that differ by one change: the next or previous release, a toggled flag, or an unusable KEK or
/// sidecar path. A release is never given flags that it might not support.
fn neighbouring_setups(setup: &Setup) -> Vec<Setup> {
    let at = Release::ALL
        .iter()
        .position(|release| *release == setup.release);
    let at = at.unwrap_or_default();
    let near = [at.checked_add(1), at.checked_sub(1)]
        .into_iter()
        .flatten()
        .filter_map(|at| Release::ALL.get(at));
    let on = |release: Release| match release {
        Release::R5D | Release::R6A => Setup::bare(release),
        release => Setup { release, ..*setup },
    };
    let mut setups: Vec<_> = near.map(|release| on(*release)).collect();
    if setup.release < Release::R6B {
        setups.push(Setup::full(Release::R6B));
        return setups;
    }
    setups.push(Setup::full(setup.release));
    setups.push(Setup {
        enabled: !setup.enabled,
        ..*setup
    });
    for kek in [
        KekFile::Absent,
        KekFile::Missing,
        KekFile::Wrong,
        KekFile::Foreign,
        KekFile::GroupReadable,
    ] {
        setups.push(Setup { kek, ..*setup });
    }
    setups.push(Setup {
        sidecar: SidecarPath::Undurable,
        ..*setup
    });
    if setup.release >= Release::R6F || setup.rotate_on_startup {
        setups.push(Setup {
            rotate_on_startup: !setup.rotate_on_startup,
            ..*setup
        });
    }
    setups
}
