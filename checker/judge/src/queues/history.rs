//! Reads the history of the `queue` workload, and groups its operations by message.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::Path;

use elle_rs::history::{Key, Kind};
use keyquake_record::{ObjectEntry, object_entries};
use serde_json::Value;

/// An operation with its invocation index, its times and its outcome.
#[derive(Clone, Copy)]
pub(super) struct QueueOperation {
    pub index: u64,
    pub started_ns: u64,
    /// The time at which the client received the response or gave up.
    pub end_ns: u64,
    pub kind: Kind,
}

pub(super) struct ReceiveOperation {
    pub operation: QueueOperation,
    pub visibility_ns: u64,
    /// The delivered messages in order, each with the ID that the store assigned to it. A duplicated message has two
    /// IDs.
    pub delivered: Vec<(u64, String)>,
}

#[derive(Default)]
pub(super) struct MessageHistory {
    /// The message group, or `None` in a standard queue.
    pub group: Option<u64>,
    /// All sends that may have taken effect, sorted by start time.
    pub sends: Vec<QueueOperation>,
    /// The receives that delivered the message, as indices into [`QueueHistory::receives`], each with the message's
    /// ID.
    pub deliveries: Vec<(usize, String)>,
    /// All acknowledgements that may have taken effect, each with the index of the receive that issued its receipt.
    pub acknowledgements: Vec<(QueueOperation, usize)>,
}

#[derive(Default)]
pub(super) struct QueueHistory {
    pub messages: BTreeMap<u64, MessageHistory>,
    /// All receives that may have taken effect.
    pub receives: Vec<ReceiveOperation>,
}

pub(super) fn read(path: &Path) -> io::Result<BTreeMap<Key, QueueHistory>> {
    let mut queues: BTreeMap<Key, QueueHistory> = BTreeMap::new();
    let mut open: BTreeMap<u32, ObjectEntry> = BTreeMap::new();
    // A client acknowledges the messages from its last receive.
    let mut last_receive: HashMap<(u32, u64), usize> = HashMap::new();
    let mut last_ns = 0;
    let mut take = |invocation: &ObjectEntry, kind: Kind, end_ns: u64, response: Value| {
        let operation = QueueOperation {
            index: invocation.index,
            started_ns: invocation.time_ns,
            end_ns,
            kind,
        };
        let queue = queues
            .entry(invocation.key.unwrap_or_default())
            .or_default();
        let value = invocation.value();
        let number = value["message"].as_u64().unwrap_or_default();
        match &*invocation.function {
            _ if kind == Kind::Fail => {}
            "send" => {
                let message = queue.messages.entry(number).or_default();
                message.group = value["group"].as_u64();
                message.sends.push(operation);
                message.sends.sort_by_key(|send| send.started_ns);
            }
            "acknowledge" => {
                if let Some(receive) = last_receive.remove(&(invocation.process, number)) {
                    let message = queue.messages.entry(number).or_default();
                    message.acknowledgements.push((operation, receive));
                }
            }
            _ => {
                let position = queue.receives.len();
                let delivered = response.as_array().into_iter().flatten().map(|one| {
                    let number = one["message"].as_u64().unwrap_or_default();
                    let id = one["id"].as_str().unwrap_or_default().to_owned();
                    let message = queue.messages.entry(number).or_default();
                    message.deliveries.push((position, id.clone()));
                    // A receive without a visibility timeout only peeks, and may occur between a client's
                    // acknowledgements.
                    if value["visibility-ms"] != 0 {
                        last_receive.insert((invocation.process, number), position);
                    }
                    (number, id)
                });
                let receive = ReceiveOperation {
                    operation,
                    visibility_ns: value["visibility-ms"].as_u64().unwrap_or_default() * 1_000_000,
                    delivered: delivered.collect(),
                };
                queue.receives.push(receive);
            }
        }
    };
    for entry in object_entries(path)? {
        let entry = entry?;
        last_ns = entry.time_ns;
        if entry.kind == Kind::Invoke {
            open.insert(entry.process, entry);
        } else if let Some(invocation) = open.remove(&entry.process) {
            take(&invocation, entry.kind, entry.time_ns, entry.value());
        }
    }
    for invocation in open.values() {
        take(invocation, Kind::Info, last_ns, Value::Null);
    }
    Ok(queues)
}
