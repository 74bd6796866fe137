//! Tests of deliberately invalid requests.

use keyquake_rollout::{
    Call, EpochChoice, MemberChange, Mistake, Outcome, Release, Send, Setup, Step, Tamper,
};

use crate::kit::{ALL, Run, call, member, refused, sent, start, tampered};

fn with_epoch(of: Call, choice: EpochChoice) -> Step {
    let mut step = call(of);
    if let Step::Call { epoch, .. } = &mut step {
        *epoch = Some(choice);
    }
    step
}

fn with_mistake(of: Call, what: Mistake) -> Step {
    let mut step = call(of);
    if let Step::Call { mistake, .. } = &mut step {
        *mistake = Some(what);
    }
    step
}

/// The calls whose request includes the proposer's epoch.
const PROPOSALS: [Call; 4] = [
    Call::RotateStorage,
    Call::RotateRaft,
    Call::EnableStorageEnvelope,
    Call::EnableRaftEnvelope,
];

#[test]
fn rejects_epoch_that_the_proposer_does_not_have() {
    let run = Run::with_keys(ALL);
    for of in PROPOSALS {
        for epoch in [EpochChoice::HIGHER, EpochChoice::HIGHEST] {
            let step = with_epoch(of, epoch);
            run.assert_refused(&step, "ROL-GATE", "epoch-not-registered");
        }
        let wide = with_epoch(of, 0x1_0000.into());
        run.assert_refused(&wide, "ROL-REFUSE", "invalid-argument");
        // The node is registered with epoch 0, and no epoch is lower.
        let lower = with_epoch(of, EpochChoice::LOWER);
        run.assert_allows(
            &lower,
            &[Outcome::Accepted, refused("epoch-behind-registry")],
        );
    }
    // If the encryption phase is already enabled, the store may accept the call without checking its epoch.
    let step = with_epoch(Call::EnableStorageEnvelope, EpochChoice::HIGHER);
    Run::in_phase(1).assert_allows(&step, &[Outcome::Accepted]);
}

#[test]
fn rejects_lower_epoch_after_a_restart_under_the_key() {
    let mut run = Run::with_keys(ALL);
    let lower = [
        (Call::RotateStorage, "ROL-GATE"),
        (Call::EnableStorageEnvelope, "ROL-GATE"),
        (Call::RegisterWriter, "ROL-GATE"),
    ];
    let restart = |run: &mut Run| {
        run.assert_outcome(&start(0, ALL), Outcome::Serves);
        run.assert_outcome(&call(Call::Resync), Outcome::Accepted);
    };
    let assert_lower = |run: &Run| {
        for (of, invariant) in lower {
            let step = with_epoch(of, EpochChoice::LOWER);
            run.assert_refused(&step, invariant, "epoch-behind-registry");
        }
    };
    restart(&mut run);
    assert_lower(&run);
    // A key rotation resets the epochs.
    run.assert_outcome(&call(Call::RotateStorage), Outcome::Accepted);
    let step = with_epoch(Call::RotateStorage, EpochChoice::LOWER);
    run.assert_allows(&step, &[Outcome::Accepted]);
    restart(&mut run);
    assert_lower(&run);
}

#[test]
fn joined_node_has_epoch_zero_until_it_restarts() {
    for (choice, invariant) in [
        (EpochChoice::LOWER, "ROL-GATE"),
        (0.into(), "ROL-IDEMPOTENT"),
    ] {
        let mut step = with_epoch(Call::RegisterWriter, choice);
        if let Step::Call { at, .. } = &mut step {
            *at = 3;
        }
        let mut run = Run::with_keys(ALL);
        run.assert_outcome(&member(MemberChange::AddVoter, 3, ALL), Outcome::Accepted);
        run.assert_outcome(&call(Call::Resync), Outcome::Accepted);
        run.assert_allows(&step, &[Outcome::Accepted]);
        run.assert_outcome(&start(3, ALL), Outcome::Serves);
        run.assert_outcome(&call(Call::Resync), Outcome::Accepted);
        run.assert_refused(&step, invariant, "epoch-behind-registry");
    }
}

#[test]
fn registering_a_higher_epoch_is_destructive() {
    let run = Run::with_keys(ALL);
    for epoch in [EpochChoice::HIGHER, EpochChoice::HIGHEST, 7.into()] {
        let step = with_epoch(Call::RegisterWriter, epoch);
        assert!(run.0.destroys(&step).is_some(), "{epoch}");
    }
    let lower = with_epoch(Call::RegisterWriter, EpochChoice::LOWER);
    assert_eq!(run.0.destroys(&lower), None);
}

#[test]
fn invalid_requests_are_rejected_by_name() {
    let run = Run::with_keys(ALL);
    for of in [Call::RotateStorage, Call::RotateRaft] {
        for (mistake, name) in [
            (Mistake::UsedKeyId, "key-id-used"),
            (Mistake::ForeignKek, "kek-mismatch"),
        ] {
            run.assert_refused(&with_mistake(of, mistake), "ROL-GATE", name);
        }
    }
    let run = Run::new(&[Setup::full(Release::R6B); 3]);
    for (mistake, name) in [
        (Mistake::ForeignKek, "kek-mismatch"),
        (Mistake::LaterEpoch, "writer-batch"),
    ] {
        run.assert_refused(&with_mistake(Call::Bootstrap, mistake), "ROL-GATE", name);
    }
}

#[test]
fn an_older_request_changes_nothing() {
    let mut run = Run::with_keys(ALL);
    let older = sent(Call::RotateStorage, Send::Older);
    run.assert_outcome(&call(Call::RotateStorage), Outcome::Accepted);
    assert!(
        !run.0.legal().contains(&older),
        "only one request has been sent"
    );
    run.assert_outcome(&call(Call::RotateStorage), Outcome::Accepted);
    assert!(run.0.legal().contains(&older));
    let expected = run.expect(&older);
    assert!(expected.unchanged && expected.allows(&Outcome::Accepted));
    assert!(expected.allows(&refused("epoch-behind-registry")));
}

#[test]
fn a_sidecar_copied_from_a_running_node_is_refused_once_keys_have_changed() {
    let mut run = Run::in_phase(1);
    let older = tampered(1, ALL, &[Tamper::SidecarOlder]);
    run.assert_outcome(&Step::Copy { node: 1 }, Outcome::Accepted);
    // The copy may be missing the entry that was committed just before.
    run.assert_allows(
        &older,
        &[Outcome::Serves, refused("ErrSidecarBehindRaftLog")],
    );
    run.assert_outcome(&call(Call::RotateStorage), Outcome::Accepted);
    run.assert_refused(&older, "ROL-REFUSE", "ErrSidecarBehindRaftLog");
    // The node has acknowledged more entries than the copy contains, and no guard can detect that.
    let mut run = Run::in_phase(1);
    run.assert_outcome(&Step::Copy { node: 1 }, Outcome::Accepted);
    let older = tampered(1, ALL, &[Tamper::DataOlder]);
    assert!(run.0.destroys(&older).is_some());
    run.assert_outcome(&start(1, ALL), Outcome::Serves);
    run.assert_refused(&older, "ROL-REFUSE", "ErrLocalEpochRollback");
}
