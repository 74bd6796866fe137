//! Reads object histories. These are the separate histories of workloads such as counters and queues, stored with one
//! JSON object per line.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::time::Duration;

use elle_rs::history::{Key, Kind};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// How much earlier than recorded an element with a TTL may expire when no clock is skewed. The tolerance is needed
/// because a busy host can record the expiry late. The workloads and the checker must use the same value.
pub const EARLY_EXPIRY: Duration = Duration::from_millis(500);

/// An invocation or a completion in an object history.
#[derive(Clone, Debug, Deserialize)]
pub struct ObjectEntry {
    /// The zero-based line number in the file. Findings identify an operation by the index of its invocation.
    #[serde(skip)]
    pub index: u64,
    /// Nanoseconds since the start of the run.
    #[serde(default, rename = "time")]
    pub time_ns: u64,
    pub process: u32,
    /// Whether the entry is an invocation or a completion, and the outcome of a completion.
    #[serde(rename = "type", deserialize_with = "kind")]
    pub kind: Kind,
    /// The operation: `read`, `add`, `txn`, …
    #[serde(rename = "f")]
    pub function: String,
    /// The key of the object, if the operation accesses a single object.
    pub key: Option<Key>,
    /// The node that received the request. `None` for an operation that is implied by the model rather than performed
    /// by a client, such as an expiry.
    pub node: Option<String>,
    /// The store's own name for the request.
    pub command: Option<String>,
    /// The TTL in milliseconds set by an `add` or `contains` operation, or 0 if the operation removes the TTL.
    #[serde(rename = "lifetime-ms")]
    pub lifetime_ms: Option<u64>,
    /// Why the operation failed, or what is wrong with the response.
    pub error: Option<String>,
    /// Identifies a wrong response to a line of a script.
    pub deviation: Option<String>,
    #[serde(skip)]
    line: String,
}

impl ObjectEntry {
    /// Returns the argument or the result. The value can be large, so it is only parsed on demand.
    pub fn value(&self) -> Value {
        let line: Value = serde_json::from_str(&self.line).unwrap_or_default();
        line.get("value").cloned().unwrap_or_default()
    }

    /// Returns the key of each step of a transaction, whether the step is a read, and its integer value.
    pub fn steps(&self) -> Vec<(Key, bool, Option<i64>)> {
        let value = self.value();
        let step = |step: &Value| Some((step[1].as_u64()?, step[0] == "r", step[2].as_i64()));
        Vec::from_iter(value.as_array().into_iter().flatten().filter_map(step))
    }
}

fn kind<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Kind, D::Error> {
    Ok(match &*String::deserialize(deserializer)? {
        "invoke" => Kind::Invoke,
        "ok" => Kind::Ok,
        "fail" => Kind::Fail,
        _ => Kind::Info,
    })
}

/// Returns the entries of an object history. Truncated lines are skipped, because the checker reports them.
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
