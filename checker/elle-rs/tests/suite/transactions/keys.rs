//! Keys, values and processes of any type stay distinct, and are displayed as they were written.

use elle_rs::certificate::Certificate;
use elle_rs::levels::Level;
use elle_rs::picture;
use elle_rs::transactions::{Model, Options};
use elle_rs::txn::Decision;

use super::{check, events, reader, reasons, verdict};

const KEYS: [&str; 12] = [
    ":lamp",
    "\"lamp\"",
    "lamp",
    "[:hall 2]",
    "[:hall [2]]",
    "{:floor 1, :hall 2}",
    "#{1 2}",
    "nil",
    "true",
    "-9223372036854775808",
    "-9223372036854775807",
    "123456789012345678901234567890",
];

/// Each list has one element. If two keys were conflated, a read would have to return two elements.
#[test]
fn distinct_keys_never_collide() {
    let append = |(value, key)| {
        format!("1 invoke txn [[:append {key} {value}]]\n1 ok txn [[:append {key} {value}]]\n")
    };
    let read =
        |(value, key)| format!("1 invoke txn [[:r {key} nil]]\n1 ok txn [[:r {key} [{value}]]]\n");
    let lines: String = (1..)
        .zip(KEYS)
        .map(append)
        .chain((1..).zip(KEYS).map(read))
        .collect();
    let options = Options::new(Model::ListAppend, Level::StrictSerializable);
    let report = check(&events(&lines), &options).unwrap();
    assert_eq!(verdict(&report), "valid", "{}", reasons(&report));
    assert_eq!(report.outcome.counts.keys, KEYS.len() as u64);
}

#[test]
fn sets_and_maps_are_the_same_in_any_order() {
    let lines = "1 invoke txn [[:append #{3 4} 1]]\n1 ok txn [[:append #{3 4} 1]]
        1 invoke txn [[:append {:a 1, :b 2} 1]]\n1 ok txn [[:append {:a 1, :b 2} 1]]
        1 invoke txn [[:r #{4 3} nil] [:r {:b 2, :a 1} nil]]
        1 ok txn [[:r #{4 3} [1]] [:r {:b 2, :a 1} [1]]]";
    let options = Options::new(Model::ListAppend, Level::StrictSerializable);
    let report = check(&events(lines), &options).unwrap();
    assert_eq!(verdict(&report), "valid", "{}", reasons(&report));
}

#[test]
fn findings_show_keys_as_written() {
    let options = Options::new(Model::RwRegister, Level::StrictSerializable);
    for (key, number) in [
        (":lamp", None),
        ("[:hall 2]", None),
        ("-6", None),
        ("6", Some(6)),
    ] {
        let text = events(&format!(
            "1 invoke txn [[:r {key} nil]]\n1 ok txn [[:r {key} :lit]]"
        ));
        let report = check(&text, &options).unwrap();
        let Decision::Violated { findings } = &report.outcome.decision else {
            panic!("{report:?}");
        };
        assert_eq!(findings[0].key, number);
        assert_eq!(report.keys, [Some(key.to_owned())]);
        let message = format!("the read of key {key} as :lit");
        assert!(
            findings[0].explanation.contains(&message),
            "{}",
            findings[0].explanation
        );
    }
}

/// The explanation of a cycle uses the history's own keys, values and processes.
#[test]
fn cycles_use_names_from_the_history() {
    let lines = "teller invoke txn [[:append :door :open]]\nteller ok txn [[:append :door :open]]
        :guard invoke txn [[:r :door nil]]\n:guard ok txn [[:r :door []]]";
    let options = Options::new(Model::ListAppend, Level::StrictSerializable);
    let report = check(&events(lines), &options).unwrap();
    let explanations = reasons(&report);
    for message in [
        "append :open to :door",
        "by process teller",
        "by process guard",
        "'s append of :open",
        "completed at line 2, before T1 started at line 3",
    ] {
        assert!(explanations.contains(message), "{message}: {explanations}");
    }
    assert!(!explanations.contains("-922"), "{explanations}");
    let text = report.certificate.unwrap().text();
    let certificate = Certificate::parse(text.as_bytes(), "memory".as_ref()).unwrap();
    let diagram = picture::draw(&certificate, reader(&events(lines))).unwrap();
    assert!(
        diagram.contains("wrote :open") || diagram.contains("missed :open"),
        "{diagram}"
    );
}
