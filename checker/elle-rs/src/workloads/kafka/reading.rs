//! Tracks how consumers move through the logs.

use std::collections::BTreeMap;

use super::super::history::{Object, Operation};
use super::records::{Polled, Records};

/// The relationship between two messages that a consumer received consecutively.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Both messages are in the same response.
    Batch,
    /// The messages are in different responses, and the consumer chose its logs itself, so the store cannot reassign
    /// them.
    Next,
    /// The messages are in different responses, and the store assigns the logs, so another consumer may have owned
    /// this log in between.
    Shared,
    /// The message is the first that the consumer received from the log. The field is the time at which the log was
    /// assigned to the consumer.
    First(u64),
}

/// A consumer's move from one message of a log to the next.
pub(super) struct Move<'r, 'a> {
    pub step: Step,
    /// The previous message, or `None` if `to` is the first that the consumer received from the log.
    pub from: Option<&'r Polled<'a>>,
    pub to: &'r Polled<'a>,
}

/// The state of a consumer.
struct Consumer<'r, 'a> {
    at: BTreeMap<usize, &'r Polled<'a>>,
    /// The time at which logs were last assigned to the consumer, or `None` after an indeterminate operation.
    since: Option<u64>,
    is_subscribed: bool,
}

/// Returns all moves in invocation order. A new assignment, or a failed or indeterminate poll, resets the consumer's
/// position, because it may then continue anywhere.
pub(super) fn moves<'r, 'a>(object: &Object<'_>, records: &'r Records<'a>) -> Vec<Move<'r, 'a>> {
    let mut consumers: BTreeMap<i64, Consumer<'r, 'a>> = BTreeMap::new();
    let mut moves = Vec::new();
    let mut polled = records.polled.iter().peekable();
    let mut pollers = records.pollers.iter().peekable();
    for (by, operation) in object.operations.iter().enumerate() {
        let consumer = consumers.entry(operation.process).or_insert(Consumer {
            at: BTreeMap::new(),
            since: Some(0),
            is_subscribed: false,
        });
        let is_poller = pollers.next_if(|&&poller| poller == by).is_some();
        while let Some(to) = polled.next_if(|polled| polled.by == by) {
            moves.extend(consumer.go(operation, to));
        }
        if is_poller && !operation.is_ok() {
            consumer.at.clear();
            consumer.since = None;
        }
        if matches!(operation.function, "assign" | "subscribe" | "crash") {
            consumer.at.clear();
            consumer.since = operation.completed;
            let keeps = operation.function == "crash" || !operation.is_ok();
            consumer.is_subscribed &= keeps;
            consumer.is_subscribed |= operation.function == "subscribe";
        }
    }
    moves
}

impl<'r, 'a> Consumer<'r, 'a> {
    fn go(&mut self, operation: &Operation<'_>, to: &'r Polled<'a>) -> Option<Move<'r, 'a>> {
        let from = self.at.insert(to.message.0, to);
        // Without an offset, neither this move nor the next can be checked.
        to.offset?;
        let step = match from {
            Some(from) if from.batch == to.batch => Step::Batch,
            _ if !operation.is_ok() => return None,
            Some(_) if self.is_subscribed => Step::Shared,
            Some(_) => Step::Next,
            None => Step::First(self.since?),
        };
        from.is_none_or(|from| from.offset.is_some())
            .then_some(Move { step, from, to })
    }
}
