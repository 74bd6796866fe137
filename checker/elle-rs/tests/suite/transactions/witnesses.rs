//! A finding names the operation that shows the anomaly.

use elle_rs::levels::Level;
use elle_rs::transactions::{Model, Options};

use super::{check, events, reasons};

/// The read of process 2 is as long as that of process 3, but ends with its own append.
#[test]
fn named_read_contains_the_element() {
    for (element, anomaly) in [
        (2, "contains 2, which was appended by the failed"),
        (9, "contains 9, which no transaction appended"),
        (1, "contains 1 twice"),
    ] {
        let lines = format!(
            "0 invoke txn [[:append 1 1]]
             0 ok txn [[:append 1 1]]
             1 invoke txn [[:append 1 2]]
             1 fail txn [[:append 1 2]]
             2 invoke txn [[:append 1 3] [:r 1 nil]]
             2 ok txn [[:append 1 3] [:r 1 [1 3]]]
             3 invoke txn [[:r 1 nil]]
             3 ok txn [[:r 1 [1 {element}]]]"
        );
        for level in [Level::ReadCommitted, Level::StrictSerializable] {
            let options = Options::new(Model::ListAppend, level);
            let reasons = reasons(&check(&events(&lines), &options).unwrap());
            let read = format!("as [1, {element}] by process 3");
            let names_read = |line: &str| line.contains(&read) && line.contains(anomaly);
            assert!(reasons.lines().any(names_read), "{reasons}");
        }
    }
}
