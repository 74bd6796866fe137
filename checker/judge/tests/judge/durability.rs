//! Tests of DUR: acknowledged writes are not lost.

use elle_rs::history::{Kind, Phase};

use crate::build::{
    History, append, assert_inconclusive, assert_valid, assert_violated, list, on, read, write,
};

#[test]
fn holds_when_everything_is_read_back() {
    let mut history = History::new();
    history
        .ok(append(1, 10))
        .ok(append(1, 11))
        .ok(write(1, 5))
        .run(append(1, 12), Kind::Info);
    history
        .phase(Phase::Final)
        .ok(list(1, &[10, 11]))
        .ok(read(1, Some(5)));
    let result = history.check();
    assert_valid(&result, "DUR");
    assert_eq!(
        on(&result, "DUR").reason,
        "No lost writes: 3 acknowledged writes on 2 keys"
    );
}

#[test]
fn one_stale_replica_is_no_loss() {
    let mut history = History::new();
    history
        .ok(append(1, 10))
        .ok(append(1, 11))
        .ok(write(1, 4))
        .ok(write(1, 5))
        .phase(Phase::Final);
    history
        .ok(list(1, &[10]))
        .ok(list(1, &[10, 11]))
        .ok(read(1, Some(4)))
        .ok(read(1, Some(5)));
    assert_valid(&history.check(), "DUR");
}

#[test]
fn violated_by_lost_appends() {
    let mut history = History::new();
    history
        .ok(append(1, 10))
        .ok(append(1, 11))
        .ok(append(1, 12));
    history
        .phase(Phase::Final)
        .ok(list(1, &[10]))
        .ok(list(1, &[10]));
    let result = history.check();
    assert_violated(&result, "DUR", &["lost-append"]);
    let violation = &on(&result, "DUR").findings[0];
    assert_eq!(violation.ops, [3, 5]);
    assert!(
        violation.explanation.starts_with(
            "key 1 lost 2 acknowledged appends, [11, 12], according to its 2 final reads: 11 was acknowledged by n3"
        ),
        "{}",
        violation.explanation
    );
}

#[test]
fn violated_by_lost_writes() {
    let mut history = History::new();
    history.ok(write(1, 10)).ok(write(1, 11)).ok(write(2, 20));
    history
        .phase(Phase::Final)
        .ok(read(1, Some(10)))
        .ok(read(2, None));
    assert_violated(&history.check(), "DUR", &["lost-write", "lost-write"]);
}

#[test]
fn an_indeterminate_write_may_take_effect_last() {
    let mut history = History::new();
    history
        .run(write(1, 9), Kind::Info)
        .ok(write(1, 10))
        .phase(Phase::Final)
        .ok(read(1, Some(9)));
    assert_valid(&history.check(), "DUR");
}

#[test]
fn concurrent_writes_may_end_either_way() {
    let mut history = History::new();
    let first = history.start_operation(write(1, 10));
    history
        .ok(write(1, 11))
        .end(&first, Kind::Ok)
        .phase(Phase::Final)
        .ok(read(1, Some(10)));
    assert_valid(&history.check(), "DUR");
}

#[test]
fn without_a_final_read_or_phase() {
    let mut history = History::new();
    history.ok(append(1, 10)).ok(append(2, 20)).ok(write(3, 30));
    assert_inconclusive(&history.check(), "DUR", "no final phase");

    let mut history = History::new();
    history
        .ok(append(1, 10))
        .ok(append(2, 20))
        .ok(write(3, 30))
        .phase(Phase::Final);
    history
        .ok(list(1, &[10]))
        .run(list(2, &[]), Kind::Info)
        .run(read(3, None), Kind::Fail);
    assert_inconclusive(
        &history.check(),
        "DUR",
        "No final read succeeded for list 2, register 3",
    );
}

#[test]
fn without_anything_acknowledged() {
    let mut history = History::new();
    history
        .ok(read(1, None))
        .phase(Phase::Final)
        .ok(read(1, None));
    assert_inconclusive(&history.check(), "DUR", "No write was acknowledged");
}
