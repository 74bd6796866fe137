//! Misnamed or quoted fields are either read or rejected, never silently ignored.

use super::{reader, to_edn, values};

#[test]
fn field_names_ignore_case_and_colons() {
    let expected = "{:index 5, :time 6, :type :ok, :process 2, :f :read, :key 8, :value 9}\n";
    for text in [
        r#"{"Index":5,"Time":6,"Type":" OK ","Process":2,"F":"read","Key":8,"Value":9}"#,
        r#"{":index":5,":time":6,":type":":ok",":process":2,":f":"read",":key":8,":value":9}"#,
        "{:INDEX 5, :TIME 6, :TYPE :ok, :PROCESS 2, :F :read, :KEY 8, :VALUE 9, :node :n1}",
    ] {
        assert_eq!(
            to_edn(reader(text, None).unwrap()).unwrap().0,
            expected,
            "{text}"
        );
    }
}

#[test]
fn rejects_misnamed_fields_with_a_hint() {
    for (text, message) in [
        (
            "\n{:type :ok, :process 1, :f :txn, :ops [[:r 1 2]]}",
            "h:2: the operation has no :value but has a field \"ops\"",
        ),
        (
            r#"{"type":"ok","process":1,"f":"read","Result":5}"#,
            "h:1: the operation has no :value but has a field \"Result\"",
        ),
        (
            r#"{"type":"ok","client":1,"f":"read","value":5}"#,
            "the operation has no :process but has a field \"client\"",
        ),
        (
            "{:type :ok, :process 1, :op :read, :value 5}",
            "the operation has no :f but has a field \"op\"",
        ),
        (
            "{:type :ok, :process 1, :f :read, :k 3, :value 5}",
            "the operation has no :key but has a field \"k\"",
        ),
        (
            r#"{"type":"ok","process":1,"f":"read","value":null,"Reply":5}"#,
            "has a :value of nil and also a field \"Reply\"",
        ),
        (
            "{:type :ok, :process [1 2], :f :read}",
            ":process must be a number or a name",
        ),
        ("{:type :ok, :process 1, :f 7}", ":f must be a name, not 7"),
        (r#"{"type":"ok","value":1,"Value":2}"#, "duplicate"),
    ] {
        let error = reader(text, None).and_then(to_edn).unwrap_err().to_string();
        assert!(error.contains(message), "{text}: {error}");
    }
    // Misnamed fields are ignored if the real field is also present, if they are in a nemesis entry, or if they carry
    // no data.
    for text in [
        "{:type :ok, :process 1, :f :txn, :value [], :ops [1], :client 4, :op :x}",
        "{:type :info, :process :nemesis, :f :kill, :result 5}",
        "{:type :invoke, :process 1, :f :read, :result nil}",
        "{:type :ok, :process 1, :f :write, :value nil, :result \"OK\"}",
    ] {
        assert!(to_edn(reader(text, None).unwrap()).is_ok(), "{text}");
    }
}

#[test]
fn parses_quoted_transaction_steps() {
    let lines = [
        r#"{"type":"ok","process":1,"f":"txn","value":"[[\"append\", 4, 1], [\"r\", 4, [1]]]"}"#,
        r#"{"type":"ok","process":1,"f":"txn","value":" [ [\"r\", 4, null] ] "}"#,
        r#"{"type":"ok","process":1,"f":"txn","value":"[[:w 4 1] [:r :x nil]]"}"#,
        // A register may hold any string.
        r#"{"type":"ok","process":1,"f":"read","value":"[[1, 2]]"}"#,
        r#"{"type":"ok","process":1,"f":"read","value":"[\"r\", 1]"}"#,
        r#"{"type":"ok","process":1,"f":"read","value":"{\"r\": 1}"}"#,
    ];
    let expected = [
        r#"[["append" 4 1] ["r" 4 [1]]]"#,
        r#"[["r" 4 nil]]"#,
        "[[:w 4 1] [:r :x nil]]",
        r#""[[1, 2]]""#,
        r#""[\"r\", 1]""#,
        r#""{\"r\": 1}""#,
    ];
    assert_eq!(values(&lines.join("\n")), expected);
    for odd in [
        "[['r', 4, None]]",
        r#"[[\"r\", 4"#,
        "[[:r 4 nil]] [[:r 5 nil]]",
    ] {
        let text = format!("\n{{\"type\":\"ok\",\"f\":\"txn\",\"value\":\"{odd}\"}}");
        let error = reader(&text, None)
            .and_then(to_edn)
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("h:2: :value is a string that looks like the steps"),
            "{odd}: {error}"
        );
    }
}

#[test]
fn control_characters_are_escaped() {
    let red = "\\u001b[31m\\u0007\\u009b";
    let text = format!("{{\"type\":\"ok\",\"f\":\"{red}\",\"value\":[\"{red}\"]}}");
    let (edn, _) = to_edn(reader(&text, None).unwrap()).unwrap();
    assert!(
        !edn.trim_end().contains(char::is_control) && edn.contains("\\u001b[31m"),
        "{edn}"
    );
    let raw = "\u{1b}]0;title\u{7}";
    for text in [
        format!("{{:type :{raw}}}"),
        format!("{{:type :ok, :swapped {raw}}}"),
        format!("{{:type :ok, :process 1, :f 3, :value {raw}}}"),
        format!("{{\"type\":\"{raw}\"}}"),
        format!("1\t:ok\t:read\t\"{raw}\n"),
    ] {
        let error = reader(&text, None)
            .and_then(to_edn)
            .unwrap_err()
            .to_string();
        assert!(!error.contains(char::is_control), "{error:?}");
    }
    let missing = elle_rs::history::stream::Reader::open("no/\u{1b}[2Jsuch".as_ref(), None);
    let error = missing.err().unwrap().to_string();
    assert!(error.contains("no/\\u001b[2Jsuch"), "{error:?}");
}
