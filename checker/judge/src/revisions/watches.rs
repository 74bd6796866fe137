//! WATCH: each watch delivers every change from its start revision on, once and in order.
//!
//! A watch is expected to deliver every change that any response or other watch has revealed, so watches are checked
//! only after the entire log has been read. A change counts as missing only once the watch has advanced past
//! it. Each watch reports its first violation of each kind.

use std::collections::BTreeMap;

use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{InvariantVerdict, NumberedChange, WatchMessage, counted};
use rustc_hash::FxHashSet;

use super::changes::Changes;
use super::stopped_watches::StoppedWatches;
use super::violations::{Origin, Violations, describe};

/// The messages of each watch, by its ID.
#[derive(Default)]
pub(super) struct Watches(BTreeMap<u64, Vec<(Origin, WatchMessage)>>);

impl Watches {
    pub fn add(&mut self, id: u64, origin: Origin, message: WatchMessage) {
        self.0.entry(id).or_default().push((origin, message));
    }

    /// Returns `None` if the run opened no watch. `read` is the result of reading the log.
    pub fn verdict(
        &self,
        changes: &Changes,
        stopped: StoppedWatches<'_>,
        read: Result<(), String>,
    ) -> Option<InvariantVerdict> {
        if self.0.is_empty() {
            return None;
        }
        let (mut found, mut watches, mut events) = (Violations::default(), 0_u64, 0);
        for messages in self.0.values() {
            let [(_, WatchMessage::Opened { prefix, start, .. }), rest @ ..] = &messages[..] else {
                continue;
            };
            let mut watch = Watch {
                changes,
                prefix,
                start: *start,
                next: *start,
                progress: 0,
                delivered: FxHashSet::default(),
            };
            let mut reported = FxHashSet::default();
            for (origin, message) in rest {
                watch.receive(message, &mut |anomaly, what| {
                    if reported.insert(anomaly) {
                        let text = format!("a watch from revision {start} on {origin} {what}");
                        found.add(anomaly, *origin, text);
                    }
                });
            }
            watches += u64::from(!rest.is_empty());
            events += watch.delivered.len();
        }
        let unproven = stopped.report(&mut found);
        let read = read.and(unproven.starved.map_or(Ok(()), Err));
        let checked = read.and_then(|()| match events {
            0 => Err("No watch received an event".to_owned()),
            _ => Ok(format!(
                "Events are ordered, unique and complete: {} on {}",
                counted(events, "event"),
                counted(watches, "watch")
            )),
        });
        Some(InvariantVerdict {
            unchecked: unproven.unchecked,
            ..found
                .verdict(Invariant::Watch, checked)
                .exercised_by(events as u64)
        })
    }
}

struct Watch<'a> {
    changes: &'a Changes,
    prefix: &'a str,
    start: u64,
    /// The revision after that of the last event, or the start revision if there has been no event.
    next: u64,
    /// The highest revision in a progress notification so far.
    progress: u64,
    /// The revision and key of each event so far.
    delivered: FxHashSet<(u64, &'a str)>,
}

impl<'a> Watch<'a> {
    /// Checks the next message. Calls `report` with each anomaly, and a description of what the watch did.
    fn receive(&mut self, message: &'a WatchMessage, report: &mut impl FnMut(Anomaly, String)) {
        match message {
            WatchMessage::Events(events) => self.events(events, report),
            WatchMessage::Progress(revision) => self.progress(*revision, report),
            // A compaction only discards the events before its revision, so this watch has not lost any.
            WatchMessage::Compacted(revision) if *revision <= self.next => report(
                Anomaly::FalseCompaction,
                format!(
                    "was canceled by a compaction at revision {revision}, although it only needed events from revision \
                     {} onward",
                    self.next
                ),
            ),
            WatchMessage::Compacted(_) | WatchMessage::Opened { .. } => {}
        }
    }

    /// Checks a progress notification. A client resumes after its revision, so one that is too high skips events, and
    /// one that is too low repeats them.
    fn progress(&mut self, revision: u64, report: &mut impl FnMut(Anomaly, String)) {
        let what = || format!("reported progress up to revision {revision}");
        if let Some(missing) = self.first_missing(revision) {
            report(
                Anomaly::EarlyProgress,
                format!("{} without delivering {missing}", what()),
            );
        }
        let position = self.progress.max(self.next.saturating_sub(1));
        if revision < position {
            report(
                Anomaly::StaleProgress,
                format!("{}, although it was already at revision {position}", what()),
            );
        }
        self.progress = self.progress.max(revision);
    }

    /// Checks the events of one response, which must consist of complete revisions.
    fn events(&mut self, events: &'a [NumberedChange], report: &mut impl FnMut(Anomaly, String)) {
        let mut last = None;
        for NumberedChange { revision, change } in events {
            let what =
                |why: &str| format!("delivered {} at revision {revision}{why}", describe(change));
            if !self.delivered.insert((*revision, change.key.as_str())) {
                report(Anomaly::RepeatedEvent, what(" a second time"));
                continue;
            }
            // The rest of a split revision is in order, and has already been reported as missed.
            let lowest = last.unwrap_or(self.start.max(self.next.saturating_sub(1)));
            if *revision < lowest {
                let why = format!(", although it had already advanced to revision {lowest}");
                report(Anomaly::EventOutOfOrder, what(&why));
            }
            if !self.changes.was_attempted(change) {
                report(
                    Anomaly::UnwrittenEvent,
                    what(", although no client requested that change"),
                );
            } else if *revision >= lowest {
                last = Some(*revision);
            }
        }
        let Some(last) = last else { return };
        if let Some(missing) = self.first_missing(last) {
            let what = format!("delivered events up to revision {last} but skipped {missing}");
            report(Anomaly::MissedEvent, what);
        }
        self.next = last.saturating_add(1);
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
