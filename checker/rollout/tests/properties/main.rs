//! Properties of the model that hold for any sequence of steps and outcomes.

use std::collections::BTreeMap;

use keyquake_rollout::{
    Call, EpochChoice, KekFile, MemberChange, Mistake, Model, Observation, Outcome, Release, Send,
    Setup, SidecarPath, Step, Tamper,
};
use proptest::prelude::*;

mod walk;

/// The numbers of initial members and of spare nodes.
const MEMBERS: u16 = 3;
const SPARES: u16 = 2;
const NODES: u16 = MEMBERS + SPARES;

const KEKS: [KekFile; 6] = [
    KekFile::Own,
    KekFile::Absent,
    KekFile::Missing,
    KekFile::Wrong,
    KekFile::Foreign,
    KekFile::GroupReadable,
];
const PATHS: [SidecarPath; 3] = [SidecarPath::On, SidecarPath::Off, SidecarPath::Undurable];
const SENDS: [Send; 5] = [
    Send::Once,
    Send::Twice,
    Send::Concurrent,
    Send::Late,
    Send::Older,
];

fn any_epoch() -> impl Strategy<Value = EpochChoice> {
    let relative = [
        EpochChoice::LOWER,
        EpochChoice::HIGHER,
        EpochChoice::HIGHEST,
    ];
    prop_oneof![
        (0..0x2_0000_u32).prop_map(EpochChoice::Number),
        prop::sample::select(relative.to_vec()),
    ]
}

fn any_setup() -> impl Strategy<Value = Setup> {
    let odd = (
        prop::sample::select(Release::ALL.to_vec()),
        any::<bool>(),
        prop::sample::select(KEKS.to_vec()),
        prop::sample::select(PATHS.to_vec()),
        any::<bool>(),
    );
    let odd = odd.prop_map(
        |(release, enabled, kek, sidecar, rotate_on_startup)| Setup {
            release,
            enabled,
            kek,
            sidecar,
            rotate_on_startup,
        },
    );
    let full = prop::sample::select(Release::ALL.to_vec()).prop_map(Setup::full);
    prop_oneof![3 => full, 1 => odd]
}

fn any_step() -> impl Strategy<Value = Step> {
    let node = 0..NODES;
    let tampers = prop::collection::vec(prop::sample::select(Tamper::ALL.to_vec()), 0..2);
    let start = (node.clone(), any_setup(), tampers, any::<bool>());
    let call = (
        prop::sample::select(Call::ALL.to_vec()),
        node.clone(),
        any::<bool>(),
        prop::sample::select(SENDS.to_vec()),
        prop::option::weighted(0.2, any_epoch()),
        prop::option::weighted(0.1, prop::sample::select(Mistake::ALL.to_vec())),
        any::<bool>(),
        prop::collection::vec(node.clone(), 0..2),
    );
    let member = (
        prop::sample::select(MemberChange::ALL.to_vec()),
        node.clone(),
        any_setup(),
        any::<bool>(),
        any::<bool>(),
    );
    prop_oneof![
        4 => start.prop_map(|(node, setup, tampers, was_serving)| Step::Start {
            node,
            setup,
            tampers,
            cloned: None,
            was_serving,
        }),
        1 => node.clone().prop_map(|node| Step::Save { node }),
        1 => node.clone().prop_map(|node| Step::Copy { node }),
        1 => node.clone().prop_map(|node| Step::Down { node }),
        1 => node.prop_map(|to| Step::Transfer { to }),
        6 => call.prop_map(|(call, at, leads, send, epoch, mistake, disturbed, unreachable)| Step::Call {
            call,
            at,
            leads,
            send,
            epoch,
            mistake,
            disturbed,
            unreachable,
        }),
        1 => member.prop_map(|(change, node, setup, collides, disturbed)| Step::Member {
            change,
            node,
            setup,
            collides,
            disturbed,
        }),
    ]
}

fn any_outcome() -> impl Strategy<Value = Outcome> {
    prop::sample::select(vec![
        Outcome::Accepted,
        Outcome::Refused(None),
        Outcome::Refused(Some("not-leader".to_owned())),
        Outcome::Refused(Some("ErrKEKMismatch".to_owned())),
        Outcome::Halts(None),
        Outcome::Halts(Some("ErrKEKNotConfigured".to_owned())),
        Outcome::Serves,
        Outcome::Failed,
        Outcome::Indeterminate,
        Outcome::Unknown,
    ])
}

/// The outcome of a step, which is either the index of an expected outcome or an arbitrary outcome.
#[derive(Clone, Debug)]
enum StepOutcome {
    Expected(usize),
    Anything(Outcome, BTreeMap<u16, Outcome>),
}

fn any_step_outcome() -> impl Strategy<Value = StepOutcome> {
    let members = prop::collection::btree_map(0..NODES, any_outcome(), 0..2);
    prop_oneof![
        4 => (0..6_usize).prop_map(StepOutcome::Expected),
        1 => (any_outcome(), members).prop_map(|(outcome, members)| StepOutcome::Anything(outcome, members)),
    ]
}

/// Records one of the expected outcomes, selected by `number`.
fn observe_expected(model: &mut Model, step: &Step, number: usize) -> Observation {
    let expected = model.expect(step);
    let outcome = match &expected.outcomes[number % expected.outcomes.len()] {
        Outcome::Any => Outcome::Serves,
        outcome => outcome.clone(),
    };
    let consequences = expected.consequences(&outcome);
    let members = consequences.members.iter().filter_map(|(node, outcomes)| {
        let outcome = &outcomes[number % outcomes.len()];
        (*outcome != Outcome::Serves).then(|| (*node, outcome.clone()))
    });
    let members = members.collect();
    let seen = Observation { outcome, members };
    assert_eq!(expected.disagreements(&seen), [], "{step:?}");
    model.observe(step, &seen);
    seen
}

fn takes(model: &mut Model, step: &Step, outcome: StepOutcome) {
    match outcome {
        StepOutcome::Expected(number) => drop(observe_expected(model, step, number)),
        StepOutcome::Anything(outcome, members) => {
            model.observe(step, &Observation { outcome, members })
        }
    }
}

/// Asserts the properties that must hold after every step.
fn assert_sound(model: &Model, before: (bool, bool, bool)) {
    let (keys, storage, raft) = phases(model);
    assert!(keys || !(storage || raft), "a cutover without keys");
    assert!(
        keys >= before.0 && storage >= before.1 && raft >= before.2,
        "a phase was undone"
    );
    assert!(model.voters().len() + model.learners().len() == model.members().len());
}

fn phases(model: &Model) -> (bool, bool, bool) {
    (
        model.is_bootstrapped(),
        model.storage_cutover(),
        model.raft_cutover(),
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_outcome_leaves_a_world_and_never_undoes_a_phase(
        setup in any_setup(),
        steps in prop::collection::vec((any_step(), any_step_outcome()), 1..20),
    ) {
        let mut model = Model::new(&[setup; MEMBERS as usize], SPARES);
        for (step, outcome) in steps {
            let expected = model.expect(&step);
            prop_assert!(!expected.outcomes.is_empty());
            prop_assert!(!expected.because.is_empty());
            prop_assert_eq!(&expected, &model.expect(&step), "expectations must be deterministic");
            let before = phases(&model);
            takes(&mut model, &step, outcome);
            assert_sound(&model, before);
        }
    }

    #[test]
    fn rejected_call_changes_no_expectation(
        setup in any_setup(),
        steps in prop::collection::vec(any_step(), 0..8),
        of in prop::sample::select(Call::ALL.to_vec()),
    ) {
        let mut model = Model::new(&[setup; MEMBERS as usize], SPARES);
        for step in &steps {
            observe_expected(&mut model, step, 0);
        }
        let call = |call| Step::call(call, 0);
        // Right after a node starts, the model allows rejections caused by its pending registration. Make two read-only
        // calls first, so that this allowance has expired in both of the models that are compared.
        for _ in 0..2 {
            observe_expected(&mut model, &call(Call::Resync), 0);
        }
        let refused = Outcome::Refused(Some("not-leader".to_owned()));
        prop_assume!(model.expect(&call(of)).allows(&refused));
        let mut after = model.clone();
        after.observe(&call(of), &Observation { outcome: refused, members: BTreeMap::new() });
        for probe in Call::ALL {
            prop_assert_eq!(model.expect(&call(probe)), after.expect(&call(probe)), "{}", probe);
        }
        // The rejected call does not change which steps are legal, except that its request can now be replayed.
        let fresh = |model: &Model| {
            let late = |step: &Step| matches!(step, Step::Call { send: Send::Late | Send::Older, .. });
            model.legal().into_iter().filter(|step| !late(step)).collect::<Vec<_>>()
        };
        prop_assert_eq!(fresh(&model), fresh(&after));
    }

    #[test]
    fn random_schedules_keep_a_majority_and_destroy_nothing(
        picks in prop::collection::vec((any::<prop::sample::Index>(), 0..6_usize), 1..24),
    ) {
        let mut model = Model::new(&[Setup::bare(Release::R6A); MEMBERS as usize], SPARES);
        for (pick, number) in picks {
            let legal = model.legal();
            prop_assert_eq!(&legal, &model.legal(), "legal steps must be deterministic");
            prop_assert!(!legal.is_empty());
            let step = pick.get(&legal);
            prop_assert_eq!(model.destroys(step), None);
            let expected = model.expect(step);
            let passive = matches!(step, Step::Down { .. } | Step::Copy { .. } | Step::Transfer { .. });
            prop_assert!(passive || !expected.outcomes.contains(&Outcome::Any), "{:?}: {:?}", step, expected);
            observe_expected(&mut model, step, number);
            prop_assert!(model.majority_applies(), "{:?}\n{:?}", step, model);
        }
    }
}

#[test]
fn an_impossible_outcome_marks_the_node_and_is_reported_once() {
    let all = Setup::full(Release::R6F);
    let mut model = Model::new(&[all; 3], 0);
    let start = Step::Start {
        node: 1,
        setup: all,
        tampers: Vec::new(),
        cloned: None,
        was_serving: true,
    };
    let refused = Observation {
        outcome: Outcome::Refused(Some("ErrLocalEpochRollback".to_owned())),
        members: BTreeMap::new(),
    };
    let wrong = model.expect(&start).disagreements(&refused);
    assert_eq!(
        (wrong.len(), wrong[0].invariant.as_str()),
        (1, "ROL-RESTART")
    );
    model.observe(&start, &refused);
    assert!(model.is_tainted(1) && !model.is_tainted(0));
    // The earlier failure excuses neither another one, nor an exit.
    assert_eq!(model.expect(&start).disagreements(&refused).len(), 1);
    assert!(!model.may_halt(1));
    model.assume(&start);
    assert!(!model.is_tainted(1));
}
