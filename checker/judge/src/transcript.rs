//! Adds the requests and responses behind a violation to its explanation, so that nobody has to open the history.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;

use elle_rs::history::Kind;
use keyquake_invariants::Anomaly;
use keyquake_record::{ObjectEntry, Violation, object_entries};
use serde_json::Value;

use crate::duplicates::duplicate_element;

/// The most requests that one explanation shows.
const REQUESTS_MAX: usize = 4;
/// A longer list is shown by its length, and by whether it has the elements that the other requests wrote.
const ELEMENTS_MAX: usize = 8;
/// The anomalies whose last operation is a wrong response, which other writes to its key may have caused.
const AFTER_WRITES: [Anomaly; 3] = [
    Anomaly::WrongSize,
    Anomaly::DuplicateElements,
    Anomaly::Lost,
];

struct Request {
    invocation: ObjectEntry,
    completion: Option<ObjectEntry>,
}

/// Extends the violations of the object history at `path`.
pub(crate) fn add_requests(path: &Path, findings: &mut [Violation]) {
    let requests = read(path, findings);
    for violation in findings {
        let ops = BTreeSet::from_iter(&violation.ops);
        let mut all = Vec::from_iter(ops.into_iter().filter_map(|index| requests.get(index)));
        if let [.., read] = all[..]
            && violation.is_any(&AFTER_WRITES)
        {
            // These writes are not added to `ops`, which determine how violations are grouped.
            let others = writes_before(read, &requests)
                .filter(|one| !violation.ops.contains(&one.invocation.index));
            all.extend(others.take(REQUESTS_MAX.saturating_sub(all.len())));
            all.sort_by_key(|one| one.invocation.index);
        }
        let label = if all.len() > REQUESTS_MAX {
            "Last requests"
        } else {
            "Requests"
        };
        let shown = &all[all.len().saturating_sub(REQUESTS_MAX)..];
        let written = BTreeSet::from_iter(
            shown
                .iter()
                .filter_map(|one| one.invocation.value().as_u64()),
        );
        let texts = Vec::from_iter(shown.iter().map(|one| one.describe(&written)));
        if !texts.is_empty() {
            violation.explanation += &format!(". {label}: {}", texts.join("; "));
        }
    }
}

/// Reads the client requests that the violations may show, keyed by the index of their invocation.
fn read(path: &Path, findings: &[Violation]) -> BTreeMap<u64, Request> {
    let wanted = BTreeSet::from_iter(findings.iter().flat_map(|one| &one.ops));
    let keys = BTreeSet::from_iter(
        findings
            .iter()
            .filter(|one| one.is_any(&AFTER_WRITES))
            .map(|one| one.key),
    );
    let (mut requests, mut open) = (BTreeMap::<u64, Request>::new(), HashMap::new());
    if wanted.is_empty() {
        return requests;
    }
    for entry in object_entries(path)
        .into_iter()
        .flatten()
        .map_while(Result::ok)
    {
        let pending = open.remove(&entry.process);
        if entry.kind != Kind::Invoke {
            if let Some(request) = pending.and_then(|index| requests.get_mut(&index)) {
                request.completion = Some(entry);
            }
        } else if entry.node.is_some()
            && (wanted.contains(&entry.index) || keys.contains(&entry.key) && is_write(&entry))
        {
            open.insert(entry.process, entry.index);
            requests.insert(
                entry.index,
                Request {
                    invocation: entry,
                    completion: None,
                },
            );
        }
    }
    requests
}

fn is_write(entry: &ObjectEntry) -> bool {
    !matches!(&*entry.function, "read" | "contains" | "size")
}

/// Returns the write of the duplicate in a response, or else the earlier writes to its key, newest first.
fn writes_before<'a>(
    read: &'a Request,
    all: &'a BTreeMap<u64, Request>,
) -> impl Iterator<Item = &'a Request> {
    let response = read.completion.as_ref().unwrap_or(&read.invocation);
    let duplicate = duplicate_element(response);
    all.range(..response.index)
        .rev()
        .map(|(_, one)| one)
        .filter(move |one| {
            one.invocation.key == read.invocation.key
                && is_write(&one.invocation)
                && one
                    .completion
                    .as_ref()
                    .is_none_or(|completion| completion.kind != Kind::Fail)
                && duplicate.is_none_or(|element| one.invocation.value() == element)
        })
}

impl Request {
    fn describe(&self, written: &BTreeSet<u64>) -> String {
        let Request {
            invocation,
            completion,
        } = self;
        let command = invocation.command.as_ref().unwrap_or(&invocation.function);
        let node = invocation.node.as_deref().unwrap_or_default();
        let sent = invocation.value();
        let argument = if sent.is_null() {
            String::new()
        } else {
            format!(" {}", brief(&sent, written))
        };
        let mut response = match completion.as_ref().map(|one| (one.kind, one.value())) {
            Some((Kind::Ok, value))
                if (value == sent || value.is_null())
                    && is_write(invocation)
                    && invocation.function != "add-and-get" =>
            {
                "succeeded".to_owned()
            }
            Some((Kind::Ok, value)) => format!("returned {}", brief(&value, written)),
            Some((Kind::Fail, _)) => "failed".to_owned(),
            _ => "had an unknown outcome".to_owned(),
        };
        if let Some(element) = completion.as_ref().and_then(duplicate_element) {
            response += &format!(", with {element} repeated");
        }
        // The name of a command does not include its options.
        let condition = match &*invocation.function {
            "put-if-absent" if invocation.command.is_some() => " if absent",
            "put-if-present" if invocation.command.is_some() => " if present",
            _ => "",
        };
        // Without their ends, concurrent requests would appear to be sequential.
        let seconds = |entry: &ObjectEntry| entry.time_ns as f64 / 1e9;
        let end = completion
            .as_ref()
            .map(|one| format!("–{:.3}", seconds(one)))
            .unwrap_or_default();
        format!(
            "{command}{argument}{condition} on {node} at {:.3}{end} s {response}",
            seconds(invocation)
        )
    }
}

fn brief(value: &Value, written: &BTreeSet<u64>) -> String {
    let Some(all) = value.as_array().filter(|all| all.len() > ELEMENTS_MAX) else {
        return value.to_string();
    };
    let mut text = format!("{} elements", all.len());
    for &element in written {
        let relation = if all.contains(&element.into()) {
            "including"
        } else {
            "without"
        };
        text += &format!(", {relation} {element}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shows_commands_and_responses_in_the_order_of_their_invocations() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lines = [
            (1, "invoke", "add", "ZADD", "7"),
            (2, "invoke", "delete", "DEL", "null"),
            (1, "ok", "add", "ZADD", "7"),
            (1, "invoke", "size", "ZCARD", "null"),
            (1, "ok", "size", "ZCARD", "1"),
            (1, "invoke", "read", "ZRANGE", "null"),
            (1, "ok", "read", "ZRANGE", "[7]"),
        ]
        .map(|(process, kind, f, command, value)| {
            format!(r#"{{"process":{process},"type":"{kind}","f":"{f}","command":"{command}","value":{value},"node":"n1"}}"#)
        });
        std::fs::write(&file, lines.join("\n")).unwrap();
        let mut findings = [Violation {
            ops: vec![5, 0, 1],
            ..Violation::default()
        }];
        add_requests(file.path(), &mut findings);
        assert_eq!(
            findings[0].explanation,
            ". Requests: ZADD 7 on n1 at 0.000–0.000 s succeeded; DEL on n1 at 0.000 s had an unknown outcome; \
             ZRANGE on n1 at 0.000–0.000 s returned [7]"
        );
    }

    #[test]
    fn a_duplicate_is_shown_with_its_write() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lines = [
            ("invoke", "add", "7"),
            ("ok", "add", r#"null,"time":3000000000"#),
            ("invoke", "add", "8"),
            ("ok", "add", "null"),
            ("invoke", "read", "null"),
            (
                "ok",
                "read",
                r#"[1,2,3,4,5,6,7,8,9],"error":"duplicate-elements 7: twice""#,
            ),
        ]
        .map(|(kind, f, value)| {
            format!(r#"{{"process":1,"type":"{kind}","f":"{f}","value":{value},"node":"n1"}}"#)
        });
        std::fs::write(&file, lines.join("\n")).unwrap();
        let mut findings = [Violation {
            anomaly: Anomaly::DuplicateElements.into(),
            ops: vec![4],
            ..Violation::default()
        }];
        add_requests(file.path(), &mut findings);
        assert_eq!(
            findings[0].explanation,
            ". Requests: add 7 on n1 at 0.000–3.000 s succeeded; read on n1 at 0.000–0.000 s returned 9 elements, \
             including 7, with 7 repeated"
        );
    }
}
