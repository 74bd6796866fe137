//! Tests of adding, promoting and removing members.

use keyquake_rollout::{Call, KekFile, MemberChange, Outcome, Release, Setup};

use crate::kit::{
    ALL, KEK_NOT_CONFIGURED, Run, call, halts, member, seen, start, unflagged, with_kek,
};

#[test]
fn before_keys_any_node_may_become_a_member() {
    for setup in [Setup::bare(Release::R5D), Setup::bare(Release::R6F), ALL] {
        let mut run = Run::new(&[ALL; 3]);
        run.assert_outcome(&member(MemberChange::AddVoter, 3, setup), Outcome::Accepted);
        assert_eq!(run.0.voters(), [0, 1, 2, 3]);
    }
}

#[test]
fn joining_node_that_cannot_apply_the_bootstrap_halts() {
    let mut run = Run::with_keys(Setup::full(Release::R6B));
    let step = member(MemberChange::AddLearner, 3, Setup::bare(Release::R6B));
    let consequences = run.expect(&step).consequences(&Outcome::Accepted);
    assert_eq!(consequences.members[&3], [halts(KEK_NOT_CONFIGURED)]);
    run.assert_outcomes(&step, Outcome::Accepted, &[(3, halts(KEK_NOT_CONFIGURED))]);
    assert!(!run.0.is_up(3));
}

#[test]
fn joining_node_with_a_foreign_kek_never_serves() {
    let step = member(MemberChange::AddLearner, 3, with_kek(ALL, KekFile::Foreign));
    let run = Run::in_phase(1);
    run.assert_allows(&step, &[Outcome::Refused(None)]);
    let consequences = run.expect(&step).consequences(&Outcome::Accepted);
    assert_eq!(consequences.members[&3], [Outcome::Halts(None)]);
}

#[test]
fn a_learner_is_promoted_only_while_it_is_capable() {
    let mut run = Run::with_keys(ALL);
    run.assert_outcome(&member(MemberChange::AddLearner, 3, ALL), Outcome::Accepted);
    run.assert_outcome(&call(Call::EnableStorageEnvelope), Outcome::Accepted);
    run.assert_outcome(&keyquake_rollout::Step::Down { node: 3 }, Outcome::Serves);
    let promote = member(MemberChange::Promote, 3, ALL);
    run.assert_forbids(&promote, "ROL-MEMBER", &[Outcome::Accepted]);
    run.assert_outcome(&start(3, ALL), Outcome::Serves);
    run.assert_outcome(&promote, Outcome::Accepted);
    assert_eq!(run.0.voters(), [0, 1, 2, 3]);
}

#[test]
fn removed_member_no_longer_blocks_the_cutover() {
    let mut run = Run::new(&[ALL, ALL, ALL, unflagged(ALL)]);
    run.assert_outcome(&call(Call::Bootstrap), Outcome::Accepted);
    let cutover = call(Call::EnableStorageEnvelope);
    run.assert_refused(&cutover, "ROL-CAPABLE", "member-not-capable");
    run.assert_outcome(&member(MemberChange::Remove, 3, ALL), Outcome::Accepted);
    run.assert_outcome(&cutover, Outcome::Accepted);
}

#[test]
fn removal_that_leaves_no_majority_is_destructive() {
    let mut run = Run::new(&[ALL; 3]);
    run.assert_outcome(&keyquake_rollout::Step::Down { node: 1 }, Outcome::Serves);
    let step = member(MemberChange::Remove, 0, ALL);
    assert!(run.0.destroys(&step).is_some());
}

#[test]
fn wrongly_admitted_node_must_halt_only_at_a_new_key_change() {
    let mut run = Run::in_phase(1);
    let join = member(MemberChange::AddLearner, 3, Setup::bare(Release::R6F));
    run.0.observe(&join, &seen(Outcome::Accepted));
    run.assert_outcomes(
        &call(Call::RegisterWriter),
        Outcome::Accepted,
        &[(3, Outcome::Serves)],
    );
    let rotation = run.expect(&call(Call::RotateStorage));
    assert_eq!(
        rotation.consequences(&Outcome::Accepted).members[&3],
        [halts(KEK_NOT_CONFIGURED)]
    );
}
