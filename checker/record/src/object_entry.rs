//! Reads the histories of objects as a run records them: a JSON object on each line.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use elle_rs::history::{Key, Kind};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// An invocation or a completion in such a history.
#[derive(Clone, Debug, Deserialize)]
pub struct ObjectEntry {
    /// Its position in the file, from 0. Findings name an operation by that of its invocation.
    #[serde(skip)]
    pub index: u64,
    /// Nanoseconds since the run began.
    #[serde(default, rename = "time")]
    pub time_ns: u64,
    pub process: u32,
    /// Whether it begins or ends an operation, and how.
    #[serde(rename = "type", deserialize_with = "kind")]
    pub kind: Kind,
    /// The operation: `read`, `add`, `txn`, …
    #[serde(rename = "f")]
    pub function: String,
    /// The object, where operations have a single one.
    pub key: Option<Key>,
    /// The node that was asked; `None` for what a model assumes and no client did, as that something expires.
    pub node: Option<String>,
    /// The store's name for what it was asked.
    pub command: Option<String>,
    /// Why it failed, or what is wrong with the answer.
    pub error: Option<String>,
    #[serde(skip)]
    line: String,
}

impl ObjectEntry {
    /// The argument or the answer. It is parsed only here, since it can be long.
    pub fn value(&self) -> Value {
        let line: Value = serde_json::from_str(&self.line).unwrap_or_default();
        line.get("value").cloned().unwrap_or_default()
    }
}

fn kind<'de, D: Deserializer<'de>>(word: D) -> Result<Kind, D::Error> {
    Ok(match &*String::deserialize(word)? {
        "invoke" => Kind::Invoke,
        "ok" => Kind::Ok,
        "fail" => Kind::Fail,
        _ => Kind::Info,
    })
}

/// The entries of a history of objects. A line that was cut off is passed over: the checker tells of it.
pub fn object_entries(path: &Path) -> io::Result<impl Iterator<Item = io::Result<ObjectEntry>>> {
    let lines = BufReader::new(File::open(path)?).lines();
    Ok((0..).zip(lines).filter_map(|(index, line)| {
        let line = match line {
            Ok(line) => line,
            Err(error) => return Some(Err(error)),
        };
        let entry: ObjectEntry = serde_json::from_str(&line).ok()?;
        Some(Ok(ObjectEntry {
            index,
            line,
            ..entry
        }))
    }))
}
