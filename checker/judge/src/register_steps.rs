//! Splits a history of register transactions by Raft group. A step is `["r", key, value]` or `["w", …]`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use elle_rs::history::{Key, Kind};
use keyquake_record::object_entries;
use serde_json::Value;

use crate::expectations::KeyGroups;
use crate::groups::CrossGroup;

fn group_of(step: &Value, groups: &KeyGroups) -> Option<u16> {
    step[1].as_u64().map(|key| groups.of(key))
}

/// Returns the history, keeping only the transaction steps that access the selected keys. Line numbers are preserved.
pub(crate) fn of_keys(history: &Path, is_kept: &dyn Fn(Key) -> bool) -> io::Result<Vec<u8>> {
    let mut lines = Vec::new();
    for line in BufReader::new(File::open(history)?).lines() {
        let mut line = line?;
        if let Ok(mut entry) = serde_json::from_str::<Value>(&line)
            && let Some(steps) = entry.get_mut("value").and_then(Value::as_array_mut)
        {
            steps.retain(|step| step[1].as_u64().is_none_or(is_kept));
            line = entry.to_string();
        }
        lines.extend(line.bytes().chain(*b"\n"));
    }
    Ok(lines)
}

/// Returns the keys that the transactions with these invocation indices access.
pub(crate) fn keys(history: &Path, ops: &BTreeSet<u64>) -> io::Result<Vec<Key>> {
    let mut keys = Vec::new();
    for entry in object_entries(history)? {
        let entry = entry?;
        if ops.contains(&entry.index)
            && let Value::Array(steps) = entry.value()
        {
            keys.extend(steps.iter().filter_map(|step| step[1].as_u64()));
        }
    }
    Ok(keys)
}

pub(crate) fn cross_group(history: &Path, groups: &KeyGroups) -> io::Result<CrossGroup> {
    let mut transactions = CrossGroup::default();
    for (index, line) in (0..).zip(BufReader::new(File::open(history)?).lines()) {
        let entry: Value = serde_json::from_str(&line?).unwrap_or_default();
        let kind = match entry["type"].as_str() {
            Some("invoke") => Kind::Invoke,
            Some("ok") => Kind::Ok,
            Some("fail") => Kind::Fail,
            _ => Kind::Info,
        };
        let steps = entry["value"].as_array().into_iter().flatten();
        let steps = steps.filter_map(|step| Some((group_of(step, groups)?, step[0] != "r")));
        // A bank transfer has no steps, and writes two accounts.
        let accounts = ["from", "to"].map(|field| entry["value"][field].as_u64());
        let accounts = accounts
            .into_iter()
            .flatten()
            .map(|key| (groups.of(key), true));
        let process = entry["process"].as_u64().unwrap_or_default() as u32;
        transactions.add((index, process, kind), steps.chain(accounts));
    }
    Ok(transactions)
}
