//! Records the expiry of elements with a TTL, as synthetic operations that the set model can check.
//!
//! At the earliest time that an element may expire, a removal that never completes is added to the history. Once the
//! element must have expired, a read that finds nothing is added. That read is omitted if the store lets elements
//! outlive their TTL, because such a store only guarantees that no element expires early.
//!
//! Changing the TTL moves both of these times. Only the client that added an element changes its TTL, and it makes no
//! further changes after an error, so at most one TTL change per element is in flight.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use elle_rs::history::{Kind, Value};
use keyquake_record::EARLY_EXPIRY;
use tokio::time::Instant;

use crate::client::Completion;
use crate::object::{Collection, ObjectAction};
use crate::operation::Operation;
use crate::recorder::{ObjectRecord, RecordError, Recorder};

/// How late an element may expire. Nodes use their own clocks with millisecond resolution, and may be busy.
const LATE_SLACK: Duration = Duration::from_millis(250);

type Element = (Collection, Value);

/// The lifetimes of one workload's elements.
pub(crate) struct Lifetimes {
    recorder: Recorder,
    /// The index of the workload in the plan.
    workload: u16,
    /// Whether elements may outlive their TTL.
    late_expiry: bool,
    /// The elements that still need a synthetic operation ([`Marker`]) in the history.
    elements: Mutex<HashMap<Element, Lifetime>>,
}

impl Lifetimes {
    pub fn new(recorder: Recorder, workload: u16, late_expiry: bool) -> Arc<Self> {
        Arc::new(Self {
            recorder,
            workload,
            late_expiry,
            elements: Mutex::default(),
        })
    }

    /// Starts tracking a request if it sets or changes an element's TTL. Call this before recording its invocation.
    pub fn sending(self: &Arc<Self>, operation: &Operation) {
        let Some((element, action)) = element_of(operation) else {
            return;
        };
        let is_change = match action {
            ObjectAction::Add {
                lifetime_ms: Some(_),
                ..
            } => false,
            ObjectAction::Expire { .. } => true,
            _ => return,
        };
        if !is_change {
            self.lock().insert(element, Lifetime::default());
        }
        let ttl = ttl_of(action);
        self.update(element, |lifetime, now| lifetime.send(ttl, is_change, now));
    }

    /// Updates an element's lifetime with the outcome of a request. Call this before recording the completion. The
    /// response may already show the element as expired, so a synthetic removal that is due must come first in the
    /// history.
    pub fn completed(self: &Arc<Self>, operation: &Operation, outcome: &Completion<Operation>) {
        let Some((element, action)) = element_of(operation) else {
            return;
        };
        if !matches!(
            action,
            ObjectAction::Add { .. } | ObjectAction::Expire { .. }
        ) {
            self.update(element, |_, _| None);
            return;
        }
        let kind = match outcome {
            // Changing the TTL of a missing element has no effect.
            Completion::Ok(Operation::Object(ObjectAction::Expire {
                present: Some(false),
                ..
            })) => Kind::Fail,
            _ => outcome.kind(),
        };
        let longest = ttl_of(action).filter(|_| !self.late_expiry);
        self.update(element, |lifetime, now| {
            lifetime.complete(kind, longest, now)
        });
    }

    /// Records the synthetic operations (markers) that are due for an element, both before and after applying `change`.
    /// If `change` returns a time, spawns a task that wakes at that time and records the markers that have become due.
    fn update(
        self: &Arc<Self>,
        element: Element,
        change: impl FnOnce(&mut Lifetime, Instant) -> Option<Instant>,
    ) {
        let mut elements = self.lock();
        let Some(lifetime) = elements.get_mut(&element) else {
            return;
        };
        let now = Instant::now();
        let mut markers = lifetime.take_due(now);
        let wake_at = change(lifetime, now);
        markers.extend(lifetime.take_due(now));
        if lifetime.is_over() {
            elements.remove(&element);
        }
        // The lock is still held, which keeps the markers in order. Errors are ignored, because recording only fails
        // once the run is over.
        for marker in markers {
            let _ = self.record(element, marker);
        }
        if let Some(wake_at) = wake_at {
            self.wake(element, wake_at);
        }
    }

    fn wake(self: &Arc<Self>, element: Element, at: Instant) {
        let lifetimes = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep_until(at).await;
            lifetimes.update(element, |_, _| None);
        });
    }

    fn record(&self, (of, element): Element, marker: Marker) -> Result<(), RecordError> {
        let action = match marker {
            Marker::Removal => ObjectAction::Remove {
                from: of,
                element,
                removed: None,
            },
            Marker::Revival => ObjectAction::Add {
                to: of,
                element,
                lifetime_ms: None,
                added: None,
            },
            Marker::Absence => ObjectAction::Contains {
                of,
                element,
                way: 0,
                present: Some(false),
            },
        };
        let process = self.recorder.fresh_process();
        let record = |kind| {
            self.recorder.record_object(ObjectRecord {
                workload: self.workload,
                process,
                kind,
                action: action.clone(),
                node: None,
                command: None,
                error: None,
            })
        };
        record(Kind::Invoke)?;
        if marker == Marker::Absence {
            record(Kind::Ok)?;
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Element, Lifetime>> {
        self.elements.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn element_of(operation: &Operation) -> Option<(Element, &ObjectAction)> {
    let Operation::Object(action) = operation else {
        return None;
    };
    match *action {
        ObjectAction::Add {
            to: of, element, ..
        }
        | ObjectAction::Remove {
            from: of, element, ..
        }
        | ObjectAction::Contains { of, element, .. }
        | ObjectAction::Expire { of, element, .. } => Some(((of, element), action)),
        _ => None,
    }
}

fn ttl_of(action: &ObjectAction) -> Option<Duration> {
    match action {
        ObjectAction::Add { lifetime_ms, .. } | ObjectAction::Expire { lifetime_ms, .. } => {
            lifetime_ms.map(Duration::from_millis)
        }
        _ => None,
    }
}

/// A synthetic operation that is added to the history to model an element's expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Marker {
    /// A removal that never completes, which allows the element to disappear at any later time.
    Removal,
    /// An addition that never completes. A store may accept a TTL change before the element's deadline and commit it
    /// afterwards, so an element that was absent may reappear.
    Revival,
    /// A read that finds nothing, which asserts that the element has expired.
    Absence,
}

/// What is known about the expiry of one element.
#[derive(Default)]
struct Lifetime {
    may_expire: Option<Instant>,
    must_expire: Option<Instant>,
    request: Option<Request>,
    /// Whether a synthetic removal has been recorded in the history.
    has_removal: bool,
    /// Whether a TTL change may still take effect, and no [`Marker::Revival`] has been recorded for it yet.
    may_revive: bool,
}

/// A request in flight that sets the TTL.
#[derive(Clone, Copy)]
struct Request {
    /// When the element may expire if the request takes effect, or `None` if it removes the TTL.
    may_expire: Option<Instant>,
}

impl Lifetime {
    /// Registers a request that sets the TTL. Returns the time at which a synthetic operation ([`Marker`]) may become
    /// due.
    fn send(&mut self, ttl: Option<Duration>, is_change: bool, now: Instant) -> Option<Instant> {
        // Once the history shows an element as expired, a TTL change does not revive it.
        if is_change && self.is_over() {
            return None;
        }
        let may_expire = ttl.map(|ttl| now + ttl.saturating_sub(EARLY_EXPIRY));
        self.request = Some(Request { may_expire });
        self.may_revive = is_change;
        may_expire
    }

    /// Registers the outcome of the request in flight. If the request succeeded, the element must expire within
    /// `longest`. Returns the time at which a synthetic operation ([`Marker`]) may become due.
    fn complete(&mut self, kind: Kind, longest: Option<Duration>, now: Instant) -> Option<Instant> {
        let earliest = self.earliest();
        let request = self.request.take()?;
        match kind {
            Kind::Ok => {
                self.may_expire = request.may_expire;
                self.must_expire = longest.map(|ttl| now + ttl + LATE_SLACK);
                self.may_revive = false;
            }
            Kind::Fail => self.may_revive = false,
            // The request may take effect at any time, or never.
            Kind::Info | Kind::Invoke => {
                self.may_expire = earliest;
                self.must_expire = None;
            }
        }
        self.must_expire
    }

    /// Returns the earliest time at which the element may expire, whether or not the request in flight takes effect.
    fn earliest(&self) -> Option<Instant> {
        let requested = self.request.and_then(|request| request.may_expire);
        [self.may_expire, requested].into_iter().flatten().min()
    }

    /// Returns the synthetic operations that are due by `now` and have not been returned before.
    fn take_due(&mut self, now: Instant) -> Vec<Marker> {
        let mut markers = Vec::new();
        if !self.has_removal && self.earliest().is_some_and(|at| at <= now) {
            self.has_removal = true;
            markers.push(Marker::Removal);
        }
        if self.has_removal && self.may_revive {
            self.may_revive = false;
            markers.extend([Marker::Revival, Marker::Removal]);
        }
        if self.request.is_none() && self.must_expire.take_if(|at| *at <= now).is_some() {
            markers.push(Marker::Absence);
        }
        markers
    }

    /// Returns true if no further synthetic operations will be recorded for the element.
    fn is_over(&self) -> bool {
        self.request.is_none()
            && self.must_expire.is_none()
            && (self.has_removal || self.may_expire.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::Marker::{Absence, Removal, Revival};
    use super::*;

    /// Adds an element with a TTL of 2 s at time 0, and changes the TTL at `sent_ms`. The change completes 100 ms
    /// later. Returns the markers with their times in milliseconds.
    fn markers(sent_ms: u64, ttl_ms: Option<u64>, kind: Kind) -> Vec<(u64, Marker)> {
        let (start, mut lifetime) = (Instant::now(), Lifetime::default());
        let (first, second) = (Duration::from_secs(2), ttl_ms.map(Duration::from_millis));
        lifetime.send(Some(first), false, start);
        lifetime.complete(Kind::Ok, Some(first), start);
        let mut all = Vec::new();
        for ms in (0..10_000).step_by(50) {
            let now = start + Duration::from_millis(ms);
            if ms == sent_ms {
                lifetime.send(second, true, now);
            } else if ms == sent_ms + 100 {
                lifetime.complete(kind, second, now);
            }
            let due = lifetime.take_due(now);
            all.extend(due.into_iter().map(|marker| (ms, marker)));
        }
        assert!(lifetime.is_over());
        all
    }

    #[test]
    fn acknowledged_change_moves_both_deadlines() {
        let longer = markers(1_000, Some(3_000), Kind::Ok);
        assert_eq!(longer, [(3_500, Removal), (4_350, Absence)]);
        let shorter = markers(100, Some(700), Kind::Ok);
        assert_eq!(shorter, [(300, Removal), (1_150, Absence)]);
        assert!(markers(1_000, None, Kind::Ok).is_empty());
    }

    #[test]
    fn failed_or_late_change_keeps_both_deadlines() {
        let unchanged = [(1_500, Removal), (2_250, Absence)];
        assert_eq!(markers(1_000, Some(3_000), Kind::Fail), unchanged);
        assert_eq!(markers(3_000, Some(3_000), Kind::Ok), unchanged);
    }

    #[test]
    fn element_may_reappear_if_change_overlaps_deadline() {
        let open = [(1_500, Removal), (1_500, Revival), (1_500, Removal)];
        assert_eq!(markers(1_000, Some(3_000), Kind::Info), open);
        let slow = markers(1_450, Some(3_000), Kind::Ok);
        assert_eq!(slow[..3], open);
        assert_eq!(slow[3..], [(4_800, Absence)]);
    }
}
