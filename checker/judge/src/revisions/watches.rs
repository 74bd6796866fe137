//! WATCH: each watch delivers every change from its start revision on, once and in order.
//!
//! A watch is expected to deliver every change that any response or other watch has revealed, so watches are checked
//! only after the entire log has been read. A watch may lag indefinitely. A change counts as missing only once the
//! watch has advanced past it.

use std::collections::BTreeMap;

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{NumberedChange, WatchMessage, counted};
use rustc_hash::FxHashSet;

use super::changes::Changes;
use super::violations::{Origin, Violations, describe};
use crate::judgement::InvariantVerdict;

/// The messages of each watch, by its ID.
#[derive(Default)]
pub(super) struct Watches(BTreeMap<u64, Vec<(Origin, WatchMessage)>>);

impl Watches {
    pub fn add(&mut self, id: u64, origin: Origin, message: WatchMessage) {
        self.0.entry(id).or_default().push((origin, message));
    }

    /// Returns `None` if the run opened no watch. `read` is the result of reading the log.
    pub fn verdict(&self, changes: &Changes, read: Result<(), String>) -> Option<InvariantVerdict> {
        if self.0.is_empty() {
            return None;
        }
        let (mut found, mut watches, mut events) = (Violations::default(), 0_u64, 0);
        for messages in self.0.values() {
            let [(_, WatchMessage::Opened { prefix, start }), rest @ ..] = &messages[..] else {
                continue;
            };
            let mut watch = Watch {
                changes,
                prefix,
                next: *start,
                delivered: FxHashSet::default(),
            };
            for (origin, message) in rest {
                if let Err((anomaly, what)) = watch.receive(message) {
                    let text = format!("a watch from revision {start} on {origin} {what}");
                    found.add(anomaly, *origin, text);
                    // Any later violation by this watch would only be a consequence of this one.
                    break;
                }
            }
            watches += u64::from(!rest.is_empty());
            events += watch.delivered.len();
        }
        let checked = read.and_then(|()| match events {
            0 => Err("No watch received an event".to_owned()),
            _ => Ok(format!(
                "Events are ordered, unique and complete: {} on {}",
                counted(events, "event"),
                counted(watches, "watch")
            )),
        });
        Some(
            found
                .verdict(Invariant::Watch, checked)
                .exercised_by(events as u64),
        )
    }
}

/// An anomaly, and a description of what the watch did.
type Violation = (Anomaly, String);

struct Watch<'a> {
    changes: &'a Changes,
    prefix: &'a str,
    /// The revision after that of the last event, or the start revision if there has been no event.
    next: u64,
    /// The revision and key of each event so far.
    delivered: FxHashSet<(u64, &'a str)>,
}

impl<'a> Watch<'a> {
    fn receive(&mut self, message: &'a WatchMessage) -> Result<(), Violation> {
        match message {
            WatchMessage::Events(events) => self.events(events),
            WatchMessage::Progress(revision) => match self.first_missing(*revision) {
                Some(missing) => Err((
                    Anomaly::EarlyProgress,
                    format!(
                        "reported progress up to revision {revision} without delivering {missing}"
                    ),
                )),
                None => Ok(()),
            },
            // A compaction only discards the events before its revision, so this watch has not lost any.
            WatchMessage::Compacted(revision) if *revision <= self.next => Err((
                Anomaly::FalseCompaction,
                format!(
                    "was canceled by a compaction at revision {revision}, although it only needed events from revision \
                     {} onward",
                    self.next
                ),
            )),
            WatchMessage::Compacted(_) | WatchMessage::Opened { .. } => Ok(()),
        }
    }

    /// Checks the events of one response, which must consist of complete revisions.
    fn events(&mut self, events: &'a [NumberedChange]) -> Result<(), Violation> {
        let mut lowest = self.next;
        for NumberedChange { revision, change } in events {
            let violation = |anomaly: Anomaly, why: &str| -> Result<(), Violation> {
                let change = describe(change);
                let what = format!("delivered {change} at revision {revision}{why}");
                Err((anomaly, what))
            };
            if !self.delivered.insert((*revision, change.key.as_str())) {
                return violation(Anomaly::RepeatedEvent, " a second time");
            }
            if *revision < lowest {
                let why = format!(", although it had already advanced to revision {lowest}");
                return violation(Anomaly::EventOutOfOrder, &why);
            }
            if !self.changes.was_attempted(change) {
                return violation(
                    Anomaly::UnwrittenEvent,
                    ", although no client requested that change",
                );
            }
            lowest = *revision;
        }
        let Some(last) = events.last().map(|event| event.revision) else {
            return Ok(());
        };
        if let Some(missing) = self.first_missing(last) {
            let what = format!("delivered events up to revision {last} but skipped {missing}");
            return Err((Anomaly::MissedEvent, what));
        }
        self.next = last.saturating_add(1);
        Ok(())
    }

    /// Describes the first change up to revision `last` that the watch should have delivered, but has not.
    fn first_missing(&self, last: u64) -> Option<String> {
        let (revision, change, origin) = self
            .changes
            .since(self.next)
            .take_while(|(revision, _, _)| *revision <= last)
            .find(|(revision, change, _)| {
                change.key.starts_with(self.prefix)
                    && !self.delivered.contains(&(*revision, change.key.as_str()))
            })?;
        let change = describe(change);
        Some(format!(
            "{change} at revision {revision}, which {origin} reported"
        ))
    }
}
