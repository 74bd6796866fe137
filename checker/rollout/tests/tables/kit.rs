//! Helpers to build steps and record their outcomes in a model.

use std::collections::BTreeMap;

use keyquake_rollout::{
    Call, Expectation, KekFile, MemberChange, Model, Observation, Outcome, Release, Send, Setup,
    Step, Tamper,
};

pub const ALL: Setup = Setup::full(Release::R6F);
pub const KEK_NOT_CONFIGURED: &str = "ErrKEKNotConfigured";

pub fn unflagged(setup: Setup) -> Setup {
    Setup {
        enabled: false,
        ..setup
    }
}

pub fn with_kek(setup: Setup, kek: KekFile) -> Setup {
    Setup { kek, ..setup }
}

/// Returns a fault-free call to the leader at node 0.
pub fn call(call: Call) -> Step {
    call_at(call, 0)
}

pub fn call_at(call: Call, at: u16) -> Step {
    Step::call(call, at)
}

pub fn sent(of: Call, how: Send) -> Step {
    let mut step = call(of);
    if let Step::Call { send, .. } = &mut step {
        *send = how;
    }
    step
}

pub fn disturbed(mut step: Step) -> Step {
    match &mut step {
        Step::Call { disturbed, .. } | Step::Member { disturbed, .. } => *disturbed = true,
        _ => panic!("{step:?} has no response to lose"),
    }
    step
}

pub fn start(node: u16, setup: Setup) -> Step {
    tampered(node, setup, &[])
}

pub fn tampered(node: u16, setup: Setup, tampers: &[Tamper]) -> Step {
    Step::Start {
        node,
        setup,
        tampers: tampers.to_vec(),
        cloned: None,
        was_serving: true,
    }
}

pub fn member(change: MemberChange, node: u16, setup: Setup) -> Step {
    Step::Member {
        change,
        node,
        setup,
        collides: false,
        disturbed: false,
    }
}

pub fn refused(name: &str) -> Outcome {
    Outcome::Refused(Some(name.to_owned()))
}

pub fn halts(name: &str) -> Outcome {
    Outcome::Halts(Some(name.to_owned()))
}

pub fn seen(outcome: Outcome) -> Observation {
    Observation {
        outcome,
        members: BTreeMap::new(),
    }
}

/// A model with test helpers.
pub struct Run(pub Model);

impl Run {
    pub fn new(setups: &[Setup]) -> Self {
        Self(Model::new(setups, 2))
    }

    /// Creates a bootstrapped cluster of three nodes with this setup.
    pub fn with_keys(setup: Setup) -> Self {
        let mut run = Self::new(&[setup; 3]);
        run.assert_outcome(&call(Call::Bootstrap), Outcome::Accepted);
        run
    }

    /// Creates a cluster of three nodes with storage encryption (phase 1), or also Raft log encryption (phase 2).
    pub fn in_phase(phase: u8) -> Self {
        let mut run = Self::with_keys(ALL);
        run.assert_outcome(&call(Call::EnableStorageEnvelope), Outcome::Accepted);
        if phase > 1 {
            run.assert_outcome(&call(Call::EnableRaftEnvelope), Outcome::Accepted);
        }
        run
    }

    /// Asserts that the outcome of the step is allowed, and records it.
    pub fn assert_outcome(&mut self, step: &Step, outcome: Outcome) {
        self.assert_outcomes(step, outcome, &[]);
    }

    /// Asserts that the outcomes of the step and of the members are allowed, and records them.
    pub fn assert_outcomes(&mut self, step: &Step, outcome: Outcome, members: &[(u16, Outcome)]) {
        let expected = self.0.expect(step);
        let seen = Observation {
            outcome,
            members: members.iter().cloned().collect(),
        };
        let wrong = expected.disagreements(&seen);
        assert!(wrong.is_empty(), "{step:?}\n{wrong:#?}\n{expected:#?}");
        self.0.observe(step, &seen);
    }

    pub fn expect(&self, step: &Step) -> Expectation {
        self.0.expect(step)
    }

    /// Asserts that each of these outcomes is allowed.
    pub fn assert_allows(&self, step: &Step, outcomes: &[Outcome]) {
        let expected = self.expect(step);
        for outcome in outcomes {
            assert!(expected.allows(outcome), "{outcome}: {expected:#?}");
        }
    }

    /// Asserts that each of these outcomes violates `invariant`.
    pub fn assert_forbids(&self, step: &Step, invariant: &str, outcomes: &[Outcome]) {
        let expected = self.expect(step);
        assert_eq!(expected.invariant.as_str(), invariant, "{expected:#?}");
        for outcome in outcomes {
            assert!(!expected.allows(outcome), "{outcome}: {expected:#?}");
        }
    }

    /// Asserts that `invariant` requires the step to be rejected with this name and to change nothing.
    pub fn assert_refused(&self, step: &Step, invariant: &str, name: &str) {
        let expected = self.expect(step);
        assert_eq!(expected.invariant.as_str(), invariant, "{expected:#?}");
        assert!(expected.allows(&refused(name)), "{expected:#?}");
        assert!(!expected.allows(&Outcome::Accepted), "{expected:#?}");
        assert!(!expected.allows(&Outcome::Serves), "{expected:#?}");
        assert!(
            !expected.allows(&refused("some-other-name")),
            "{expected:#?}"
        );
        assert!(expected.unchanged, "{expected:#?}");
    }
}
