//! Checks the model's properties on every short sequence of steps, with every possible outcome.

use keyquake_rollout::{Call, Model, Outcome, Release, Setup, Step};

use crate::{assert_sound, observe_expected, phases};

const SETUPS: [Setup; 4] = [
    Setup::bare(Release::R6A),
    Setup::full(Release::R6B),
    Setup::full(Release::R6D),
    Setup::full(Release::R6F),
];

fn call(call: Call, disturbed: bool) -> Step {
    let mut step = Step::call(call, 0);
    if let Step::Call { disturbed: is, .. } = &mut step {
        *is = disturbed;
    }
    step
}

fn steps() -> Vec<Step> {
    let calls: Vec<_> = Call::ALL
        .into_iter()
        .filter(|of| *of != Call::Resync)
        .collect();
    let mut steps: Vec<_> = calls.iter().map(|of| call(*of, false)).collect();
    steps.push(call(Call::Bootstrap, true));
    for node in [0, 2] {
        steps.push(Step::Down { node });
        steps.extend(SETUPS.map(|setup| Step::Start {
            node,
            setup,
            tampers: Vec::new(),
            cloned: None,
            was_serving: true,
        }));
    }
    steps
}

/// Checks all sequences of `depth` steps, and returns how many there were.
fn walk(model: &Model, steps: &[Step], depth: usize) -> usize {
    if depth == 0 {
        return 1;
    }
    let mut courses = 0;
    for step in steps {
        let expected = model.expect(step);
        let mut kinds = Vec::new();
        for (number, outcome) in expected.outcomes.iter().enumerate() {
            // Explore one outcome of each kind, because rejections differ only in their error name.
            let kind = std::mem::discriminant(outcome);
            if kinds.contains(&kind) {
                continue;
            }
            kinds.push(kind);
            let call = matches!(step, Step::Call { .. });
            if call && matches!(outcome, Outcome::Refused(_) | Outcome::Failed) {
                assert!(
                    expected.consequences(outcome).unchanged,
                    "{step:?}: {outcome}"
                );
            }
            let mut next = model.clone();
            let seen = observe_expected(&mut next, step, number);
            assert_sound(&next, phases(model));
            assert_one_cause(model, &next, step, &seen.outcome);
            courses += walk(&next, steps, depth - 1);
        }
    }
    courses
}

/// Asserts that an accepted call has taken effect, and that a rejected or failed Raft cutover has not.
fn assert_one_cause(before: &Model, after: &Model, step: &Step, outcome: &Outcome) {
    let (keys, storage, raft) = phases(after);
    if let (Step::Call { call, .. }, Outcome::Accepted) = (step, outcome) {
        assert!(keys, "{call}");
        assert!(storage || *call != Call::EnableStorageEnvelope);
        assert!(raft || *call != Call::EnableRaftEnvelope);
    }
    let raft_call = matches!(
        step,
        Step::Call {
            call: Call::EnableRaftEnvelope,
            ..
        }
    );
    let refused = matches!(outcome, Outcome::Refused(_) | Outcome::Failed);
    if raft_call && refused {
        assert_eq!(raft, before.raft_cutover(), "{step:?}: {outcome}");
    }
}

#[test]
fn every_sequence_of_three_steps_is_sound() {
    let steps = steps();
    let mut courses = 0;
    for setup in SETUPS {
        let model = Model::new(&[setup; 3], 0);
        courses += walk(&model, &steps, 3);
    }
    assert!(courses > 10_000, "{courses}");
}
