//! Adds the requests and responses behind a finding to its explanation, so that nobody has to open the history.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;

use elle_rs::history::Kind;
use keyquake_record::{ObjectEntry, object_entries};
use serde_json::Value;

use crate::finding::Finding;

/// The most requests that one explanation shows.
const REQUESTS_MAX: usize = 4;
/// A longer list is shown by its length.
const ELEMENTS_MAX: usize = 8;

/// Extends the findings of the object history at `path`.
pub(crate) fn add_requests(path: &Path, findings: &mut [Finding]) {
    let wanted = BTreeSet::from_iter(findings.iter().flat_map(|one| one.ops.iter().copied()));
    if wanted.is_empty() {
        return;
    }
    let (mut requests, mut open) = (BTreeMap::new(), HashMap::new());
    for entry in object_entries(path)
        .into_iter()
        .flatten()
        .map_while(Result::ok)
    {
        if entry.kind == Kind::Invoke && wanted.contains(&entry.index) {
            requests.insert(entry.index, describe(&entry, None));
            open.insert(entry.process, entry);
        } else if let Some(invocation) = open.remove(&entry.process) {
            requests.insert(invocation.index, describe(&invocation, Some(&entry)));
        }
    }
    for finding in findings {
        let ops = BTreeSet::from_iter(&finding.ops);
        let all = Vec::from_iter(
            ops.into_iter()
                .filter_map(|index| requests.get(index)?.as_deref()),
        );
        let shown = all[all.len().saturating_sub(REQUESTS_MAX)..].join("; ");
        if !shown.is_empty() {
            let label = if all.len() > REQUESTS_MAX {
                "Last requests"
            } else {
                "Requests"
            };
            finding.explanation += &format!(". {label}: {shown}");
        }
    }
}

fn describe(invocation: &ObjectEntry, completion: Option<&ObjectEntry>) -> Option<String> {
    let (command, node) = (
        invocation.command.as_ref().unwrap_or(&invocation.function),
        invocation.node.as_ref()?,
    );
    let sent = invocation.value();
    let argument = if sent.is_null() {
        String::new()
    } else {
        format!(" {}", brief(&sent))
    };
    let response = match completion.map(|one| (one.kind, one.value())) {
        Some((Kind::Ok, value))
            if value == sent
                && invocation.function != "read"
                && invocation.function != "add-and-get" =>
        {
            "succeeded".to_owned()
        }
        Some((Kind::Ok, value)) => format!("returned {}", brief(&value)),
        Some((Kind::Fail, _)) => "failed".to_owned(),
        _ => "had an unknown outcome".to_owned(),
    };
    let seconds = invocation.time_ns as f64 / 1e9;
    Some(format!(
        "{command}{argument} on {node} at {seconds:.3} s {response}"
    ))
}

fn brief(value: &Value) -> String {
    match value {
        Value::Array(all) if all.len() > ELEMENTS_MAX => format!("{} elements", all.len()),
        _ => value.to_string(),
    }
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
        let mut findings = [Finding {
            ops: vec![5, 0, 1],
            ..Finding::default()
        }];
        add_requests(file.path(), &mut findings);
        assert_eq!(
            findings[0].explanation,
            ". Requests: ZADD 7 on n1 at 0.000 s succeeded; DEL on n1 at 0.000 s had an unknown outcome; ZRANGE on n1 \
             at 0.000 s returned [7]"
        );
    }
}
