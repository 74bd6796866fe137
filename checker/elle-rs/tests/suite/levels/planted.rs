//! Plants a minimal example of each named anomaly among valid transactions.

use elle_rs::levels::Level::{
    self, ReadCommitted, ReadUncommitted, Serializable, SnapshotIsolation, StrictSerializable,
    StrongReadCommitted, StrongReadUncommitted, StrongSessionReadCommitted,
    StrongSessionReadUncommitted, StrongSessionSerializable, StrongSessionSnapshotIsolation,
    StrongSnapshotIsolation,
};
use elle_rs::transactions::{Model, Options, check_with};

use super::anomalies::shown;
use super::registers::{anomalies, edn, event};
use crate::common::transactions::reader;

/// An anomaly name, a level that forbids it, and its events as lines of `process kind value`.
type Plant = (&'static str, Level, &'static str);

/// The anomalies common to lists and registers, written for lists of at most one element.
const PLANTS: [Plant; 17] = [
    (
        "thin-air",
        ReadUncommitted,
        "0 invoke [[:append 1 2]]\n0 ok [[:append 1 2]]\n1 invoke [[:r 1 nil]]\n1 ok [[:r 1 [1]]]",
    ),
    (
        "G1a",
        ReadCommitted,
        "0 invoke [[:append 1 1]]\n0 fail [[:append 1 1]]
         1 invoke [[:r 1 nil]]\n1 ok [[:r 1 [1]]]",
    ),
    (
        "G1b",
        ReadCommitted,
        "0 invoke [[:append 1 1] [:append 1 2]]\n1 invoke [[:r 1 nil]]
         1 ok [[:r 1 [1]]]\n0 ok [[:append 1 1] [:append 1 2]]",
    ),
    (
        "G1c",
        ReadCommitted,
        "0 invoke [[:append 1 1] [:r 2 nil]]\n1 invoke [[:append 2 1] [:r 1 nil]]
         0 ok [[:append 1 1] [:r 2 [1]]]\n1 ok [[:append 2 1] [:r 1 [1]]]",
    ),
    (
        "G1c-process",
        StrongSessionReadCommitted,
        "0 invoke [[:r 1 nil]]\n0 ok [[:r 1 [1]]]\n0 invoke [[:append 1 1]]\n0 ok [[:append 1 1]]",
    ),
    (
        "G1c-realtime",
        StrongReadCommitted,
        "0 invoke [[:r 1 nil]]\n0 ok [[:r 1 [1]]]\n1 invoke [[:append 1 1]]\n1 ok [[:append 1 1]]",
    ),
    (
        "G-single",
        SnapshotIsolation,
        "0 invoke [[:append 1 1] [:append 2 1]]\n1 invoke [[:r 1 nil] [:r 2 nil]]
         0 ok [[:append 1 1] [:append 2 1]]\n1 ok [[:r 1 [1]] [:r 2 []]]",
    ),
    (
        "G-single-process",
        StrongSessionSnapshotIsolation,
        "0 invoke [[:append 1 1]]\n0 ok [[:append 1 1]]\n0 invoke [[:r 1 nil]]\n0 ok [[:r 1 []]]",
    ),
    (
        "G-single-realtime",
        StrongSnapshotIsolation,
        "0 invoke [[:append 1 1]]\n0 ok [[:append 1 1]]\n1 invoke [[:r 1 nil]]\n1 ok [[:r 1 []]]",
    ),
    (
        "G-nonadjacent",
        SnapshotIsolation,
        "0 invoke [[:append 1 1]]\n1 invoke [[:append 2 1]]
         2 invoke [[:r 1 nil] [:r 2 nil]]\n3 invoke [[:r 1 nil] [:r 2 nil]]
         2 ok [[:r 1 [1]] [:r 2 []]]\n3 ok [[:r 1 []] [:r 2 [1]]]
         0 ok [[:append 1 1]]\n1 ok [[:append 2 1]]",
    ),
    (
        "G-nonadjacent-process",
        StrongSessionSnapshotIsolation,
        "0 invoke [[:append 1 1]]\n0 ok [[:append 1 1]]\n1 invoke [[:append 2 1]]\n1 ok [[:append 2 1]]
         0 invoke [[:r 2 nil]]\n0 ok [[:r 2 []]]\n1 invoke [[:r 1 nil]]\n1 ok [[:r 1 []]]",
    ),
    (
        "G-nonadjacent-realtime",
        StrongSnapshotIsolation,
        "0 invoke [[:append 1 1]]\n1 invoke [[:append 2 1]]\n2 invoke [[:r 1 nil] [:r 2 nil]]
         1 ok [[:append 2 1]]\n3 invoke [[:r 1 nil]]\n3 ok [[:r 1 []]]
         2 ok [[:r 1 [1]] [:r 2 []]]\n0 ok [[:append 1 1]]",
    ),
    (
        "G2-item",
        Serializable,
        "0 invoke [[:r 1 nil] [:append 2 1]]\n1 invoke [[:r 2 nil] [:append 1 1]]
         0 ok [[:r 1 []] [:append 2 1]]\n1 ok [[:r 2 []] [:append 1 1]]",
    ),
    (
        "G2-item-process",
        StrongSessionSerializable,
        "1 invoke [[:append 1 1] [:r 2 nil]]\n0 invoke [[:append 2 1]]\n0 ok [[:append 2 1]]
         0 invoke [[:r 1 nil]]\n0 ok [[:r 1 []]]\n1 ok [[:append 1 1] [:r 2 []]]",
    ),
    (
        "G2-item-realtime",
        StrictSerializable,
        "1 invoke [[:append 1 1] [:r 2 nil]]\n0 invoke [[:append 2 1]]\n0 ok [[:append 2 1]]
         2 invoke [[:r 1 nil]]\n2 ok [[:r 1 []]]\n1 ok [[:append 1 1] [:r 2 []]]",
    ),
    (
        "lost-update",
        SnapshotIsolation,
        "0 invoke [[:r 1 nil] [:append 1 1]]\n1 invoke [[:r 1 nil] [:append 1 2]]
         0 ok [[:r 1 []] [:append 1 1]]\n1 ok [[:r 1 []] [:append 1 2]]",
    ),
    (
        "future-read",
        ReadCommitted,
        "0 invoke [[:r 1 nil] [:append 1 1]]\n0 ok [[:r 1 [1]] [:append 1 1]]",
    ),
];

/// The anomalies that require lists of several elements.
const OF_LISTS: [Plant; 9] = [
    (
        "incompatible-order",
        ReadCommitted,
        "0 invoke [[:append 1 1] [:append 1 2]]\n0 ok [[:append 1 1] [:append 1 2]]
         1 invoke [[:r 1 nil]]\n1 ok [[:r 1 [2 1]]]",
    ),
    (
        "lost-append",
        ReadUncommitted,
        "0 invoke [[:append 1 1] [:append 1 2]]\n0 ok [[:append 1 1] [:append 1 2]]
         1 invoke [[:r 1 nil]]\n1 ok [[:r 1 [2]]]",
    ),
    (
        "G0",
        ReadUncommitted,
        "0 invoke [[:append 1 1] [:append 2 1]]\n1 invoke [[:append 1 2] [:append 2 2]]
         0 ok [[:append 1 1] [:append 2 1]]\n1 ok [[:append 1 2] [:append 2 2]]
         2 invoke [[:r 1 nil] [:r 2 nil]]\n2 ok [[:r 1 [1 2]] [:r 2 [2 1]]]",
    ),
    (
        "G0-process",
        StrongSessionReadUncommitted,
        "0 invoke [[:append 1 1]]\n0 ok [[:append 1 1]]\n0 invoke [[:append 1 2]]\n0 ok [[:append 1 2]]
         2 invoke [[:r 1 nil]]\n2 ok [[:r 1 [2 1]]]",
    ),
    (
        "G0-realtime",
        StrongReadUncommitted,
        "0 invoke [[:append 1 1]]\n0 ok [[:append 1 1]]\n1 invoke [[:append 1 2]]\n1 ok [[:append 1 2]]
         2 invoke [[:r 1 nil]]\n2 ok [[:r 1 [2 1]]]",
    ),
    (
        "dirty-update",
        ReadCommitted,
        "0 invoke [[:append 1 1]]\n0 fail [[:append 1 1]]\n1 invoke [[:append 1 2]]\n1 ok [[:append 1 2]]
         2 invoke [[:r 1 nil]]\n2 ok [[:r 1 [1 2]]]",
    ),
    (
        "duplicate-elements",
        ReadUncommitted,
        "0 invoke [[:append 1 1]]\n0 ok [[:append 1 1]]\n2 invoke [[:r 1 nil]]\n2 ok [[:r 1 [1 1]]]",
    ),
    (
        "incompatible-order",
        ReadCommitted,
        "0 invoke [[:append 1 1]]\n0 ok [[:append 1 1]]\n1 invoke [[:append 1 2]]\n1 ok [[:append 1 2]]
         2 invoke [[:r 1 nil]]\n2 ok [[:r 1 [1 2]]]\n3 invoke [[:r 1 nil]]\n3 ok [[:r 1 [2 1]]]",
    ),
    (
        "internal",
        SnapshotIsolation,
        "0 invoke [[:append 1 1] [:r 1 nil]]\n0 ok [[:append 1 1] [:r 1 []]]",
    ),
];

const OF_REGISTERS: [Plant; 3] = [
    (
        "G-single-realtime",
        StrictSerializable,
        "0 invoke [[:w 1 1]]\n0 ok [[:w 1 1]]\n1 invoke [[:w 1 2]]\n1 ok [[:w 1 2]]
         2 invoke [[:r 1 nil]]\n2 ok [[:r 1 1]]",
    ),
    (
        "internal",
        SnapshotIsolation,
        "0 invoke [[:w 1 1] [:r 1 nil]]\n0 ok [[:w 1 1] [:r 1 2]]",
    ),
    (
        "cyclic-versions",
        ReadUncommitted,
        "0 invoke [[:r 1 nil] [:w 1 1]]\n1 invoke [[:r 1 nil] [:w 1 2]]
         0 ok [[:r 1 2] [:w 1 1]]\n1 ok [[:r 1 1] [:w 1 2]]",
    ),
];

/// Write cycles, which are detectable because monotonic values have a known order.
const OF_COUNTERS: [Plant; 3] = [
    (
        "G0",
        ReadUncommitted,
        "0 invoke [[:w 1 1] [:w 2 2]]\n1 invoke [[:w 1 2] [:w 2 1]]
         0 ok [[:w 1 1] [:w 2 2]]\n1 ok [[:w 1 2] [:w 2 1]]",
    ),
    (
        "G0-process",
        StrongSessionReadUncommitted,
        "0 invoke [[:w 1 2]]\n0 ok [[:w 1 2]]\n0 invoke [[:w 1 1]]\n0 ok [[:w 1 1]]",
    ),
    (
        "G0-realtime",
        StrongReadUncommitted,
        "0 invoke [[:w 1 2]]\n0 ok [[:w 1 2]]\n1 invoke [[:w 1 1]]\n1 ok [[:w 1 1]]",
    ),
];

/// The anomalies whose certificates list operations and values instead of a cycle.
const CERTIFIED: [&str; 8] = [
    "internal",
    "thin-air",
    "G1a",
    "G1b",
    "duplicate-elements",
    "incompatible-order",
    "lost-append",
    "future-read",
];

/// Interleaves the events with valid transactions on other keys, and returns the anomalies found.
fn found_in(events: &str, model: Model, level: Level) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    let mut other = 0;
    let mut push_others = |lines: &mut Vec<String>, count: usize| {
        for _ in 0..count {
            other += 1;
            let key = 100 + other / 8;
            let write = match model {
                Model::ListAppend => format!("[[:append {key} {other}]]"),
                _ => format!("[[:w {key} {other}]]"),
            };
            lines.push(event("9", "invoke", "txn", &write));
            lines.push(event("9", "ok", "txn", &write));
        }
    };
    push_others(&mut lines, 200);
    for line in events
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
    {
        let mut tokens = line.splitn(3, ' ');
        let [process, kind, value] = [(); 3].map(|()| tokens.next().unwrap());
        lines.push(event(process, kind, "txn", value));
        push_others(&mut lines, 3);
    }
    push_others(&mut lines, 200);
    let report = check_with(reader(&lines.concat()), &Options::new(model, level)).unwrap();
    anomalies(&report).into_iter().map(str::to_owned).collect()
}

/// Checks that a planted anomaly is reported under its name, and that the history is valid without it.
fn found((name, level, events): (&str, Level, &str), model: Model) {
    let without = found_in("", model, level);
    assert_eq!(without, ["valid"], "{model} at {level}");
    let found = found_in(events, model, level);
    if CERTIFIED.contains(&name) {
        shown(&edn(events), model, level, name);
    }
    assert!(
        found.iter().any(|anomaly| anomaly == name),
        "{model} at {level}: {name} is not among {found:?}"
    );
}

/// Converts list events to register events.
fn of_registers(events: &str) -> String {
    events
        .replace(":append", ":w")
        .replace("[1]", "1")
        .replace("[]", "nil")
}

#[test]
fn detects_each_list_anomaly() {
    for plant in PLANTS.into_iter().chain(OF_LISTS) {
        found(plant, Model::ListAppend);
    }
}

#[test]
fn detects_each_register_anomaly() {
    for (name, level, events) in PLANTS {
        found((name, level, &of_registers(events)), Model::RwRegister);
    }
    for plant in OF_REGISTERS {
        found(plant, Model::RwRegister);
    }
    for plant in OF_COUNTERS {
        found(plant, Model::Monotonic);
    }
}
