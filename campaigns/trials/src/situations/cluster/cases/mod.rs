//! For each situation, pairs of a run in which it happened and a near miss.

mod run;

use keyquake_cluster::node_name;
use keyquake_nemesis::{FaultKind, FaultStep, KILL, KMS_DENIED, POWER_LOSS};
use keyquake_operator::{ADMIN, KeyStep, MEMBER, ROLL, ROTATE_KEY, SPLIT};
use keyquake_record::{
    FaultFacts, KeyChangeCrash, KeyChangeFacts, MembershipFacts, NodeProcess, OutcomeFacts,
    ProbeLog, StepSubject,
};

use self::run::Run;
use super::ClusterEvents;

/// A store with sidecars, which logs the indexes of its snapshots.
const ROLLOUT: &str = "reference";
/// A store that is defined by a store file.
const DESCRIBED: &str = "vault";
const RESTORE: &str =
    "log [committed=40, applied=40] starts to restore snapshot [index: 90, term: 2]";
const INSTALLED: &str = "storage.raft: Installed remote snapshot";

type Case = (&'static str, ClusterEvents, ClusterEvents);

pub fn cases() -> Vec<Case> {
    [
        crashes(),
        restarts(),
        snapshots(),
        mixed(),
        steps(),
        key_life(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Builds two runs that differ in one value, of which the first reaches the situation.
fn pair<T>(id: &'static str, system: &str, values: [T; 2], build: impl Fn(&mut Run, T)) -> Case {
    let [hit, miss] = values.map(|value| {
        let mut run = Run::of(system);
        build(&mut run, value);
        ClusterEvents(run.read())
    });
    (id, hit, miss)
}

/// Returns the facts of a key change, in which the run's second fault may have crashed a node.
fn key_change(call: &str, is_confirmed: bool, crashed: Option<u16>) -> FaultFacts {
    let crash = crashed.map(|node| KeyChangeCrash {
        node,
        fault: 1,
        was_leader: node == 0,
    });
    FaultFacts {
        key_change: Some(KeyChangeFacts {
            call: call.to_owned(),
            is_confirmed,
            crashes: Vec::from_iter(crash),
        }),
        ..FaultFacts::default()
    }
}

fn membership(is_accepted: bool, log_index: Option<u64>) -> FaultFacts {
    FaultFacts {
        membership: is_accepted.then_some(MembershipFacts { log_index }),
        ..FaultFacts::default()
    }
}

fn response(call: &str, log_index: Option<u64>) -> OutcomeFacts {
    OutcomeFacts {
        log_index,
        ..OutcomeFacts::of(StepSubject::call(call, call, None), None)
    }
}

/// Writes at 3 s, and crashes a node during a call at 5 s.
fn interrupt(run: &mut Run, call: &str, (kind, node, is_inside): (&FaultKind, u16, bool)) {
    run.write(3);
    run.fault(
        [5, 6],
        &ADMIN,
        0,
        key_change(call, false, is_inside.then_some(node)),
    );
    run.crash([5, 7], kind, node, FaultFacts::default());
}

fn crashes() -> Vec<Case> {
    let mut all = Vec::new();
    // A write must be encrypted before a rotation, and a cutover must not have happened before its step.
    for (call, name, encrypted_at) in [
        ("rotate-storage", "rotation", [2, 4]),
        ("rotate-raft", "raft-rotation", [2, 4]),
        ("enable-storage-envelope", "storage-cutover", [6, 4]),
        ("enable-raft-envelope", "raft-cutover", [6, 4]),
    ] {
        for (kind, other_kind) in [(&KILL, &POWER_LOSS), (&POWER_LOSS, &KILL)] {
            for (node, role) in [(0, "leader"), (1, "follower")] {
                let id = &*format!("{role}-{kind}-in-{name}").leak();
                let hit = (kind, node, true);
                for miss in [
                    (kind, node, false),
                    (other_kind, node, true),
                    (kind, 1 - node, true),
                ] {
                    all.push(pair(id, ROLLOUT, [hit, miss], |run, crash| {
                        run.encrypt(encrypted_at[0]);
                        interrupt(run, call, crash);
                    }));
                }
                all.push(pair(id, ROLLOUT, encrypted_at, |run, at| {
                    run.encrypt(at);
                    interrupt(run, call, hit);
                }));
            }
        }
    }
    all.push(pair(
        "leader-kill-in-rotation",
        DESCRIBED,
        [true, false],
        |run, was_ready| {
            interrupt(run, ROTATE_KEY.name, (&KILL, 0, true));
            run.process(0).was_ready = was_ready;
        },
    ));
    all.push(pair(
        "torn-log-record",
        ROLLOUT,
        ["wal/1/0.jnl", "fsm.db/0.jnl"],
        |run, file| {
            let facts = FaultFacts {
                torn_files: vec![(1, file.to_owned())],
                ..FaultFacts::default()
            };
            run.crash([5, 7], &POWER_LOSS, 1, facts);
        },
    ));
    all
}

fn restarts() -> Vec<Case> {
    let snapshots = [
        "fsm-snap/0000000000000065.fsm",
        "fsm-snap/0000000000000001.fsm",
    ];
    vec![
        pair("restart-empty", DESCRIBED, [9, 2], |run, at| {
            run.write(at);
            run.kill([5, 7], 1);
        }),
        pair(
            "restart-empty",
            DESCRIBED,
            [None, Some(ProbeLog::default())],
            |run, probes| {
                run.index.probes = probes;
                run.kill([5, 7], 1);
            },
        ),
        pair("restart-empty", ROLLOUT, [2, 9], |run, at| {
            run.encrypt(at);
            run.kill([5, 7], 1);
        }),
        pair(
            "restart-after-rotation",
            DESCRIBED,
            [true, false],
            |run, is_confirmed| {
                run.fault(
                    [3, 4],
                    &ROTATE_KEY,
                    0,
                    key_change(ROTATE_KEY.name, is_confirmed, None),
                );
                run.kill([5, 7], 1);
            },
        ),
        pair(
            "restart-after-rotation",
            DESCRIBED,
            [5, 2],
            |run, killed_at| {
                run.fault(
                    [3, 4],
                    &ROTATE_KEY,
                    0,
                    key_change(ROTATE_KEY.name, true, None),
                );
                run.kill([killed_at, 7], 1);
            },
        ),
        pair(
            "restart-after-compaction",
            ROLLOUT,
            snapshots,
            |run, file| {
                run.encrypt(0);
                run.copy(6, 1, file);
                run.kill([5, 7], 1);
            },
        ),
        pair("restart-after-compaction", DESCRIBED, [4, 8], |run, at| {
            run.log(at, 1, "storage.raft: compacting logs: from=1 to=90");
            run.kill([5, 7], 1);
        }),
        pair(
            "restart-after-retirement",
            ROLLOUT,
            ["accepted", "refused"],
            |run, observed| {
                run.encrypt(0);
                run.fault([3, 4], &ADMIN, 0, FaultFacts::default());
                run.outcome(3, None, response("retire-dek", None), ["any", observed]);
                run.kill([5, 7], 1);
            },
        ),
    ]
}

fn snapshots() -> Vec<Case> {
    let rotate = |run: &mut Run, index| {
        run.fault([3, 4], &ADMIN, 0, key_change("rotate-raft", true, None));
        run.outcome(
            3,
            None,
            response("rotate-raft", Some(index)),
            ["accepted"; 2],
        );
        run.log(8, 1, RESTORE);
    };
    let change_member = |run: &mut Run, (node, index)| {
        run.fault([3, 4], &MEMBER, node, membership(true, Some(index)));
        run.log(8, 1, RESTORE);
    };
    vec![
        pair("catch-up-from-snapshot", DESCRIBED, [8, 0], |run, at| {
            run.log(at, 1, INSTALLED)
        }),
        pair("catch-up-from-snapshot", ROLLOUT, [20, 8], |run, at| {
            run.log(8, 1, RESTORE);
            run.fail(at, 1);
        }),
        pair("catch-up-from-snapshot", ROLLOUT, [20, 8], |run, at| {
            run.log(8, 1, RESTORE);
            run.kill([at, 30], 1);
        }),
        pair("keys-from-snapshot", ROLLOUT, [41, 40], rotate),
        pair("keys-from-snapshot", ROLLOUT, [90, 91], rotate),
        pair("keys-from-snapshot", DESCRIBED, [2, 5], |run, killed_at| {
            run.fault(
                [3, 4],
                &ROTATE_KEY,
                0,
                key_change(ROTATE_KEY.name, true, None),
            );
            run.kill([killed_at, 7], 1);
            run.log(8, 1, INSTALLED);
        }),
        pair(
            "members-from-snapshot",
            ROLLOUT,
            [(2, 90), (2, 91)],
            change_member,
        ),
        pair(
            "members-from-snapshot",
            ROLLOUT,
            [(2, 90), (1, 90)],
            change_member,
        ),
    ]
}

fn mixed() -> Vec<Case> {
    // n2 is upgraded at 5 s, and leads from 10 s.
    let upgrade = |run: &mut Run, written_at| {
        run.kill([4, 5], 1);
        run.process(1).release = Some("9".to_owned());
        run.leader(10, 1);
        run.write(written_at);
    };
    vec![
        pair("older-build-leads", ROLLOUT, [7, 3], upgrade),
        pair("older-build-leads", ROLLOUT, [7, 12], upgrade),
        pair("newer-build-leads", ROLLOUT, [12, 7], upgrade),
        pair(
            "older-build-leads",
            DESCRIBED,
            ["old", "new"],
            |run, digest| {
                let digests = [("5d@previous", digest), ("5d", "new")];
                run.setup.digests = digests
                    .map(|(name, digest)| (name.into(), digest.into()))
                    .into();
                run.process(0).release = Some("5d@previous".to_owned());
                run.write(3);
            },
        ),
        pair("flags-differ", ROLLOUT, [true, false], |run, was_ready| {
            for (node, flags) in [(0, ""), (1, "encryption on")] {
                let pid = run.process(node).pid;
                run.index.loads.push(NodeProcess {
                    node: node_name(node),
                    pid,
                    flags: flags.to_owned(),
                    ..NodeProcess::default()
                });
            }
            run.process(1).was_ready = was_ready;
            run.write(3);
        }),
    ]
}

/// Restarts n2, which has keys and refuses to start.
fn refuse_start(run: &mut Run, expected: &str) {
    run.encrypt(0);
    run.crash([3, 4], &ROLL, 1, FaultFacts::default());
    run.fail(4, 1);
    let facts = OutcomeFacts::of(StepSubject::start("n2"), None);
    run.outcome(4, Some(1), facts, [expected, "refused ErrKEKMismatch"]);
}

/// A near miss has no data yet, or no crash.
fn key_life() -> Vec<Case> {
    let ids = [
        "crash-in-first-start",
        "encryption-enabled-on-data",
        "crash-in-start",
        "wrong-key",
        "no-key",
        "crash-in-reencryption",
        "old-key-dropped",
    ];
    let case = |(id, step): (_, KeyStep)| {
        pair(id, DESCRIBED, [true, false], |run, is_hit| {
            run.write(if is_hit || step.is_crash() { 2 } else { 9 });
            let crash_points =
                Vec::from_iter((is_hit && step.is_crash()).then(|| "key created".to_owned()));
            run.key_step(
                [3, 5],
                step,
                FaultFacts {
                    crash_points,
                    ..FaultFacts::default()
                },
            );
        })
    };
    ids.into_iter().zip(KeyStep::ALL).map(case).collect()
}

fn steps() -> Vec<Case> {
    let join = |run: &mut Run, (written_at, is_accepted)| {
        run.write(written_at);
        run.fault([3, 5], &MEMBER, 3, membership(is_accepted, None));
        run.start(4, 3);
    };
    let rotate = |run: &mut Run, (healed_at, node)| {
        run.fault([2, healed_at], &KMS_DENIED, node, FaultFacts::default());
        run.fault([5, 6], &ADMIN, 0, key_change("rotate-storage", false, None));
        run.outcome(5, None, response("rotate-storage", None), ["refused"; 2]);
    };
    vec![
        pair(
            "startup-guard",
            ROLLOUT,
            ["refused", "serves"],
            refuse_start,
        ),
        pair(
            "rotation-during-kms-fault",
            ROLLOUT,
            [(9, 0), (4, 0)],
            rotate,
        ),
        pair(
            "rotation-during-kms-fault",
            ROLLOUT,
            [(9, 0), (9, 1)],
            rotate,
        ),
        pair(
            "range-split",
            ROLLOUT,
            [FaultStep::Effective, FaultStep::Ineffective],
            |run, result| {
                run.attempt([3, 4], &SPLIT, 0, FaultFacts::default(), result);
            },
        ),
        pair("member-joined", DESCRIBED, [8, 6], |run, exited_at| {
            join(run, (2, true));
            run.fault([7, 9], &MEMBER, 3, membership(true, None));
            run.fail(exited_at, 3);
        }),
        pair("member-joined", ROLLOUT, [(2, true), (2, false)], join),
        pair("member-joined", ROLLOUT, [(2, true), (9, true)], join),
    ]
}

#[test]
fn only_an_unexpected_refusal_is_unrecovered() {
    let (_, unexpected, expected) = pair(
        "restart-empty",
        ROLLOUT,
        ["serves", "refused"],
        refuse_start,
    );
    let tallies = [unexpected, expected].map(|events| events.empty_restarts());
    assert_eq!(
        tallies.map(|one| (one.reached, one.unrecovered)),
        [(0, 1), (0, 0)]
    );
}
