//! The `kafka` workload, in which producers send messages to logs and consumers poll them in order.
//!
//! | anomaly | observation |
//! |---|---|
//! | `inconsistent-offsets` | two messages have the same offset |
//! | `duplicate` | a message appears at more offsets than the number of times it was sent |
//! | `G1a` | a message was polled although its send failed |
//! | `unexpected` | a message was polled before it was sent |
//! | `precommitted-read` | a transaction polled its own message |
//! | `lost-write` | a consumer moved past an acknowledged message that no consumer ever received |
//! | `int-poll-skip`, `poll-skip` | a consumer skipped a message that others received, within one response or between two |
//! | `int-nonmonotonic-poll`, `nonmonotonic-poll` | a consumer moved backward, or received a message again |
//! | `int-nonmonotonic-send`, `nonmonotonic-send` | a process sent two messages, and the later one has the lower offset |
//!
//! If the store assigns logs to consumers (`:subscribe`), a change in a consumer's position between two responses
//! proves nothing, because other consumers may have owned the log in between.

mod reading;
mod records;

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::{FxHashMap, FxHashSet};

use super::Options;
use super::error::WorkloadError;
use super::history::{Object, Operation};
use super::object_verdict::{Anomaly, ObjectVerdict};
use crate::history::words::counted;
use reading::{Move, Step, moves};
use records::{Message, Records, Send};

/// The messages of all logs.
struct Logs<'r, 'o, 'a> {
    object: &'o Object<'a>,
    records: &'r Records<'a>,
    /// The sends of each message, including failed ones.
    sends: FxHashMap<Message<'a>, Vec<&'r Send<'a>>>,
    /// The messages received by at least one consumer.
    polled: FxHashSet<Message<'a>>,
    /// For each log and offset, the message that is definitely stored there, and an operation that proves it.
    offsets: Vec<BTreeMap<i64, (Message<'a>, usize)>>,
    verdict: ObjectVerdict,
}

pub(super) fn check_object(
    object: &Object<'_>,
    _: &Options,
) -> Result<ObjectVerdict, WorkloadError> {
    let records = Records::of(object)?;
    let mut logs = Logs {
        object,
        records: &records,
        sends: FxHashMap::default(),
        polled: records.polled.iter().map(|polled| polled.message).collect(),
        offsets: vec![BTreeMap::new(); records.keys.len()],
        verdict: ObjectVerdict::default(),
    };
    for send in &records.sends {
        logs.sends.entry(send.message).or_default().push(send);
    }
    logs.verdict.count("sent", records.sends.len());
    logs.verdict.count("polled", records.polled.len());
    logs.origins();
    logs.check_offsets();
    logs.send_order();
    let unread = logs.check_consumers();
    let mut verdict = logs.verdict;
    if unread > 0 {
        let advice = if records.missing_records {
            "some polls have no records; Maelstrom omits them from history.edn, so check its history.txt instead"
        } else {
            "finish the test by polling each log from beginning to end"
        };
        verdict.undecided = Some(format!(
            "the history has {} that no consumer received, and that no consumer is known to have skipped; {advice}",
            counted(unread, "acknowledged message")
        ));
    } else if !records.polled.is_empty() && records.polled.iter().all(|one| one.offset.is_none()) {
        verdict.undecided =
            Some("no poll has offsets, so the order of the messages cannot be checked".to_owned());
    }
    if records.polled.is_empty() && unread == 0 {
        verdict.silent = Some("no message was polled".to_owned());
    }
    Ok(verdict)
}

impl<'r, 'a> Logs<'r, '_, 'a> {
    fn operation(&self, by: usize) -> &Operation<'a> {
        &self.object.operations[by]
    }

    fn add(
        &mut self,
        name: &'static str,
        (log, value): Message<'a>,
        by: &[usize],
        explain: impl FnOnce(&str, &[String]) -> String,
    ) {
        let value = self.object.spell(value);
        self.verdict.tally(name, || value.clone());
        if !self.verdict.can_report(name) {
            return;
        }
        let names = by.iter().map(|&by| self.object.name(self.operation(by)));
        let explanation = explain(&value, &names.collect::<Vec<_>>());
        let ops = by.iter().map(|&by| Some(self.operation(by).invoked));
        self.verdict.anomalies.push(Anomaly {
            name,
            key: Some(self.records.keys[log].clone()),
            ops: ops.collect(),
            explanation,
            needs_end: name == "lost-write",
        });
    }

    /// Checks that each polled message was sent.
    fn origins(&mut self) {
        let mut reported: FxHashSet<Message<'a>> = FxHashSet::default();
        for polled in &self.records.polled {
            let poller = *self.operation(polled.by);
            if !poller.is_ok() || reported.contains(&polled.message) {
                continue;
            }
            let sends = self.sends.get(&polled.message).cloned().unwrap_or_default();
            let end = poller.completed.unwrap_or(u64::MAX);
            let by_then = |send: &&&Send<'_>| self.operation(send.by).invoked < end;
            let own = sends.iter().find(|send| send.by == polled.by);
            let may_have_happened = |send: &&&Send<'_>| self.operation(send.by).may_have_happened();
            if let Some(own) = own {
                let explain = |value: &str, names: &[String]| {
                    format!(
                        "{} polled {value}, which it had sent itself and not yet committed",
                        names[0]
                    )
                };
                let by = own.by;
                self.add("precommitted-read", polled.message, &[by], explain);
            } else if sends
                .iter()
                .filter(by_then)
                .any(|send| may_have_happened(&send))
            {
                continue;
            } else if let Some(failed) = sends.iter().find(by_then) {
                let by = [failed.by, polled.by];
                self.add("G1a", polled.message, &by, |value, names| {
                    format!(
                        "{} failed, but {} received its message {value}",
                        names[0], names[1]
                    )
                });
            } else {
                self.add(
                    "unexpected",
                    polled.message,
                    &[polled.by],
                    |value, names| {
                        format!("{} received {value}, which had not been sent yet", names[0])
                    },
                );
            }
            reported.insert(polled.message);
        }
    }

    /// Checks the offsets in polls and acknowledged sends.
    fn check_offsets(&mut self) {
        let sent = self
            .records
            .sends
            .iter()
            .filter(|send| self.operation(send.by).is_ok())
            .filter_map(|send| Some((send.message, send.offset?, send.by)));
        let polled = self
            .records
            .polled
            .iter()
            .filter_map(|polled| Some((polled.message, polled.offset?, polled.by)));
        let mut all: Vec<(Message<'a>, i64, usize)> = sent.chain(polled).collect();
        // Sort acknowledged operations first, so that findings cite them rather than indeterminate ones.
        all.sort_by_key(|&(_, _, by)| (!self.operation(by).is_ok(), by));
        let mut offsets_by_message: FxHashMap<Message<'a>, BTreeMap<i64, usize>> =
            FxHashMap::default();
        let mut reported = BTreeSet::new();
        for (message, offset, by) in all {
            offsets_by_message
                .entry(message)
                .or_default()
                .entry(offset)
                .or_insert(by);
            let log = &mut self.offsets[message.0];
            let (other, first) = *log.entry(offset).or_insert((message, by));
            if other != message && reported.insert((message.0, offset)) {
                let other = self.object.spell(other.1);
                self.add(
                    "inconsistent-offsets",
                    message,
                    &[first, by],
                    |value, names| {
                        format!(
                            "offset {offset} holds {other} according to {}, but {value} according to {}",
                            names[0], names[1]
                        )
                    },
                );
            }
        }
        let mut offsets_by_message: Vec<_> = offsets_by_message
            .into_iter()
            .filter(|(_, offsets_by_message)| offsets_by_message.len() > 1)
            .collect();
        offsets_by_message
            .sort_by_key(|(_, offsets_by_message)| offsets_by_message.values().min().copied());
        for (message, offsets_by_message) in offsets_by_message {
            let sends = self
                .sends
                .get(&message)
                .into_iter()
                .flatten()
                .filter(|send| self.operation(send.by).may_have_happened())
                .count();
            // A message that was never sent is a separate anomaly.
            if sends > 0 && offsets_by_message.len() > sends {
                let by: Vec<usize> = offsets_by_message
                    .values()
                    .take(sends + 1)
                    .copied()
                    .collect();
                let offsets: Vec<String> = offsets_by_message.keys().map(i64::to_string).collect();
                self.add("duplicate", message, &by, |value, names| {
                    format!(
                        "{value} appears at offsets {}, which is more often than it was sent (sends: {sends}); see {}",
                        offsets.join(", "),
                        names[0]
                    )
                });
            }
        }
    }

    /// Checks that the successive sends of a process have increasing offsets.
    fn send_order(&mut self) {
        let mut last: BTreeMap<(i64, usize), &'r Send<'a>> = BTreeMap::new();
        for send in &self.records.sends {
            let operation = *self.operation(send.by);
            let Some(offset) = send.offset.filter(|_| operation.is_ok()) else {
                continue;
            };
            let before = last.insert((operation.process, send.message.0), send);
            let Some(before) = before.filter(|before| before.offset >= Some(offset)) else {
                continue;
            };
            let name = if before.by == send.by {
                "int-nonmonotonic-send"
            } else {
                "nonmonotonic-send"
            };
            let offset_before = before.offset.unwrap_or_default();
            self.add(name, send.message, &[before.by, send.by], |value, names| {
                format!(
                    "{} wrote {value} at offset {offset}, after {} had been assigned offset {offset_before}",
                    names[1], names[0]
                )
            });
        }
    }

    /// Checks the progress of all consumers. Returns the number of acknowledged messages that were never received but
    /// cannot be proven lost.
    fn check_consumers(&mut self) -> usize {
        let moves = moves(self.object, self.records);
        let is_acknowledged = |by: &usize| self.operation(*by).is_ok();
        let all_acknowledged = self.records.pollers.iter().all(is_acknowledged);
        let mut unread: Vec<BTreeMap<i64, &'r Send<'a>>> =
            vec![BTreeMap::new(); self.offsets.len()];
        let mut without_offset: FxHashSet<Message<'a>> = FxHashSet::default();
        let committed = self.committed_transactions();
        for send in &self.records.sends {
            let is_committed = self.operation(send.by).is_ok() || committed.contains(&send.by);
            if !is_committed || self.polled.contains(&send.message) {
                continue;
            }
            match send.offset {
                Some(offset) => _ = unread[send.message.0].insert(offset, send),
                None => _ = without_offset.insert(send.message),
            }
        }
        for one in &moves {
            let log = one.to.message.0;
            let to = one.to.offset.unwrap_or_default();
            let from = one.from.and_then(|from| from.offset);
            if from.is_some_and(|from| from >= to) {
                self.check_regression(one);
                continue;
            }
            let between = from.map_or(i64::MIN, |from| from.saturating_add(1))..to;
            let passed = unread[log].range(between.clone());
            let is_passed = |send: &Send<'_>| match one.step {
                Step::Batch | Step::Next => true,
                Step::Shared => all_acknowledged,
                Step::First(since) => {
                    all_acknowledged && (since == 0 || self.operation(send.by).invoked > since)
                }
            };
            let passed: Vec<(i64, &'r Send<'a>)> = passed
                .filter(|(_, send)| is_passed(send))
                .map(|(at, send)| (*at, *send))
                .collect();
            for &(offset, send) in &passed {
                unread[log].remove(&offset);
                self.lost(one, send, offset);
            }
            if passed.is_empty() {
                self.skipped(one, between);
            }
        }
        let left: usize = unread.iter().map(BTreeMap::len).sum();
        left + without_offset.len()
    }

    /// Returns the indeterminate transactions that must have committed, because one of their messages was polled.
    fn committed_transactions(&self) -> FxHashSet<usize> {
        let polled = self
            .records
            .polled
            .iter()
            .filter(|one| self.operation(one.by).is_ok());
        let senders = polled.filter_map(|one| match self.sends.get(&one.message)?[..] {
            [only] => Some(only.by),
            _ => None,
        });
        senders
            .filter(|&by| {
                self.operation(by).function == "txn" && self.operation(by).completed.is_none()
            })
            .collect()
    }

    fn lost(&mut self, one: &Move<'_, 'a>, send: &Send<'a>, offset: i64) {
        let mut by = vec![send.by, one.to.by];
        by.extend(one.from.map(|from| from.by));
        self.add("lost-write", send.message, &by, |value, names| {
            format!(
                "{} wrote {value} at offset {offset}, and {} received a later message, but no consumer ever \
                 received {value}",
                names[0], names[1]
            )
        });
    }

    fn check_regression(&mut self, one: &Move<'_, 'a>) {
        let name = match one.step {
            Step::Batch => "int-nonmonotonic-poll",
            Step::Next => "nonmonotonic-poll",
            Step::Shared | Step::First(_) => return,
        };
        let Some(from) = one.from else { return };
        let [before, after] = [from, one.to].map(|one| one.offset.unwrap_or_default());
        self.add(
            name,
            one.to.message,
            &[from.by, one.to.by],
            |value, names| {
                format!(
                    "{} received {value} at offset {after}, after already receiving offset {before}",
                    names[1]
                )
            },
        );
    }

    /// Reports messages that are definitely in the log but that a consumer skipped.
    fn skipped(&mut self, one: &Move<'_, 'a>, between: std::ops::Range<i64>) {
        let name = match one.step {
            Step::Batch => "int-poll-skip",
            Step::Next => "poll-skip",
            Step::Shared | Step::First(_) => return,
        };
        let Some(from) = one.from else { return };
        let mut skipped = self.offsets[one.to.message.0].range(between);
        let known = skipped.find(|(_, (_, by))| self.operation(*by).is_ok());
        let Some((&offset, &(message, by))) = known else {
            return;
        };
        self.add(name, message, &[from.by, one.to.by, by], |value, names| {
            format!(
                "{} skipped offset {offset}, where {} observed {value}",
                names[1], names[2]
            )
        });
    }
}
