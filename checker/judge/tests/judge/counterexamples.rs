//! A counterexample starts with the key and the elements that differ.

use elle_rs::history::{Action, Kind};

use crate::build::{History, append, list, on, read, write};
use crate::groups::together;

fn explanations(history: &mut History, anomaly: &str) -> Vec<String> {
    let findings = on(&history.check(), "SSER").findings.clone();
    findings
        .into_iter()
        .filter(|one| one.anomaly == anomaly)
        .map(|one| one.explanation)
        .collect()
}

#[test]
fn a_lost_update_omits_the_other_keys() {
    let mut history = History::new();
    history.ok(append(16, 777));
    for value in [1, 2] {
        history.ok(together([
            list(16, &[777]),
            list(15, &[]),
            append(15, value),
        ]));
    }
    history.ok(list(15, &[1, 2]));
    for (anomaly, start) in [
        ("lost-update", "key 15: the appends of 1 and 2 "),
        ("G-single", "key 15: T1 comes before T2"),
    ] {
        let text = &explanations(&mut history, anomaly)[0];
        assert!(text.starts_with(start) && !text.contains("777"), "{text}");
    }
}

#[test]
fn incompatible_orders_show_their_first_difference() {
    let (mut history, mut values) = (History::new(), Vec::from_iter(101..131));
    for value in &values {
        history.ok(append(3, *value));
    }
    history.ok(list(3, &values));
    values.swap(14, 15);
    let text = &explanations(history.ok(list(3, &values[..29])), "incompatible-order")[0];
    let start = "key 3: the element at position 15 was read as both 116 and 115";
    assert!(text.starts_with(start), "{text}");
}

#[test]
fn every_key_gets_a_counterexample() {
    let mut history = History::new();
    for key in 0..20 {
        history.ok(together([append(key, 1), list(key, &[])]));
    }
    assert_eq!(explanations(&mut history, "internal").len(), 20);
}

#[test]
fn a_stale_read_names_the_update_that_wrote_its_value() {
    let mut history = History::new();
    history.ok(write(1, 10));
    let swap = history.start_operation(Action::Swap {
        key: 1,
        value: 12,
        old: Some(10),
    });
    history
        .ok(write(1, 11))
        .ok(read(1, Some(12)))
        .end(&swap, Kind::Ok);
    let result = history.check();
    let text = &on(&result, "LIN").findings[0].explanation;
    assert!(text.contains("replaced 10 with 12 between"), "{text}");
}
