//! Checks queues with visibility timeouts against the guarantees of SQS.
//!
//! A message is only delivered if it was sent and has not been acknowledged. A receive hides it for the visibility
//! timeout. A FIFO queue also deduplicates a message that is sent again, and only delivers a message after all
//! earlier messages in its group have been acknowledged.

mod history;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use elle_rs::history::{Key, Kind};
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{InvariantVerdict, Violation, counted};

use self::history::{MessageHistory, QueueHistory, QueueOperation, ReceiveOperation};
use crate::expectations::WrongClock;
use crate::expiry::skew_ns;
use crate::run::{inconclusive, seconds, valid, violated};

/// The tolerance for deadlines. Stores keep them in milliseconds, and use their own clocks.
const SLACK_NS: u64 = 50_000_000;
/// The deduplication window of a FIFO queue.
const DEDUPLICATION_NS: u64 = 300_000_000_000;
/// The number of consecutive empty receives that prove that a queue is empty. A single receive may miss a message.
const EMPTY_RECEIVES: usize = 3;

/// Checks the history at `path`, and returns the verdict under the invariant `id`.
pub(crate) fn check(
    id: Invariant,
    path: &Path,
    clocks: &[WrongClock],
) -> io::Result<InvariantVerdict> {
    let queues = history::read(path)?;
    let (mut findings, mut undecided) = (Vec::new(), 0_usize);
    for (&key, queue) in &queues {
        let mut check = QueueCheck {
            key,
            queue,
            clocks,
            findings: BTreeMap::new(),
        };
        let is_drained = check.is_drained();
        for (&number, message) in &queue.messages {
            check.sent_once(number, message);
            check.hidden(number, message);
            check.check_acknowledged(number, message);
            if let Some(send) = sent(message).filter(|_| message.acknowledgements.is_empty()) {
                if is_drained {
                    check.lost(number, send)
                } else {
                    undecided += 1
                }
            }
        }
        check.in_order();
        findings.extend(check.findings.into_values());
    }
    let messages = queues.values().flat_map(|queue| queue.messages.values());
    let deliveries: usize = messages.clone().map(|one| one.deliveries.len()).sum();
    let summary = format!(
        "{} in {}, {}",
        counted(messages.count(), "message"),
        counted(queues.len(), "queue"),
        counted(deliveries, "delivery"),
    );
    Ok(match (findings.is_empty(), undecided, deliveries) {
        (false, ..) => violated(id, summary, findings),
        (true, 1.., _) => {
            let left = counted(undecided, "message");
            inconclusive(
                id,
                format!(
                    "{left} may be lost or still queued, because the run ended before the queues were confirmed to be \
                     empty; checked {summary}"
                ),
            )
        }
        (true, 0, 0) => inconclusive(id, "No message was delivered".to_owned()),
        (true, 0, _) => valid(id, summary),
    }.exercised_by(deliveries as u64))
}

/// Returns the first successful send of a message.
fn sent(message: &MessageHistory) -> Option<&QueueOperation> {
    let succeeded = message.sends.iter().filter(|send| send.kind == Kind::Ok);
    succeeded.min_by_key(|send| send.end_ns)
}

/// Returns the first delivery of a message, and its first delivery under a different ID, if there is one.
fn doubled(message: &MessageHistory) -> Option<(usize, usize)> {
    let ((first, first_id), later) = message.deliveries.split_first()?;
    let (second, _) = later.iter().find(|(_, id)| id != first_id)?;
    Some((*first, *second))
}

struct QueueCheck<'a> {
    key: Key,
    queue: &'a QueueHistory,
    clocks: &'a [WrongClock],
    /// The first occurrence of each anomaly, with the total number of occurrences.
    findings: BTreeMap<Anomaly, Violation>,
}

impl<'a> QueueCheck<'a> {
    fn report(&mut self, anomaly: Anomaly, shown: &[QueueOperation], explanation: String) {
        let violation = self.findings.entry(anomaly).or_insert_with(|| Violation {
            anomaly: anomaly.into(),
            key: Some(self.key),
            ops: shown.iter().map(|operation| operation.index).collect(),
            explanation,
            places: Some(0),
            time_ns: shown.iter().map(|operation| operation.end_ns).max(),
            ..Violation::default()
        });
        violation.places = violation.places.map(|location_count| location_count + 1);
    }

    fn receive(&self, position: usize) -> &'a ReceiveOperation {
        &self.queue.receives[position]
    }

    /// Returns whether a message that `receive` delivered must still be hidden at this time.
    fn hides_until(&self, receive: &ReceiveOperation, time_ns: u64) -> bool {
        let started_ns = receive.operation.started_ns;
        let doubt_ns = match receive.visibility_ns {
            0 => 0,
            _ => SLACK_NS.saturating_add(skew_ns(self.clocks, started_ns, time_ns)),
        };
        time_ns < started_ns + receive.visibility_ns.saturating_sub(doubt_ns)
    }

    fn sent_once(&mut self, number: u64, message: &MessageHistory) {
        let key = self.key;
        let first_ns = message
            .sends
            .first()
            .map_or(u64::MAX, |send| send.started_ns);
        for (position, _) in &message.deliveries {
            let receive = self.receive(*position).operation;
            if receive.end_ns < first_ns {
                let text = format!(
                    "queue {key} delivered message {number}, which was never sent or whose send had failed"
                );
                self.report(Anomaly::UnsentMessage, &[receive], text);
            }
        }
        if let (Some(_), Some(send), Some((first, second))) =
            (message.group, message.sends.first(), doubled(message))
        {
            let [first, second] = [first, second].map(|position| self.receive(position).operation);
            let skew_ns = skew_ns(self.clocks, send.started_ns, second.end_ns);
            if second.end_ns.saturating_add(skew_ns) < send.started_ns + DEDUPLICATION_NS {
                let text =
                    format!("FIFO queue {key} delivered message {number} under two different IDs");
                self.report(Anomaly::DuplicateMessage, &[*send, first, second], text);
            }
        }
    }

    fn hidden(&mut self, number: u64, message: &MessageHistory) {
        let key = self.key;
        for (at, (position, id)) in message.deliveries.iter().enumerate() {
            let earlier = message.deliveries[..at].iter().rev();
            let second = self.receive(*position);
            // Two deliveries of a message are a violation if, whichever came first, its visibility timeout can't have
            // expired before the other.
            let first = earlier
                .filter(|(_, other)| other == id)
                .map(|(other, _)| self.receive(*other))
                .find(|first| {
                    self.hides_until(first, second.operation.end_ns)
                        && self.hides_until(second, first.operation.end_ns)
                });
            if let Some(first) = first {
                let timeout = seconds(first.visibility_ns.max(second.visibility_ns));
                let text = format!(
                    "queue {key} delivered message {number} twice within its visibility timeout of {timeout}"
                );
                self.report(
                    Anomaly::DeliveredWhileHidden,
                    &[first.operation, second.operation],
                    text,
                );
            }
        }
    }

    fn check_acknowledged(&mut self, number: u64, message: &MessageHistory) {
        let key = self.key;
        for (acknowledgement, position) in &message.acknowledgements {
            let receive = self.receive(*position);
            // After the timeout, another client may hold the message, and the old receipt no longer deletes it.
            if acknowledgement.kind != Kind::Ok
                || !self.hides_until(receive, acknowledgement.end_ns)
            {
                continue;
            }
            let mut ids = receive
                .delivered
                .iter()
                .filter(|(other, _)| *other == number);
            let (Some((_, id)), None) = (ids.next(), ids.next()) else {
                continue;
            };
            let mut again = message
                .deliveries
                .iter()
                .filter(|(_, other)| other == id)
                .map(|(position, _)| self.receive(*position).operation);
            if let Some(again) = again.find(|again| again.started_ns > acknowledgement.end_ns) {
                let text = format!(
                    "queue {key} delivered message {number} again after it was acknowledged within its visibility \
                     timeout"
                );
                let shown = [receive.operation, *acknowledgement, again];
                self.report(Anomaly::DeliveredAfterDelete, &shown, text);
            }
        }
    }

    fn in_order(&mut self) {
        /// A message in a FIFO message group. It is known to be in the queue from the completion of `send` until
        /// `leaves_ns`.
        struct Occupant {
            number: u64,
            send: QueueOperation,
            leaves_ns: u64,
            /// The latest `leaves_ns` of this message and of all messages that were enqueued before it.
            all_left_ns: u64,
        }
        let (key, queue) = (self.key, self.queue);
        let mut groups: BTreeMap<u64, Vec<Occupant>> = BTreeMap::new();
        for (&number, message) in &queue.messages {
            if let (Some(group), Some(&send)) = (message.group, sent(message)) {
                let started = message
                    .acknowledgements
                    .iter()
                    .map(|(one, _)| one.started_ns);
                let leaves_ns = started.min().unwrap_or(u64::MAX);
                groups.entry(group).or_default().push(Occupant {
                    number,
                    send,
                    leaves_ns,
                    all_left_ns: 0,
                });
            }
        }
        for occupants in groups.values_mut() {
            occupants.sort_by_key(|occupant| occupant.send.end_ns);
            let mut latest_ns = 0;
            for occupant in occupants {
                latest_ns = occupant.leaves_ns.max(latest_ns);
                occupant.all_left_ns = latest_ns;
            }
        }
        for receive in &queue.receives {
            let end_ns = receive.operation.end_ns;
            for (at, (number, _)) in receive.delivered.iter().enumerate() {
                let message = &queue.messages[number];
                let group = message.group.and_then(|group| groups.get(&group));
                let (Some(occupants), Some(send)) = (group, message.sends.first()) else {
                    continue;
                };
                let before = occupants.partition_point(|one| one.send.end_ns < send.started_ns);
                let is_in_batch = |one: &Occupant| {
                    receive.delivered[..at]
                        .iter()
                        .any(|(other, _)| *other == one.number)
                };
                let overtaken = occupants[..before]
                    .iter()
                    .rev()
                    .take_while(|one| one.all_left_ns > end_ns)
                    .find(|one| one.leaves_ns > end_ns && !is_in_batch(one));
                if let Some(overtaken) = overtaken {
                    let text = format!(
                        "FIFO queue {key} delivered message {number}, although message {} of the same group was \
                         sent earlier and had not been acknowledged",
                        overtaken.number
                    );
                    self.report(
                        Anomaly::OutOfOrder,
                        &[overtaken.send, *send, receive.operation],
                        text,
                    );
                }
            }
        }
    }

    /// Returns whether the history ends with enough empty receives, all made when no message could still be hidden.
    fn is_drained(&self) -> bool {
        let is_empty =
            |one: &&ReceiveOperation| one.operation.kind == Kind::Ok && one.delivered.is_empty();
        let receives = self.queue.receives.iter();
        let hidden = receives
            .clone()
            .filter(|one| !is_empty(one))
            .map(|one| one.operation.end_ns + one.visibility_ns);
        let sends = self.queue.messages.values().flat_map(|one| &one.sends);
        let last_ns = hidden
            .chain(sends.map(|send| send.end_ns))
            .max()
            .unwrap_or(0);
        let visible_ns = (last_ns + SLACK_NS).saturating_add(skew_ns(self.clocks, 0, u64::MAX));
        let empty = receives.filter(|one| is_empty(one) && one.operation.started_ns > visible_ns);
        empty.count() >= EMPTY_RECEIVES
    }

    fn lost(&mut self, number: u64, send: &QueueOperation) {
        let last = self.queue.receives.last().map(|receive| receive.operation);
        let text = format!(
            "queue {} lost message {number}: the send succeeded and no client acknowledged the message, but the \
             queue was empty at the end",
            self.key
        );
        self.report(Anomaly::LostMessage, &[*send, last.unwrap_or(*send)], text);
    }
}
