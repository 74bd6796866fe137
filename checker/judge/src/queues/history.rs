//! Reads the history of the workload `queue`: what was done with each message.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::Path;

use elle_rs::history::{Key, Kind};
use keyquake_record::{ObjectEntry, object_entries};
use serde_json::Value;

/// An operation by the position of its invocation, with its times and its outcome.
#[derive(Clone, Copy)]
pub(super) struct QueueOperation {
    pub index: u64,
    pub begun_ns: u64,
    /// When the client had the answer, or gave up.
    pub ended_ns: u64,
    pub kind: Kind,
}

pub(super) struct ReceiveOperation {
    pub operation: QueueOperation,
    pub visibility_ns: u64,
    /// The messages in their order, each with the store's id for it. A message that the store has doubled has two ids.
    pub delivered: Vec<(u64, String)>,
}

#[derive(Default)]
pub(super) struct MessageHistory {
    /// `None` in a standard queue.
    pub group: Option<u64>,
    /// All sends that may have taken effect, by their beginning.
    pub sends: Vec<QueueOperation>,
    /// The receives that gave the message, by their places in [`QueueHistory::receives`], with its id.
    pub deliveries: Vec<(usize, String)>,
    /// All acknowledgements that may have taken effect, each with the place of the receive that gave its receipt.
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
    // A client acknowledges what its last receive gave it.
    let mut last_receive: HashMap<(u32, u64), usize> = HashMap::new();
    let mut last_ns = 0;
    let mut take = |asked: &ObjectEntry, kind: Kind, ended_ns: u64, answer: Value| {
        let operation = QueueOperation {
            index: asked.index,
            begun_ns: asked.time_ns,
            ended_ns,
            kind,
        };
        let queue = queues.entry(asked.key.unwrap_or_default()).or_default();
        let value = asked.value();
        let number = value["message"].as_u64().unwrap_or_default();
        match &*asked.function {
            _ if kind == Kind::Fail => {}
            "send" => {
                let message = queue.messages.entry(number).or_default();
                message.group = value["group"].as_u64();
                message.sends.push(operation);
                message.sends.sort_by_key(|send| send.begun_ns);
            }
            "acknowledge" => {
                if let Some(receive) = last_receive.remove(&(asked.process, number)) {
                    let message = queue.messages.entry(number).or_default();
                    message.acknowledgements.push((operation, receive));
                }
            }
            _ => {
                let place = queue.receives.len();
                let delivered = answer.as_array().into_iter().flatten().map(|one| {
                    let number = one["message"].as_u64().unwrap_or_default();
                    let id = one["id"].as_str().unwrap_or_default().to_owned();
                    let message = queue.messages.entry(number).or_default();
                    message.deliveries.push((place, id.clone()));
                    // A receive without a timeout only looks, also between a client's acknowledgements.
                    if value["visibility-ms"] != 0 {
                        last_receive.insert((asked.process, number), place);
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
        } else if let Some(asked) = open.remove(&entry.process) {
            take(&asked, entry.kind, entry.time_ns, entry.value());
        }
    }
    for asked in open.values() {
        take(asked, Kind::Info, last_ns, Value::Null);
    }
    Ok(queues)
}
