//! Queues with visibility timeouts, by the promises of SQS.
//!
//! A message comes only if it was sent, and until it is acknowledged. A receive hides it for the timeout. FIFO queues
//! also drop a message that is sent again, and give one only when those before it in its group are acknowledged.

mod history;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use elle_rs::history::{Key, Kind, words};
use keyquake_invariants::{Anomaly, Invariant};

use self::history::{MessageHistory, QueueHistory, QueueOperation, ReceiveOperation};
use crate::expectations::WrongClock;
use crate::expiry::skew_ns;
use crate::finding::Finding;
use crate::judgement::InvariantVerdict;
use crate::run::{count, inconclusive, valid, violated};

/// The name of this model in workloads.
pub(crate) const MODEL: &str = "visibility-queue";
/// Stores keep deadlines in milliseconds, by clocks of their own.
const SLACK_NS: u64 = 50_000_000;
/// How long a FIFO queue knows a message that it has taken.
const DEDUPLICATION_NS: u64 = 300_000_000_000;
/// A receive may find nothing although there is a message. This many in a row show that a queue is empty.
const EMPTY_RECEIVES: usize = 3;

/// Judges such a history, for the invariant of this id.
pub(crate) fn judge(
    id: Invariant,
    path: &Path,
    clocks: &[WrongClock],
) -> io::Result<InvariantVerdict> {
    let queues = history::read(path)?;
    let (mut findings, mut undecided) = (Vec::new(), 0);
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
            check.gone(number, message);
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
    let looked_at = format!(
        "{} in {}, delivered {}",
        count(messages.count(), "message"),
        count(queues.len(), "queue"),
        count(deliveries, "time"),
    );
    Ok(match (findings.is_empty(), undecided, deliveries) {
        (false, ..) => violated(id, looked_at, findings),
        (true, 1.., _) => {
            let left = count(undecided, "message");
            inconclusive(
                id,
                format!(
                    "{left} may be lost or still to come, as the queues were not seen empty for long enough at the end; {looked_at}"
                ),
            )
        }
        (true, 0, 0) => inconclusive(id, "no message was delivered".to_owned()),
        (true, 0, _) => valid(id, looked_at),
    })
}

/// The send of a message that succeeded first.
fn sent(message: &MessageHistory) -> Option<&QueueOperation> {
    let succeeded = message.sends.iter().filter(|send| send.kind == Kind::Ok);
    succeeded.min_by_key(|send| send.ended_ns)
}

/// The first delivery of a message under a second id.
fn doubled(message: &MessageHistory) -> Option<(usize, usize)> {
    let ((first, first_id), later) = message.deliveries.split_first()?;
    let (second, _) = later.iter().find(|(_, id)| id != first_id)?;
    Some((*first, *second))
}

struct QueueCheck<'a> {
    key: Key,
    queue: &'a QueueHistory,
    clocks: &'a [WrongClock],
    /// The first case of each anomaly, with the number of all.
    findings: BTreeMap<Anomaly, Finding>,
}

impl<'a> QueueCheck<'a> {
    fn report(&mut self, anomaly: Anomaly, shown: &[QueueOperation], explanation: String) {
        let finding = self.findings.entry(anomaly).or_insert_with(|| Finding {
            anomaly: anomaly.into(),
            key: Some(self.key),
            ops: shown.iter().map(|operation| operation.index).collect(),
            explanation,
            places: Some(0),
            time_ns: shown.iter().map(|operation| operation.ended_ns).max(),
            ..Finding::default()
        });
        finding.places = finding.places.map(|places| places + 1);
    }

    fn receive(&self, place: usize) -> &'a ReceiveOperation {
        &self.queue.receives[place]
    }

    /// Whether a message that `receive` gave must still be hidden at this time.
    fn hides_until(&self, receive: &ReceiveOperation, time_ns: u64) -> bool {
        let begun_ns = receive.operation.begun_ns;
        let doubt_ns = match receive.visibility_ns {
            0 => 0,
            _ => SLACK_NS.saturating_add(skew_ns(self.clocks, begun_ns, time_ns)),
        };
        time_ns < begun_ns + receive.visibility_ns.saturating_sub(doubt_ns)
    }

    fn sent_once(&mut self, number: u64, message: &MessageHistory) {
        let key = self.key;
        let first_ns = message.sends.first().map_or(u64::MAX, |send| send.begun_ns);
        for (place, _) in &message.deliveries {
            let receive = self.receive(*place).operation;
            if receive.ended_ns < first_ns {
                let text = format!(
                    "queue {key} gave message {number}, which no client had sent, or only one that was refused"
                );
                self.report(Anomaly::UnsentMessage, &[receive], text);
            }
        }
        if let (Some(_), Some(send), Some((first, second))) =
            (message.group, message.sends.first(), doubled(message))
        {
            let [first, second] = [first, second].map(|place| self.receive(place).operation);
            let skew_ns = skew_ns(self.clocks, send.begun_ns, second.ended_ns);
            if second.ended_ns.saturating_add(skew_ns) < send.begun_ns + DEDUPLICATION_NS {
                let text = format!("FIFO queue {key} gave message {number} under two ids");
                self.report(Anomaly::DuplicateMessage, &[*send, first, second], text);
            }
        }
    }

    fn hidden(&mut self, number: u64, message: &MessageHistory) {
        let key = self.key;
        for (at, (place, id)) in message.deliveries.iter().enumerate() {
            let earlier = message.deliveries[..at].iter().rev();
            let second = self.receive(*place);
            // Neither order of the two receives leaves time for the timeout between them.
            let first = earlier
                .filter(|(_, other)| other == id)
                .map(|(other, _)| self.receive(*other))
                .find(|first| {
                    self.hides_until(first, second.operation.ended_ns)
                        && self.hides_until(second, first.operation.ended_ns)
                });
            if let Some(first) = first {
                let timeout = words::time(first.visibility_ns.max(second.visibility_ns));
                let text = format!(
                    "queue {key} gave message {number} twice within its visibility timeout of {timeout}"
                );
                self.report(
                    Anomaly::DeliveredWhileHidden,
                    &[first.operation, second.operation],
                    text,
                );
            }
        }
    }

    fn gone(&mut self, number: u64, message: &MessageHistory) {
        let key = self.key;
        for (acknowledgement, place) in &message.acknowledgements {
            let receive = self.receive(*place);
            // After the timeout another client may hold the message, and the older receipt deletes nothing.
            if acknowledgement.kind != Kind::Ok
                || !self.hides_until(receive, acknowledgement.ended_ns)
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
            let again = message.deliveries.iter().filter(|(_, other)| other == id);
            let mut again = again.map(|(place, _)| self.receive(*place).operation);
            if let Some(again) = again.find(|again| again.begun_ns > acknowledgement.ended_ns) {
                let text = format!(
                    "queue {key} gave message {number} again after it was acknowledged in time"
                );
                let shown = [receive.operation, *acknowledgement, again];
                self.report(Anomaly::DeliveredAfterDelete, &shown, text);
            }
        }
    }

    fn in_order(&mut self) {
        /// A message of a group, from when it was certainly in the queue until it may have left.
        struct Occupant {
            number: u64,
            send: QueueOperation,
            leaves_ns: u64,
            /// The latest `leaves_ns` of this message and all that were in the queue before it.
            all_left_ns: u64,
        }
        let (key, queue) = (self.key, self.queue);
        let mut groups: BTreeMap<u64, Vec<Occupant>> = BTreeMap::new();
        for (&number, message) in &queue.messages {
            if let (Some(group), Some(&send)) = (message.group, sent(message)) {
                let begun = message.acknowledgements.iter().map(|(one, _)| one.begun_ns);
                let leaves_ns = begun.min().unwrap_or(u64::MAX);
                groups.entry(group).or_default().push(Occupant {
                    number,
                    send,
                    leaves_ns,
                    all_left_ns: 0,
                });
            }
        }
        for occupants in groups.values_mut() {
            occupants.sort_by_key(|occupant| occupant.send.ended_ns);
            let mut latest_ns = 0;
            for occupant in occupants {
                latest_ns = occupant.leaves_ns.max(latest_ns);
                occupant.all_left_ns = latest_ns;
            }
        }
        for receive in &queue.receives {
            let ended_ns = receive.operation.ended_ns;
            for (at, (number, _)) in receive.delivered.iter().enumerate() {
                let message = &queue.messages[number];
                let group = message.group.and_then(|group| groups.get(&group));
                let (Some(occupants), Some(send)) = (group, message.sends.first()) else {
                    continue;
                };
                let before = occupants.partition_point(|one| one.send.ended_ns < send.begun_ns);
                let is_in_batch = |one: &Occupant| {
                    receive.delivered[..at]
                        .iter()
                        .any(|(other, _)| *other == one.number)
                };
                let overtaken = occupants[..before]
                    .iter()
                    .rev()
                    .take_while(|one| one.all_left_ns > ended_ns)
                    .find(|one| one.leaves_ns > ended_ns && !is_in_batch(one));
                if let Some(overtaken) = overtaken {
                    let text = format!(
                        "FIFO queue {key} gave message {number}, although message {} of its group was sent before it and not acknowledged",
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

    /// Whether the history ends with receives that found nothing, at a time when no message can have been hidden.
    fn is_drained(&self) -> bool {
        let is_empty =
            |one: &&ReceiveOperation| one.operation.kind == Kind::Ok && one.delivered.is_empty();
        let receives = self.queue.receives.iter();
        let hidden = receives.clone().filter(|one| !is_empty(one));
        let hidden = hidden.map(|one| one.operation.ended_ns + one.visibility_ns);
        let sends = self.queue.messages.values().flat_map(|one| &one.sends);
        let last_ns = hidden
            .chain(sends.map(|send| send.ended_ns))
            .max()
            .unwrap_or(0);
        let visible_ns = (last_ns + SLACK_NS).saturating_add(skew_ns(self.clocks, 0, u64::MAX));
        let empty = receives.filter(|one| is_empty(one) && one.operation.begun_ns > visible_ns);
        empty.count() >= EMPTY_RECEIVES
    }

    fn lost(&mut self, number: u64, send: &QueueOperation) {
        let last = self.queue.receives.last().map(|receive| receive.operation);
        let text = format!(
            "queue {} took message {number} and was empty at the end, although no client acknowledged the message",
            self.key
        );
        self.report(Anomaly::LostMessage, &[*send, last.unwrap_or(*send)], text);
    }
}
