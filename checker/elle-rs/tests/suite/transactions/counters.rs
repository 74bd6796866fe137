//! Counter histories that only record the observed values, as maps.

use elle_rs::levels::Level;
use elle_rs::transactions::{Model, Options};
use elle_rs::txn::Decision;

use super::{check, events, reasons, verdict};

/// Returns the anomaly found, or else the verdict.
fn verdict_of(lines: &str, level: Level) -> String {
    let report = check(&events(lines), &Options::new(Model::Monotonic, level)).unwrap();
    match &report.outcome.decision {
        Decision::Violated { findings } => findings[0].anomaly.clone(),
        _ => verdict(&report).to_owned(),
    }
}

#[test]
fn counters_that_grow_in_one_order_are_valid() {
    let lines = "1 invoke read {:a nil, :b nil}\n2 invoke inc :a\n1 ok read {:a 0, :b 7}
        2 ok inc {:a 1}\n2 invoke inc [:b]\n2 info inc [:b]\n3 invoke read nil\n3 ok read {:a 1, :b 9}
        1 invoke read nil\n1 ok read {:a 4, :b 9}";
    assert_eq!(verdict_of(lines, Level::StrictSerializable), "valid");
}

/// One reader saw `:a` increase first, and the other saw `:b` increase first.
#[test]
fn two_orders_of_growth_are_an_anomaly() {
    let lines = "1 invoke read nil\n2 invoke read nil\n3 invoke read nil
        1 ok read {:a 3, :b 1}\n2 ok read {:a 2, :b 5}\n3 ok read {:a 2, :b 1}";
    for level in [
        Level::Serializable,
        Level::SnapshotIsolation,
        Level::StrictSerializable,
    ] {
        assert_eq!(verdict_of(lines, level), "non-monotonic", "{level}");
    }
    let options = Options::new(Model::Monotonic, Level::Serializable);
    let explanations = reasons(&check(&events(lines), &options).unwrap());
    assert!(
        explanations.contains("it read a lower value of key :a, which only increases"),
        "{explanations}"
    );
    assert!(!explanations.contains("T3"), "{explanations}");
    let options = Options::new(Model::Monotonic, Level::ReadCommitted);
    assert!(check(&events(lines), &options).unwrap().vacuous.is_some());
}

#[test]
fn counter_must_not_decrease_in_process_or_real_time_order() {
    let shrinks = |second| {
        format!(
            "6 invoke read nil\n6 ok read {{4 8}}\n{second} invoke read nil\n{second} ok read {{4 7}}"
        )
    };
    assert_eq!(verdict_of(&shrinks(6), Level::Serializable), "valid");
    assert_eq!(
        verdict_of(&shrinks(6), Level::StrongSessionSerializable),
        "non-monotonic-process"
    );
    assert_eq!(
        verdict_of(&shrinks(7), Level::StrongSessionSerializable),
        "valid"
    );
    assert_eq!(
        verdict_of(&shrinks(7), Level::StrictSerializable),
        "non-monotonic-realtime"
    );
}

#[test]
fn maps_and_steps_do_not_mix() {
    let lines = "6 invoke read nil\n6 ok read {4 8}\n6 invoke put [[:w 4 9]]\n6 ok put [[:w 4 9]]";
    let options = Options::new(Model::Monotonic, Level::Serializable);
    let error = check(&events(lines), &options).unwrap_err();
    assert!(
        error
            .to_string()
            .starts_with("line 4: some responses are maps"),
        "{error}"
    );
}
