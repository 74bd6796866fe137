//! Tests of the startup guards, each of which must trigger if and only if its condition holds.

use keyquake_rollout::{
    Call, KekFile, MemberChange, Observation, Outcome, Release, Setup, SidecarPath, Step, Tamper,
};

use crate::kit::{ALL, Run, call, member, refused, start, tampered, unflagged, with_kek};

const GUARDED: [Release; 4] = [Release::R6C, Release::R6D, Release::R6E, Release::R6F];

/// Asserts that the node refuses to start with this error, and starts once the condition is removed.
fn trips(run: &mut Run, step: &Step, name: &str) {
    run.assert_refused(step, "ROL-REFUSE", name);
    run.assert_outcome(step, refused(name));
    let Step::Start {
        node,
        setup,
        tampers,
        ..
    } = step
    else {
        panic!("expected a start step");
    };
    let undone = [Tamper::Undone];
    let tampers = if tampers.is_empty() { &[][..] } else { &undone };
    let back = tampered(*node, Setup::full(setup.release), tampers);
    let expected = run.expect(&back);
    assert_eq!(expected.outcomes, [Outcome::Serves], "{expected:#?}");
    assert_eq!(expected.invariant.as_str(), "ROL-REFUSE");
    run.assert_outcome(&back, Outcome::Serves);
}

#[test]
fn a_sidecar_without_the_flag() {
    for release in GUARDED {
        let mut run = Run::with_keys(Setup::full(release));
        for kek in [KekFile::Own, KekFile::Absent] {
            let step = start(1, with_kek(unflagged(Setup::full(release)), kek));
            trips(&mut run, &step, "ErrSidecarPresentWithoutFlag");
        }
        // A node that has no sidecar may start without `--encryption-enabled`.
        let run = Run::new(&[Setup::full(release); 3]);
        let step = start(1, unflagged(Setup::full(release)));
        assert_eq!(run.expect(&step).outcomes, [Outcome::Serves]);
    }
}

#[test]
fn the_flag_without_a_kek() {
    for release in GUARDED {
        let keyless = with_kek(Setup::full(release), KekFile::Absent);
        let mut run = Run::with_keys(Setup::full(release));
        trips(&mut run, &start(1, keyless), "ErrKEKRequiredWithFlag");
        let mut run = Run::new(&[Setup::full(release); 3]);
        trips(&mut run, &start(1, keyless), "ErrKEKRequiredWithFlag");
    }
}

#[test]
fn another_clusters_kek() {
    for release in GUARDED {
        let foreign = with_kek(Setup::full(release), KekFile::Foreign);
        let mut run = Run::with_keys(Setup::full(release));
        trips(&mut run, &start(1, foreign), "ErrKEKMismatch");
        // Until keys exist, a foreign KEK is indistinguishable from the cluster's own.
        let run = Run::new(&[Setup::full(release); 3]);
        assert_eq!(run.expect(&start(1, foreign)).outcomes, [Outcome::Serves]);
    }
}

#[test]
fn an_unusable_kek_file() {
    for kek in [KekFile::Missing, KekFile::Wrong, KekFile::GroupReadable] {
        let run = Run::with_keys(ALL);
        let step = start(1, with_kek(ALL, kek));
        run.assert_allows(&step, &[Outcome::Refused(None)]);
        run.assert_forbids(&step, "ROL-REFUSE", &[Outcome::Serves]);
    }
}

#[test]
fn a_sidecar_behind_the_log() {
    let mut run = Run::with_keys(ALL);
    run.assert_outcome(&call(Call::Resync), Outcome::Accepted);
    run.assert_outcome(&Step::Save { node: 1 }, Outcome::Serves);
    run.assert_outcome(&call(Call::RotateStorage), Outcome::Accepted);
    let older = tampered(1, ALL, &[Tamper::SidecarOlder]);
    trips(&mut run, &older, "ErrSidecarBehindRaftLog");
    let removed = tampered(1, ALL, &[Tamper::SidecarRemoved]);
    trips(&mut run, &removed, "ErrSidecarBehindRaftLog");
}

/// Returns a run with rotations at indexes 11 and 16, in which a node with an older sidecar reports its state at
/// index `applied`.
fn resumed_between_rotations(applied: u64, tamper: Tamper) -> Run {
    let mut run = Run::with_keys(ALL);
    run.0.started_at(&[4]);
    run.assert_outcome(&Step::Copy { node: 1 }, Outcome::Any);
    for (of, index) in [(Call::RotateStorage, 11), (Call::RotateRaft, 16)] {
        run.assert_outcome(&call(of), Outcome::Accepted);
        run.0.committed_at(index);
    }
    // A later response does not change the indexes of the rotations.
    run.assert_outcome(&call(Call::Bootstrap), Outcome::Accepted);
    run.0.committed_at(30);
    let step = tampered(1, ALL, &[tamper]);
    run.assert_refused(&step, "ROL-REFUSE", "ErrSidecarBehindRaftLog");
    run.0.resumed_at(1, applied);
    run
}

#[test]
fn lagging_state_replays_later_entries() {
    let older = tampered(1, ALL, &[Tamper::SidecarOlder]);
    for applied in [10, 4] {
        let mut run = resumed_between_rotations(applied, Tamper::SidecarOlder);
        run.assert_outcome(&older, Outcome::Serves);
        // The node now has every key, so later starts are checked as usual.
        run.assert_outcome(&start(1, ALL), Outcome::Serves);
        run.assert_outcome(&call(Call::RotateStorage), Outcome::Accepted);
        run.assert_refused(&older, "ROL-REFUSE", "ErrSidecarBehindRaftLog");
    }
    // The state includes a rotation whose key is missing from the sidecar.
    for applied in [11, 15, 16, 99] {
        let run = resumed_between_rotations(applied, Tamper::SidecarOlder);
        run.assert_refused(&older, "ROL-REFUSE", "ErrSidecarBehindRaftLog");
    }
    // A deleted sidecar is recreated only if the bootstrap entry is replayed.
    let removed = tampered(1, ALL, &[Tamper::SidecarRemoved]);
    let run = resumed_between_rotations(3, Tamper::SidecarRemoved);
    assert!(run.expect(&removed).allows(&Outcome::Serves));
    let run = resumed_between_rotations(4, Tamper::SidecarRemoved);
    run.assert_refused(&removed, "ROL-REFUSE", "ErrSidecarBehindRaftLog");
}

#[test]
fn the_gap_may_hold_the_raft_cutover() {
    let mut run = Run::in_phase(1);
    run.assert_outcome(&Step::Save { node: 1 }, Outcome::Serves);
    run.assert_outcome(&call(Call::EnableRaftEnvelope), Outcome::Accepted);
    let older = tampered(1, ALL, &[Tamper::SidecarOlder]);
    let names = ["ErrSidecarBehindRaftLog", "ErrEnvelopeCutoverDivergence"];
    run.assert_allows(&older, &names.map(crate::kit::refused));
    run.assert_forbids(&older, "ROL-REFUSE", &[Outcome::Serves]);
}

#[test]
fn a_directory_that_cannot_be_synced() {
    let undurable = Setup {
        sidecar: SidecarPath::Undurable,
        ..ALL
    };
    let mut run = Run::new(&[ALL; 3]);
    trips(&mut run, &start(1, undurable), "ErrUnsupportedFilesystem");
}

#[test]
fn an_exhausted_epoch() {
    let mut run = Run::with_keys(ALL);
    let last = tampered(1, ALL, &[Tamper::SidecarEpochLast]);
    trips(&mut run, &last, "ErrLocalEpochExhausted");
    // With the second-to-last epoch, the node can start once more.
    run.assert_outcome(
        &tampered(1, ALL, &[Tamper::SidecarEpochNear]),
        Outcome::Serves,
    );
    run.assert_refused(&start(1, ALL), "ROL-REFUSE", "ErrLocalEpochExhausted");
    // Under a new key, epochs are either reset or carried over.
    run.assert_outcome(&call(Call::RotateStorage), Outcome::Accepted);
    let exhausted = crate::kit::refused("ErrLocalEpochExhausted");
    run.assert_allows(&start(1, ALL), &[Outcome::Serves, exhausted.clone()]);
    run.assert_outcome(&start(1, ALL), Outcome::Serves);
    assert!(!run.expect(&start(1, ALL)).allows(&exhausted));
}

#[test]
fn a_sidecar_or_a_disk_from_an_older_copy() {
    for release in [Release::R6D, Release::R6F] {
        let setup = Setup::full(release);
        for tamper in [Tamper::SidecarOlder, Tamper::DataOlder] {
            let mut run = Run::with_keys(setup);
            run.assert_outcome(&call(Call::Resync), Outcome::Accepted);
            run.assert_outcome(&Step::Save { node: 1 }, Outcome::Serves);
            run.assert_outcome(&start(1, setup), Outcome::Serves);
            let step = tampered(1, setup, &[tamper]);
            assert_eq!(run.0.destroys(&step), None);
            trips(&mut run, &step, "ErrLocalEpochRollback");
        }
    }
}

#[test]
fn undetectable_disk_rollback_is_never_generated() {
    let mut run = Run::new(&[ALL; 3]);
    run.assert_outcome(&Step::Save { node: 1 }, Outcome::Serves);
    for tamper in [Tamper::DataOlder, Tamper::DataWiped, Tamper::DataCloned] {
        let step = tampered(1, ALL, &[tamper]);
        assert!(run.0.destroys(&step).is_some(), "{tamper}");
        assert_eq!(run.expect(&step).outcomes, [Outcome::Any], "{tamper}");
        assert!(!run.0.legal().contains(&step), "{tamper}");
    }
}

#[test]
fn members_that_share_sixteen_bits() {
    let colliding = |change, collides| {
        let mut step = member(change, 3, ALL);
        if let Step::Member { collides: of, .. } = &mut step {
            *of = collides;
        }
        step
    };
    // Once keys exist, a node with the same 16-bit ID can't join.
    let mut run = Run::with_keys(ALL);
    let step = colliding(MemberChange::AddLearner, true);
    run.assert_refused(&step, "ROL-MEMBER", "node-id-collision");
    // If a leader admits it anyway, any member may refuse to start.
    let refusal = refused("ErrNodeIDCollision");
    assert!(!run.expect(&start(1, ALL)).allows(&refusal));
    let admitted = Observation {
        outcome: Outcome::Accepted,
        members: [].into(),
    };
    run.0.observe(&step, &admitted);
    assert!(run.expect(&start(1, ALL)).allows(&refusal));
    // With storage encryption enabled, a node whose ID collides and that is also not encryption-capable may be rejected
    // for either reason.
    let run = Run::in_phase(1);
    let mut incapable = colliding(MemberChange::AddLearner, true);
    if let Step::Member { setup, .. } = &mut incapable {
        *setup = Setup::bare(ALL.release);
    }
    for name in ["node-id-collision", "member-not-capable"] {
        let refused = Outcome::Refused(Some(name.to_owned()));
        assert!(run.expect(&incapable).allows(&refused), "{name}");
    }
    // Without keys, both nodes may be members, but the cluster can't bootstrap.
    let mut run = Run::new(&[ALL; 3]);
    run.assert_outcome(&step, Outcome::Accepted);
    run.assert_refused(&call(Call::Bootstrap), "ROL-REFUSE", "node-id-collision");
    run.assert_outcome(&member(MemberChange::Remove, 3, ALL), Outcome::Accepted);
    run.assert_outcome(&call(Call::Bootstrap), Outcome::Accepted);
}

#[test]
fn a_cutover_index_that_differs_from_the_snapshot() {
    let mut run = Run::in_phase(2);
    let step = tampered(1, ALL, &[Tamper::SidecarCutover]);
    trips(&mut run, &step, "ErrEnvelopeCutoverDivergence");
    // Before Raft log encryption is enabled, there is no cutover index to decrement.
    let run = Run::in_phase(1);
    assert_eq!(run.expect(&step).outcomes, [Outcome::Serves]);
}

#[test]
fn an_epoch_over_sixteen_bits_on_the_wire() {
    let run = Run::with_keys(ALL);
    let mut step = call(Call::RegisterWriter);
    if let Step::Call { epoch, .. } = &mut step {
        *epoch = Some(0x1_0000.into());
    }
    run.assert_refused(&step, "ROL-REFUSE", "ErrLocalEpochOutOfRange");
}

#[test]
fn a_sidecar_that_cannot_be_read() {
    let run = Run::with_keys(ALL);
    let step = tampered(1, ALL, &[Tamper::SidecarCorrupt]);
    run.assert_forbids(&step, "ROL-REFUSE", &[Outcome::Serves]);
    let expected = run.expect(&step);
    assert!(expected.unchanged && expected.allows(&Outcome::Refused(None)));
}

#[test]
fn release_without_guards_may_serve() {
    let run = Run::with_keys(Setup::full(Release::R6B));
    let step = start(1, unflagged(Setup::full(Release::R6B)));
    run.assert_allows(&step, &[Outcome::Serves]);
}

#[test]
fn either_of_two_triggered_guards_may_be_reported() {
    let undurable = Setup {
        sidecar: SidecarPath::Undurable,
        ..ALL
    };
    let mut run = Run::in_phase(2);
    // The sidecar path is in a directory that can't be synced. There is no sidecar at that path, so the guards for a
    // missing sidecar trigger too.
    let step = start(1, undurable);
    let names = [
        "ErrUnsupportedFilesystem",
        "ErrEnvelopeCutoverDivergence",
        "ErrSidecarBehindRaftLog",
    ];
    run.assert_allows(&step, &names.map(crate::kit::refused));
    run.assert_forbids(
        &step,
        "ROL-REFUSE",
        &[Outcome::Serves, crate::kit::refused("ErrKEKMismatch")],
    );
    run.assert_outcome(&step, crate::kit::refused("ErrEnvelopeCutoverDivergence"));
    let next = run.expect(&start(1, ALL));
    assert_eq!(next.outcomes, [Outcome::Serves], "{next:#?}");
    // None of these guards triggers for a directory that can be synced.
    let run = Run::in_phase(2);
    assert_eq!(run.expect(&start(1, ALL)).outcomes, [Outcome::Serves]);
}

#[test]
fn refusal_with_wrong_name_is_a_finding_and_changes_nothing() {
    let mut run = Run::with_keys(ALL);
    let foreign = start(1, with_kek(ALL, KekFile::Foreign));
    let seen = crate::kit::seen(crate::kit::refused("ErrLocalEpochRollback"));
    let wrong = run.expect(&foreign).disagreements(&seen);
    assert_eq!(wrong.len(), 1, "{wrong:#?}");
    assert_eq!(wrong[0].invariant.as_str(), "ROL-REFUSE");
    run.0.observe(&foreign, &seen);
    let next = run.expect(&start(1, ALL));
    assert_eq!(next.outcomes, [Outcome::Serves], "{next:#?}");
    // An unexpected refusal does not excuse the next one.
    run.0.observe(&start(1, ALL), &seen);
    assert_eq!(run.expect(&start(1, ALL)).outcomes, [Outcome::Serves]);
}

#[test]
fn invariant_after_a_refusal_depends_on_whether_it_was_required() {
    let after = |due: bool| {
        let mut run = Run::with_keys(ALL);
        if due {
            let foreign = start(1, with_kek(ALL, KekFile::Foreign));
            run.assert_outcome(&foreign, crate::kit::refused("ErrKEKMismatch"));
        } else {
            // The node may have registered a higher epoch, which makes its local epoch look like a rollback.
            run.assert_outcome(&call(Call::RotateStorage), Outcome::Accepted);
            let mut register = crate::kit::call_at(Call::RegisterWriter, 1);
            if let Step::Call { epoch, .. } = &mut register {
                *epoch = Some(7.into());
            }
            run.assert_outcome(&register, Outcome::Accepted);
            let refused = crate::kit::refused("ErrLocalEpochRollback");
            run.assert_outcome(&start(1, ALL), refused);
        }
        run.expect(&start(1, ALL)).invariant.as_str()
    };
    assert_eq!(after(true), "ROL-REFUSE");
    assert_eq!(after(false), "ROL-RESTART");
}

#[test]
fn release_without_an_enabled_phase_may_report_that_first() {
    let foreign = |release| start(1, with_kek(Setup::full(release), KekFile::Foreign));
    let too_old = [refused("ErrReleaseTooOld")];
    let run = Run::in_phase(2);
    run.assert_allows(&foreign(Release::R6D), &too_old);
    run.assert_forbids(&foreign(Release::R6E), "ROL-REFUSE", &too_old);
}

#[test]
fn refused_downgrade_leaves_the_member_intact() {
    for (phase, below) in [(1, Release::R6C), (2, Release::R6D)] {
        let mut run = Run::in_phase(phase);
        run.assert_outcome(&start(1, Setup::full(below)), refused("ErrReleaseTooOld"));
        let expectation = run.expect(&start(1, ALL));
        assert_eq!(expectation.outcomes, [Outcome::Serves], "phase {phase}");
        // If the old release did run, it may have done anything to the disk.
        let mut run = Run::in_phase(phase);
        run.assert_outcome(&start(1, Setup::full(below)), Outcome::Serves);
        assert_eq!(run.expect(&start(1, ALL)).outcomes, [Outcome::Any]);
    }
}
