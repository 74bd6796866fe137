//! Tests of the behavior that must work at every stage of a rollout.

use keyquake_rollout::{
    Call, KekFile, MemberChange, Observation, Outcome, Release, Send, Setup, Step,
};

use crate::kit::{
    ALL, Run, call, call_at, disturbed, halts, member, refused, seen, sent, start, with_kek,
};

/// The calls made over the lifetime of a cluster on the newest release.
const LIFE: [Call; 6] = [
    Call::Bootstrap,
    Call::RotateStorage,
    Call::EnableStorageEnvelope,
    Call::RotateStorage,
    Call::EnableRaftEnvelope,
    Call::RotateRaft,
];

#[test]
fn any_member_restarts_at_any_point_and_serves() {
    let mut run = Run::new(&[ALL; 3]);
    for of in LIFE {
        for node in 0..3 {
            let step = start(node, ALL);
            let expected = run.expect(&step);
            assert_eq!(
                (expected.invariant.as_str(), &expected.outcomes[..]),
                ("ROL-RESTART", &[Outcome::Serves][..])
            );
            run.assert_outcome(&step, Outcome::Serves);
            run.assert_outcome(&Step::Save { node }, Outcome::Serves);
        }
        run.assert_outcome(&call(of), Outcome::Accepted);
    }
}

#[test]
fn a_later_release_starts_where_an_earlier_one_stopped() {
    let mut run = Run::new(&[Setup::bare(Release::R5D); 3]);
    for release in &Release::ALL[1..] {
        let setup = if *release < Release::R6B {
            Setup::bare(*release)
        } else {
            Setup::full(*release)
        };
        for node in 0..3 {
            let expected = run.expect(&start(node, setup));
            assert_eq!(expected.outcomes, [Outcome::Serves], "{release}");
            run.assert_outcome(&start(node, setup), Outcome::Serves);
        }
        let calls: &[Call] = match release {
            Release::R6B => &[Call::Bootstrap],
            Release::R6C => &[Call::RotateRaft],
            Release::R6D => &[Call::EnableStorageEnvelope, Call::RotateStorage],
            Release::R6E => &[Call::EnableRaftEnvelope, Call::RotateRaft],
            _ => &[],
        };
        for of in calls {
            run.assert_outcome(&call(*of), Outcome::Accepted);
        }
    }
    assert!(run.0.raft_cutover());
}

#[test]
fn a_refused_start_consumes_no_epoch() {
    let mut run = Run::with_keys(ALL);
    let foreign = start(
        1,
        crate::kit::with_kek(ALL, keyquake_rollout::KekFile::Foreign),
    );
    for _ in 0..3 {
        run.assert_outcome(&foreign, refused("ErrKEKMismatch"));
    }
    assert_eq!(run.expect(&start(1, ALL)).outcomes, [Outcome::Serves]);
}

#[test]
fn restarted_follower_catches_up_on_missed_entries() {
    let mut run = Run::new(&[ALL; 3]);
    run.assert_outcome(&Step::Down { node: 2 }, Outcome::Serves);
    run.assert_outcome(&call(Call::Bootstrap), Outcome::Accepted);
    run.assert_outcome(&call(Call::RotateStorage), Outcome::Accepted);
    let expected = run.expect(&start(2, ALL));
    assert_eq!(expected.outcomes, [Outcome::Serves]);
    run.assert_outcome(&start(2, ALL), Outcome::Serves);
    run.assert_outcome(&call(Call::EnableStorageEnvelope), Outcome::Accepted);
}

#[test]
fn added_and_replaced_voters_can_restart() {
    let mut run = Run::in_phase(2);
    run.assert_outcome(&member(MemberChange::AddLearner, 3, ALL), Outcome::Accepted);
    run.assert_outcome(&member(MemberChange::Promote, 3, ALL), Outcome::Accepted);
    run.assert_outcome(&member(MemberChange::Replace, 2, ALL), Outcome::Accepted);
    for node in [2, 3] {
        assert_eq!(run.expect(&start(node, ALL)).outcomes, [Outcome::Serves]);
        run.assert_outcome(&start(node, ALL), Outcome::Serves);
    }
}

#[test]
fn completed_call_can_be_acknowledged_without_a_majority() {
    let alone = |run: &mut Run, of: Call| {
        run.assert_outcome(&Step::Down { node: 1 }, Outcome::Any);
        let mut step = call(of);
        if let Step::Call { unreachable, .. } = &mut step {
            *unreachable = vec![1, 2];
        }
        run.expect(&step)
    };
    for of in [
        Call::Bootstrap,
        Call::EnableStorageEnvelope,
        Call::EnableRaftEnvelope,
    ] {
        let expected = alone(&mut Run::in_phase(2), of);
        assert!(expected.allows(&Outcome::Accepted), "{expected:#?}");
        assert!(expected.consequences(&Outcome::Accepted).unchanged);
    }
    // Without a majority, no call that needs a commit is accepted.
    for (phase, of) in [
        (1, Call::EnableRaftEnvelope),
        (2, Call::RotateStorage),
        (2, Call::RegisterWriter),
    ] {
        let expected = alone(&mut Run::in_phase(phase), of);
        assert!(!expected.allows(&Outcome::Accepted), "{expected:#?}");
    }
}

#[test]
fn unappliable_request_is_rejected_by_name() {
    let foreign = crate::kit::with_kek(
        Setup::full(Release::R6B),
        keyquake_rollout::KekFile::Foreign,
    );
    let run = Run::new(&[foreign; 3]);
    run.assert_forbids(&call(Call::Bootstrap), "ROL-GATE", &[Outcome::Accepted]);
    run.assert_allows(&call(Call::Bootstrap), &[refused("kek-mismatch")]);
}

#[test]
fn late_duplicates_change_nothing_or_are_rejected() {
    let mut run = Run::in_phase(2);
    run.assert_outcome(&call(Call::RotateStorage), Outcome::Accepted);
    for of in [
        Call::Bootstrap,
        Call::EnableStorageEnvelope,
        Call::EnableRaftEnvelope,
        Call::RotateStorage,
    ] {
        let late = sent(of, Send::Late);
        assert!(run.expect(&late).unchanged, "{of}");
        run.assert_allows(&late, &[Outcome::Accepted, Outcome::Refused(None)]);
    }
}

#[test]
fn call_may_commit_before_its_leader_is_killed() {
    let mut run = Run::new(&[ALL; 3]);
    run.assert_outcome(&Step::Down { node: 0 }, Outcome::Accepted);
    run.assert_outcome(&disturbed(call(Call::Bootstrap)), Outcome::Indeterminate);
    assert!(run.0.may_be_bootstrapped() && !run.0.is_bootstrapped());
}

#[test]
fn lost_response_keeps_both_outcomes_until_one_is_observed() {
    let mut run = Run::new(&[ALL; 3]);
    let step = disturbed(call(Call::Bootstrap));
    run.assert_outcome(&step, Outcome::Indeterminate);
    assert!(!run.0.is_bootstrapped());
    let rotate = call(Call::RotateStorage);
    run.assert_allows(&rotate, &[Outcome::Accepted, refused("not-bootstrapped")]);
    run.assert_outcome(&rotate, Outcome::Accepted);
    assert!(run.0.is_bootstrapped());
}

#[test]
fn reported_keys_resolve_an_indeterminate_call() {
    let step = disturbed(call(Call::EnableStorageEnvelope));
    let mut run = Run::with_keys(ALL);
    run.assert_outcome(&step, Outcome::Indeterminate);
    // A node that reports no storage encryption proves nothing, because it may be lagging.
    run.0.observe_keys(true, false, false);
    assert!(!run.0.storage_cutover());
    run.0.observe_keys(true, true, false);
    assert!(run.0.storage_cutover());
    // A report that contradicts every possible cluster state is ignored.
    run.0.observe_keys(true, true, true);
    assert!(!run.0.raft_cutover() && run.0.storage_cutover());
}

#[test]
fn halted_members_prove_that_a_call_committed() {
    let old = Setup::bare(Release::R6A);
    let mut run = Run::new(&[Setup::full(Release::R6B), old, old]);
    let halted = halts("ErrKEKNotConfigured");
    let members = [(1, halted.clone()), (2, halted)];
    run.assert_outcomes(&call(Call::Bootstrap), Outcome::Indeterminate, &members);
    // There was no response, but the members halted at the entry, so it was committed.
    assert!(run.0.is_bootstrapped());
}

#[test]
fn leadership_may_move_before_any_call() {
    let mut run = Run::new(&[ALL; 3]);
    run.assert_outcome(&call(Call::Bootstrap), refused("not-leader"));
    assert!(!run.0.is_bootstrapped());
    let mut run = Run::in_phase(1);
    run.assert_outcome(&Step::Transfer { to: 2 }, Outcome::Accepted);
    run.assert_outcome(&call(Call::EnableRaftEnvelope), refused("not-leader"));
    assert!(!run.0.raft_cutover());
    run.assert_outcome(&call(Call::EnableRaftEnvelope), Outcome::Accepted);
}

#[test]
fn unappliable_entry_halts_every_restart() {
    let mut run = Run::with_keys(ALL);
    let second = call(Call::Bootstrap);
    // A second bootstrap may be a no-op or be rejected, but must not halt a node.
    let seen = Observation {
        outcome: Outcome::Halts(None),
        members: [(0, Outcome::Halts(None)), (2, Outcome::Halts(None))].into(),
    };
    let wrong = run.expect(&second).disagreements(&seen);
    assert_eq!(wrong[0].invariant.as_str(), "ROL-IDEMPOTENT", "{wrong:#?}");
    run.0.observe(&second, &seen);
    assert!(run.0.is_stalled() && !run.0.outage_by_design());
    for node in 0..3 {
        // A node that has not reached the entry yet may halt at any time.
        assert!(run.0.may_halt(node) || node != 1, "n{}", node + 1);
        let expected = run.expect(&start(node, ALL));
        assert_eq!(expected.invariant.as_str(), "ROL-HALT", "{expected:#?}");
        assert!(expected.allows(&halts("ErrEncryptionApply")));
    }
    // If the log has no unappliable entry, a node that halts on startup violates ROL-RESTART.
    let run = Run::with_keys(ALL);
    run.assert_forbids(&start(1, ALL), "ROL-RESTART", &[Outcome::Halts(None)]);
}

#[test]
fn a_node_that_missed_a_halting_commit_may_serve() {
    let mut run = Run::with_keys(ALL);
    let seen = Observation {
        outcome: Outcome::Halts(None),
        members: [(0, Outcome::Halts(None))].into(),
    };
    run.0.observe(&call(Call::Bootstrap), &seen);
    run.assert_allows(&start(1, ALL), &[Outcome::Serves]);
    run.assert_forbids(&start(0, ALL), "ROL-HALT", &[Outcome::Serves]);
}

#[test]
fn a_call_that_was_never_sent_leaves_the_node_checked() {
    let mut run = Run::with_keys(ALL);
    run.0
        .observe(&call_at(Call::RotateStorage, 0), &seen(Outcome::Failed));
    run.assert_forbids(&start(0, ALL), "ROL-RESTART", &[Outcome::Halts(None)]);
}

#[test]
fn cutover_may_be_committed_if_a_node_crashes_before_the_response() {
    for node in [0, 1] {
        let mut model = keyquake_rollout::Model::new(&[Setup::full(Release::R6F); 3], 1);
        model.assume(&call(Call::Bootstrap));
        model.assume(&Step::Down { node });
        let lost = seen(Outcome::Indeterminate);
        model.observe(&disturbed(call(Call::EnableStorageEnvelope)), &lost);
        model.observe_keys(true, true, false);
        let incapable = member(MemberChange::AddLearner, 3, Setup::bare(Release::R6F));
        assert!(
            !model
                .expect(&incapable)
                .outcomes
                .contains(&Outcome::Accepted)
        );
    }
}

#[test]
fn a_node_must_still_start_after_an_unexpected_outcome() {
    let mut run = Run::in_phase(1);
    let wrong_key = with_kek(ALL, KekFile::Foreign);
    assert!(!run.expect(&start(1, wrong_key)).allows(&Outcome::Serves));
    run.0.observe(&start(1, wrong_key), &seen(Outcome::Serves));
    let expected = run.expect(&start(1, ALL));
    assert!(expected.allows(&Outcome::Serves));
    assert!(!expected.allows(&refused("panic")) && !expected.allows(&Outcome::Halts(None)));
}
