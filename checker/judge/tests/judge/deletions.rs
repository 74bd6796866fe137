//! Tests of the model for keys that are deleted and reused.

use std::fs;

use keyquake_judge::Verdict;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::objects::{check_model, lines};

/// Returns the OBJ verdict on a history, and its anomalies.
fn verdict(history: &str) -> (Verdict, Vec<String>) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("2.jsonl");
    fs::write(&path, history).unwrap();
    let invariants = check_model("deletion", &path);
    let objects = invariants.into_iter().find(|one| one.id == "OBJ").unwrap();
    let findings = objects
        .findings
        .into_iter()
        .map(|violation| violation.anomaly);
    (objects.verdict, findings.collect())
}

#[test]
fn detects_each_inconsistent_response() {
    let ok_op = |f, argument, value| (f, argument, "ok", value);
    let (yes, no) = (r#""value":true"#, r#""value":false"#);
    let (one, none) = (r#""value":[1]"#, r#""value":[]"#);
    let add = ok_op("add", "1", r#""value":null"#);
    let renew = ok_op("renew", "2", r#""value":2"#);
    let put = ok_op("put", "2", yes);
    let delete = ok_op("delete", "null", yes);
    let lost_delete = ("delete", "null", "info", r#""error":"timeout: x""#);
    let size = |value| ok_op("size", "null", value);
    let read = |value| ok_op("read", "null", value);
    for (operations, anomaly) in [
        (vec![add, read(one), delete, read(none)], None),
        (vec![add, delete, read(one)], Some("deleted-value")),
        (
            vec![add, delete, ok_op("contains", "1", yes)],
            Some("deleted-value"),
        ),
        (
            vec![add, renew, read(r#""value":[1,2]"#)],
            Some("deleted-value"),
        ),
        (vec![add, read(none)], Some("lost")),
        (vec![add, read(one), put, read(one)], Some("deleted-value")),
        (vec![read(one)], Some("thin-air")),
        (vec![read(one), add], Some("thin-air")),
        (vec![add, delete, size(r#""value":1"#)], Some("wrong-size")),
        (vec![add, size(r#""value":0"#)], Some("wrong-size")),
        // An indeterminate deletion may take effect at any later time, but only once.
        (vec![add, lost_delete, read(one), read(none)], None),
        (
            vec![add, lost_delete, read(none), read(one)],
            Some("deleted-value"),
        ),
        (
            vec![add, delete, ok_op("delete", "null", yes)],
            Some("wrong-size"),
        ),
        (vec![add, ok_op("delete", "null", no)], Some("lost")),
        (vec![put, ok_op("put-if-absent", "3", yes)], Some("lost")),
        (
            vec![put, ok_op("put-if-absent", "3", no), read(r#""value":[2]"#)],
            None,
        ),
        (
            vec![put, ok_op("put-if-absent", "3", no), read(r#""value":[3]"#)],
            Some("lost"),
        ),
        (
            vec![ok_op("put-if-absent", "3", no), put],
            Some("wrong-size"),
        ),
        (
            vec![ok_op("put-if-present", "3", yes), put],
            Some("wrong-size"),
        ),
        (vec![put, ok_op("put-if-present", "3", no)], Some("lost")),
    ] {
        let (verdict, anomalies) = verdict(&lines(&operations));
        let expected = match anomaly {
            Some(_) => Verdict::Violated,
            None => Verdict::Valid,
        };
        assert_eq!(verdict, expected, "{operations:?}: {anomalies:?}");
        let is_named = anomaly.is_none_or(|anomaly| anomalies.iter().any(|one| one == anomaly));
        assert!(is_named, "{operations:?}: {anomalies:?}");
    }
}

/// Generates a linearizable history of one key with several concurrent clients.
fn random_history(random: &mut StdRng, is_string: bool) -> String {
    let mut elements: Vec<u64> = Vec::new();
    let mut entries: Vec<(i64, String)> = Vec::new();
    for operation in 1..80 {
        let existed = !elements.is_empty();
        let kinds = if is_string {
            [
                "put",
                "put-if-absent",
                "put-if-present",
                "renew",
                "delete",
                "read",
                "size",
            ]
        } else {
            ["add", "add", "renew", "delete", "contains", "read", "size"]
        };
        let f = kinds[random.random_range(0..kinds.len())];
        let is_lost = random.random_ratio(1, 12);
        let takes_effect = !is_lost || random.random_ratio(1, 2);
        let other = random.random_range(1..=operation);
        let (argument, response) = match f {
            "read" => ("null".to_owned(), format!("{elements:?}")),
            "size" => ("null".to_owned(), elements.len().to_string()),
            "contains" => (other.to_string(), elements.contains(&other).to_string()),
            "delete" => ("null".to_owned(), existed.to_string()),
            "put-if-absent" => (operation.to_string(), (!existed).to_string()),
            "put-if-present" => (operation.to_string(), existed.to_string()),
            _ => (operation.to_string(), "true".to_owned()),
        };
        if takes_effect && response != "false" && !["read", "size", "contains"].contains(&f) {
            if f != "add" {
                elements.clear();
            }
            if f != "delete" {
                elements.push(operation);
            }
        }
        let at = 10 * operation as i64;
        let mut entry = |timestamp, kind, value: &str| {
            let text = format!(
                r#"{{"process":{operation},"node":"n1","key":1,"f":"{f}","type":"{kind}","value":{value}}}"#
            );
            entries.push((timestamp, text));
        };
        entry(at - random.random_range(0..40), "invoke", &argument);
        if is_lost {
            entry(at + 5_000, "info", &argument)
        } else {
            entry(at + random.random_range(1..40), "ok", &response)
        }
    }
    entries.sort();
    entries.into_iter().map(|(_, text)| text + "\n").collect()
}

#[test]
fn accepts_correct_histories_and_detects_a_falsified_response() {
    let mut random = StdRng::seed_from_u64(7);
    for turn in 0..300 {
        let history = random_history(&mut random, turn % 2 == 0);
        assert_eq!(verdict(&history), (Verdict::Valid, vec![]), "{history}");
        // By the end of the history, the first element added has been deleted or overwritten.
        let last = [
            ("delete", "null", r#""value":null"#),
            ("read", "null", r#""value":[1000]"#),
        ];
        let mut falsified =
            r#"{"process":998,"node":"n1","key":1,"f":"add","type":"invoke","value":1000}
{"process":998,"node":"n1","key":1,"f":"add","type":"ok","value":true}
"#
            .to_owned()
                + &history;
        for (f, argument, response) in last {
            let head = format!(r#""process":999,"node":"n1","key":1,"f":"{f}""#);
            falsified += &format!("{{{head},\"type\":\"invoke\",\"value\":{argument}}}\n");
            falsified += &format!("{{{head},\"type\":\"ok\",{response}}}\n");
        }
        let (verdict, _) = verdict(&falsified);
        assert_eq!(verdict, Verdict::Violated, "{falsified}");
    }
}

#[test]
fn a_lost_element_does_not_hide_a_wrong_size() {
    let anomalies = |size| {
        let (add, read) = (
            ("add", "1", "ok", r#""value":null"#),
            ("read", "null", "ok", r#""value":[]"#),
        );
        verdict(&lines(&[add, read, ("size", "null", "ok", size)])).1
    };
    assert_eq!(anomalies(r#""value":1"#), ["lost"]);
    assert_eq!(anomalies(r#""value":2"#), ["lost", "wrong-size"]);
}
