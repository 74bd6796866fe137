//! Reads the histories of object workloads, such as counters and queues, and describes their operations in plain text.

use std::io;

use elle_rs::history::Kind;
use keyquake_judge::{ObjectHistory, duplicate_element};
use keyquake_record::{ObjectEntry, node_position, object_entries};
use serde_json::Value;

use super::operations::{Entry, OneHistory};
use super::{Collected, OpKind};

/// Reads an object history and adds its operations to `all`.
pub(super) fn read(
    all: &mut Collected,
    history: &ObjectHistory,
    operations: &mut OneHistory<'_>,
) -> io::Result<()> {
    for entry in object_entries(&history.path)? {
        let entry = entry?;
        all.end_ns = all.end_ns.max(entry.time_ns);
        let operation = Entry {
            index: entry.index,
            time_ns: entry.time_ns,
            process: entry.process,
            kind: entry.kind,
            node: entry.node.as_deref().and_then(node_position),
            error: entry.error.as_deref(),
            operation: OpKind::OfObjects(history.workload, entry.function.clone()),
            is_client: entry.node.is_some(),
        };
        operations.take(all, operation, |invocation| match entry.kind {
            Kind::Ok => describe_completion(&entry, invocation),
            _ => describe_invocation(&entry, &entry.value()),
        });
    }
    Ok(())
}

/// Describes an invocation: "SADD: add 3 to key 20000004".
fn describe_invocation(entry: &ObjectEntry, value: &Value) -> String {
    let key = entry.key.map(|key| format!("key {key}"));
    let (key, steps) = (key.unwrap_or_default(), value);
    let value = format_value(value);
    let text = match entry.function.as_str() {
        "add" | "add-and-get" => format!("add {value} to {key}"),
        "remove" => format!("remove {value} from {key}"),
        "contains" => format!("check for {value} in {key}"),
        "size" => format!("size of {key}"),
        "read" if key.is_empty() => "read all accounts".to_owned(),
        "read" => format!("read {key}"),
        "write" => format!("write {key} = {value}"),
        "renew" => format!("delete {key}, then add {value}"),
        "delete" => format!("delete {key}"),
        "txn" => transaction(steps, false),
        "transfer" => transfer(steps),
        "send" => format!("send message {} to {key}", steps["message"]),
        "receive" => format!(
            "receive from {key}, visibility timeout {} ms",
            steps["visibility-ms"]
        ),
        "acknowledge" => format!("acknowledge message {} of {key}", steps["message"]),
        other => format!("{other} {key} {value}"),
    };
    match &entry.command {
        Some(command) => format!("{command}: {}", text.trim_end()),
        None => text.trim_end().to_owned(),
    }
}

/// Describes a successful completion, including its result. `invocation` is the description of the invocation.
fn describe_completion(entry: &ObjectEntry, invocation: Option<&str>) -> String {
    let mut value = entry.value();
    // The completions of these functions repeat the whole request.
    match entry.function.as_str() {
        "txn" => return transaction(&value, true),
        "transfer" if invocation.is_none() => return transfer(&value),
        _ => {}
    }
    if let (Some(duplicate), Some(elements)) = (duplicate_element(entry), value.as_array_mut())
        && let Some(element) = elements.iter_mut().find(|one| **one == duplicate)
    {
        *element = format!("{duplicate} (repeated)").into();
    }
    let invocation =
        invocation.map_or_else(|| describe_invocation(entry, &Value::Null), str::to_owned);
    match (&value, entry.function.as_str()) {
        (Value::Null, "add" | "remove" | "write")
        | (_, "send" | "acknowledge" | "renew" | "transfer") => invocation,
        (Value::Array(deliveries), "receive") => {
            let messages = deliveries.iter().map(|one| one["message"].clone());
            format!("{invocation} → {}", format_value(&messages.collect()))
        }
        _ => format!("{invocation} → {}", format_value(&value)),
    }
}

/// Describes a transaction: "read key 5 → 3; write key 6 = 1".
fn transaction(steps: &Value, is_done: bool) -> String {
    let step = |step: &Value| {
        let part = |index: usize| step.get(index).map(format_value).unwrap_or_default();
        match step.get(0).and_then(Value::as_str) {
            Some("w") => format!("write key {} = {}", part(1), part(2)),
            _ if is_done => format!("read key {} → {}", part(1), part(2)),
            _ => format!("read key {}", part(1)),
        }
    };
    let steps = steps.as_array().into_iter().flatten();
    steps.map(step).collect::<Vec<_>>().join("; ")
}

/// Describes a transfer: "transfer 4 from 60000002 to 60000001".
fn transfer(value: &Value) -> String {
    let part = |name: &str| value.get(name).map(format_value).unwrap_or_default();
    let (amount, from, to) = (part("amount"), part("from"), part("to"));
    format!("transfer {amount} from {from} to {to}")
}

/// Formats a value in the style used for register and list operations: `nil`, `[1 2 3]`, `1: 100, 2: 95`.
fn format_value(value: &Value) -> String {
    match value {
        Value::Null => "nil".to_owned(),
        Value::Bool(true) => "yes".to_owned(),
        Value::Bool(false) => "no".to_owned(),
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        Value::Object(fields) => {
            let fields = fields
                .iter()
                .map(|(name, value)| format!("{name}: {}", format_value(value)));
            fields.collect::<Vec<_>>().join(", ")
        }
        Value::Array(elements) => {
            let elements: Vec<String> = elements.iter().map(format_value).collect();
            format!("[{}]", elements.join(" "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn describes_object_operations() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let file = dir.path().join("1.jsonl");
        let lines = [
            (
                r#""f":"read","command":"XRANGE","key":2,"value":null"#,
                r#""value":[1,2,3],"error":"duplicate-elements 2: twice""#,
                "XRANGE: read key 2 → [1 2 (repeated) 3]",
            ),
            (
                r#""f":"add-and-get","key":1,"value":1"#,
                r#""value":5"#,
                "add 1 to key 1 → 5",
            ),
            (
                r#""f":"contains","key":2,"value":9"#,
                r#""value":false"#,
                "check for 9 in key 2 → no",
            ),
            (
                r#""f":"add","key":2,"value":9"#,
                r#""value":null"#,
                "add 9 to key 2",
            ),
            (
                r#""f":"read","key":2,"value":null"#,
                r#""value":[1,2]"#,
                "read key 2 → [1 2]",
            ),
            (
                r#""f":"read","value":null"#,
                r#""value":{"6":95}"#,
                "read all accounts → 6: 95",
            ),
            (
                r#""f":"txn","value":[["r",4,null],["w",5,1]]"#,
                r#""value":[["r",4,3],["w",5,1]]"#,
                "read key 4 → 3; write key 5 = 1",
            ),
            (
                r#""f":"transfer","value":{"amount":4,"from":6,"to":7}"#,
                r#""value":{"amount":4,"from":6,"to":7}"#,
                "transfer 4 from 6 to 7",
            ),
        ];
        for (invocation, completion, expected) in lines {
            let (head, _) = invocation.split_once(",\"value\"").expect("a value");
            let text = format!(
                "{{\"process\":1,\"type\":\"invoke\",{invocation}}}\n{{\"process\":1,\"type\":\"ok\",{head},{completion}}}\n"
            );
            std::fs::write(&file, text).expect("a file");
            let entries: Result<Vec<_>, _> =
                object_entries(&file).expect("the history opens").collect();
            let entries = entries.expect("the history is readable");
            let invocation = describe_invocation(&entries[0], &entries[0].value());
            assert_eq!(
                describe_completion(&entries[1], Some(&invocation)),
                expected
            );
        }
    }
}
