//! The `queue` workload: messages are sent, received and acknowledged.
//!
//! A received message is hidden from other clients for its visibility timeout, and is redelivered unless it is
//! acknowledged.

use std::ops::Range;

use elle_rs::history::{Key, Value};
use keyquake_invariants::ObjectModel;
use rand_chacha::ChaCha8Rng;

use super::{KEYS_PER_WORKLOAD, below};
use crate::client::Protocol;
use crate::object::ObjectAction;
use crate::operation::Operation;
use crate::varied;
use crate::workload::{Generator, KnownValues, LARGE_VALUES, Workload};

pub static QUEUE: Workload = Workload {
    name: "queue",
    protocol: Protocol::Sqs,
    rate: 90.0,
    clients: 6,
    keys: 3,
    own_options: &[LARGE_VALUES],
    missing_operation: |_, store| (!store.queues).then_some(("queue", "")),
    generator: |options, _, first_key, rng| {
        let queues = first_key..first_key + u64::from(options.keys);
        let last_sent = vec![0; options.keys as usize];
        Box::new(Messages {
            rng,
            queues,
            last_sent,
            offset: varied::offset(options),
        })
    },
    read: |_, queue, _| ObjectAction::peek(queue).into(),
    model: Some(ObjectModel::VisibilityQueue),
};

/// The visibility timeout, in seconds, used by clients that acknowledge their messages. No client uses a longer
/// timeout.
pub(crate) const VISIBILITY_S: u64 = 2;
/// The number of message groups in a FIFO queue.
const GROUPS: u64 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueKind {
    Standard,
    /// A queue that preserves the order within each message group and deduplicates messages.
    Fifo,
    /// A FIFO queue whose message groups are spread across partitions.
    PartitionedFifo,
}

impl QueueKind {
    pub fn of(queue: Key) -> QueueKind {
        let kinds = [Self::Standard, Self::Fifo, Self::PartitionedFifo];
        kinds[(queue % KEYS_PER_WORKLOAD % 3) as usize]
    }
}

pub(crate) fn receive(queue: Key, most: u64, visibility_s: u64, acknowledges: bool) -> Operation {
    Operation::Object(ObjectAction::Receive {
        queue,
        most,
        visibility_s,
        acknowledges,
        deliveries: None,
    })
}

struct Messages {
    rng: ChaCha8Rng,
    queues: Range<Key>,
    /// The highest message number sent to each queue. Messages are numbered from 1.
    last_sent: Vec<Value>,
    /// The number that is added to each message's sequence number.
    offset: Value,
}

impl Generator for Messages {
    fn next(&mut self, seen: &KnownValues) -> Option<Operation> {
        if let Some(acknowledgement) = seen.next_acknowledgement() {
            return Some(acknowledgement);
        }
        let slot = below(&mut self.rng, self.last_sent.len() as u64);
        let queue = self.queues.start + slot;
        let last_sent = &mut self.last_sent[slot as usize];
        let is_fifo = QueueKind::of(queue) != QueueKind::Standard;
        let message = match below(&mut self.rng, 100) {
            0..5 if is_fifo && *last_sent > 0 => {
                *last_sent - below(&mut self.rng, 8.min(*last_sent))
            }
            0..35 => {
                *last_sent += 1;
                *last_sent
            }
            // Simulate a consumer that crashes. Its message must be redelivered.
            35..38 => return Some(receive(queue, 1, 1, false)),
            38..58 => return Some(ObjectAction::peek(queue).into()),
            percent => return Some(receive(queue, 1 + percent % 3, VISIBILITY_S, true)),
        };
        // Assign messages to groups in consecutive pairs, so that ordering is also tested for messages that are sent
        // within a millisecond of each other.
        let group = is_fifo.then_some(message / 2 % GROUPS);
        let send = ObjectAction::Send {
            queue,
            message: self.offset + message,
            group,
        };
        Some(send.into())
    }

    fn keys(&self) -> Range<Key> {
        self.queues.clone()
    }
}
