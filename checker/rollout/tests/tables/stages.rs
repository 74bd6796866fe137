//! Tests of the stage table.

use keyquake_rollout::{Call, KekFile, Outcome, Release, Setup, SidecarPath};

use crate::kit::{ALL, Run, call, refused, start, with_kek};

/// All calls that change state.
const MUTATORS: [Call; 6] = [
    Call::Bootstrap,
    Call::EnableStorageEnvelope,
    Call::EnableRaftEnvelope,
    Call::RotateStorage,
    Call::RotateRaft,
    Call::RegisterWriter,
];

#[test]
fn stages_5d_and_6a_reject_every_mutator_regardless_of_flags() {
    for release in [Release::R5D, Release::R6A] {
        let rotating = Setup {
            rotate_on_startup: true,
            ..Setup::full(release)
        };
        for setup in [Setup::bare(release), Setup::full(release), rotating] {
            let run = Run::new(&[setup; 3]);
            for mutator in MUTATORS {
                run.assert_refused(&call(mutator), "ROL-6A-INERT", "proposer-not-configured");
            }
        }
    }
}

#[test]
fn stage_6b_mutates_only_with_flag_kek_and_sidecar_path() {
    for combination in 0..8_u8 {
        let setup = Setup {
            enabled: combination & 1 != 0,
            kek: match combination & 2 {
                0 => KekFile::Absent,
                _ => KekFile::Own,
            },
            sidecar: match combination & 4 {
                0 => SidecarPath::Off,
                _ => SidecarPath::On,
            },
            ..Setup::bare(Release::R6B)
        };
        let run = Run::new(&[setup; 3]);
        let bootstrap = call(Call::Bootstrap);
        if combination == 7 {
            run.assert_allows(&bootstrap, &[Outcome::Accepted]);
            let wrong = refused("proposer-not-configured");
            run.assert_forbids(&bootstrap, "ROL-GATE", &[wrong]);
        } else {
            run.assert_refused(&bootstrap, "ROL-GATE", "proposer-not-configured");
        }
    }
}

#[test]
fn stage_6b_accepts_bootstrap_rotations_and_registrations() {
    let mut run = Run::with_keys(Setup::full(Release::R6B));
    for mutator in [Call::RotateStorage, Call::RotateRaft, Call::RegisterWriter] {
        run.assert_outcome(&call(mutator), Outcome::Accepted);
    }
}

#[test]
fn stage_6d_adds_phase_1_and_stage_6e_adds_phase_2() {
    for (release, storage, raft) in [
        (Release::R6B, false, false),
        (Release::R6C, false, false),
        (Release::R6D, true, false),
        (Release::R6E, true, true),
        (Release::R6F, true, true),
    ] {
        let mut run = Run::with_keys(Setup::full(release));
        let step = call(Call::EnableStorageEnvelope);
        if storage {
            run.assert_outcome(&step, Outcome::Accepted);
        } else {
            run.assert_refused(&step, "ROL-CAPABLE", "member-not-capable");
        }
        let step = call(Call::EnableRaftEnvelope);
        if raft {
            run.assert_outcome(&step, Outcome::Accepted);
        } else {
            run.assert_refused(&step, "ROL-CAPABLE", "member-not-capable");
        }
    }
}

#[test]
fn stage_6d_bootstraps_first_or_reports_missing_keys() {
    let run = Run::new(&[ALL; 3]);
    let step = call(Call::EnableStorageEnvelope);
    run.assert_allows(&step, &[Outcome::Accepted, refused("not-bootstrapped")]);
    let mut run = Run::new(&[ALL; 3]);
    run.assert_outcome(&step, Outcome::Accepted);
    assert!(run.0.is_bootstrapped() && run.0.storage_cutover());
}

#[test]
fn stage_6e_rejects_phase_2_before_the_bootstrap() {
    let run = Run::new(&[ALL; 3]);
    let step = call(Call::EnableRaftEnvelope);
    run.assert_refused(&step, "ROL-REFUSE", "not-bootstrapped");
}

#[test]
fn only_stage_6f_rotates_on_startup() {
    let rotating = |release| Setup {
        rotate_on_startup: true,
        ..Setup::full(release)
    };
    for (release, may) in [(Release::R6E, false), (Release::R6F, true)] {
        let mut run = Run::with_keys(Setup::full(Release::R6B));
        run.assert_outcome(&start(0, rotating(release)), Outcome::Serves);
        // A rotation is observable because it halts the nodes that can't apply it.
        run.assert_outcome(&start(2, Setup::bare(Release::R6A)), Outcome::Serves);
        let expected = run.expect(&start(1, Setup::full(Release::R6B)));
        let halted = expected.members.get(&2).is_some_and(|outcomes| {
            outcomes.contains(&Outcome::Halts(Some("ErrKEKNotConfigured".to_owned())))
        });
        assert!(halted, "{expected:#?}");
        let expected = run.expect(&call(Call::RotateStorage));
        assert_eq!(expected.allows(&refused("rotation-pending")), may);
    }
}

#[test]
fn repeated_calls_change_nothing() {
    let mut run = Run::in_phase(2);
    let bootstrap = call(Call::Bootstrap);
    let allowed = [Outcome::Accepted, refused("already-bootstrapped")];
    run.assert_allows(&bootstrap, &allowed);
    for again in [
        Call::Bootstrap,
        Call::EnableStorageEnvelope,
        Call::EnableRaftEnvelope,
    ] {
        assert!(run.expect(&call(again)).unchanged, "{again}");
        run.assert_outcome(&call(again), Outcome::Accepted);
    }
    let _ = with_kek(ALL, KekFile::Own);
}

#[test]
fn indeterminate_cutover_may_block_later_proposals() {
    for (outcome, may) in [(Outcome::Accepted, false), (Outcome::Indeterminate, true)] {
        let mut run = Run::in_phase(1);
        run.assert_outcome(&call(Call::EnableRaftEnvelope), outcome);
        let expected = run.expect(&call(Call::RotateRaft));
        assert_eq!(expected.allows(&refused("cutover-unsafe")), may);
    }
}
