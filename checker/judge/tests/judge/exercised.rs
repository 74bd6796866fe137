//! No invariant passes in a run that lacks its subject.

use elle_rs::history::{Kind, Phase};
use keyquake_invariants::Invariant;
use keyquake_judge::{Expectations, Judgement, KeyGroups, Verdict};

use crate::build::{History, append, assert_inconclusive, on, read, small_expectations, write};
use crate::objects::{check_model, lines};

/// Returns the verdicts on a run without faults, in which no read succeeds and no transaction spans the two groups.
fn only_writes() -> Judgement {
    let mut history = History::new();
    history
        .ok(write(1, 10))
        .ok(append(2, 20))
        .run(read(1, None), Kind::Fail);
    history.phase(Phase::Final).check_with(&Expectations {
        key_groups: KeyGroups(vec![1, 2]),
        ..small_expectations()
    })
}

#[test]
fn no_invariant_passes_without_its_subject() {
    use Invariant::*;
    let (only_writes, empty) = (only_writes(), History::default().check_as_is());
    for &invariant in Invariant::ALL {
        let id = invariant.as_str();
        let assert_unexercised = |result: &Judgement| {
            assert!(on(result, id).is_unexercised(), "{id}: {result}");
            let mut required = result.clone();
            required.require(&[id.to_owned()]);
            assert_inconclusive(
                &required,
                "SELF-NONEMPTY",
                &format!("not exercised: {id} ("),
            );
        };
        let step = |expected: &[&str], observed| {
            assert_unexercised(&History::new().outcome(id, expected, observed).check());
        };
        match invariant {
            Lin | Sser | GroupAtomic | GroupOrder | Err | RolRestart => assert_unexercised(&only_writes),
            RolGate | RolCapable | RetRefuse => step(&["accepted"], "accepted"),
            RolInert => step(&["refused", "failed"], "failed"),
            RolHalt => step(&["halts", "serves"], "serves"),
            RolRecover | RolRefuse => step(&["serves"], "serves"),
            RolBarrier | RolIdempotent | RolMember => step(&["accepted", "refused"], "refused not-leader"),
            RolStartupRotate => step(&["any"], "accepted"),
            RolDowngrade => step(&["any"], "serves"),
            KmsStart => step(&["refused", "serves"], "serves"),
            // Every run needs these subjects, and is inconclusive without them.
            Dur => assert_inconclusive(&only_writes, id, "No final read"),
            SelfHistory | SelfNonempty => assert_eq!(on(&empty, id).verdict, Verdict::Inconclusive),
            Avail => assert!(empty.invariant(id).is_none_or(|one| one.exercised == Some(0)), "{empty}"),
            Obj => {
                let file = tempfile::NamedTempFile::new().unwrap();
                std::fs::write(&file, lines(&[("add", "1", "ok", r#""value":null"#)])).unwrap();
                for model in ["set", "deletion"] {
                    let objects = check_model(model, file.path()).into_iter().find(|one| one.id == id);
                    assert_eq!(objects.unwrap().verdict, Verdict::Inconclusive, "{model}");
                }
            }
            // These get a verdict only from an outcome that is their subject: a restart after the old KEK was destroyed,
            // or a node's survival of a KMS fault.
            RwrReplay | KmsRun
            // These are inconclusive without a write or an event, as `src/revisions/tests.rs` shows.
            | Rev | Watch
            // Only the disks decide these. The audit has a test of the same name, which covers all of its invariants.
            | Conv | EncPlain | EncNonce | EncNonceForm | EncOpen | EncBoundary | EncAgree | EncSidecarDurable
            | EncKeysSecret | EncOrder | EncSidecarMono | EncEpoch | EncRegistry | EncRotate | EncRetire | EncOneWay
            | RetGone | RetRead | RetId | RwrNew | RwrSame | RwtSame => assert_eq!(only_writes.invariant(id), None),
        }
    }
}
