//! Tracks the canaries that a run wrote. For each one, records where it may appear in plaintext and whether it must be
//! on disk.

use elle_rs::history::{Action, Event, Key, Kind, Op, Phase, Step, Value};
use keyquake_formats::canary::{CANARY_BYTES, Canary, EMPTY_VALUE};
use keyquake_record::Location;
use rustc_hash::FxHashMap;

/// Where a value may appear in plaintext, which depends on when it was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClearAllowed {
    /// The value was written, or may have been written, before storage encryption was enabled.
    Anywhere,
    /// The value was written after storage encryption was enabled but before Raft log encryption was, so only the Raft
    /// log may hold it in plaintext.
    InLog,
    /// The value was written after both storage and Raft log encryption were enabled.
    Nowhere,
}

/// The kind of value that contains a canary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Carrier {
    /// A value of the main history, which a client writes only once.
    RegisterOrList,
    /// A value of any other workload. Clients and stores may write it repeatedly, so it is only checked for leaks.
    Object,
    /// Like `Object`, but with a canary from [`Canary::for_bodies`].
    ObjectBody,
}

#[derive(Clone, Debug)]
pub(crate) struct Planted {
    pub(crate) carrier: Carrier,
    pub(crate) key: Key,
    pub(crate) value: Value,
    pub(crate) clear_allowed: ClearAllowed,
    /// The history index of the invocation that wrote the value, if known.
    pub(crate) op: Option<u64>,
    /// Whether a read at the end of the run returned the value, in which case it must be on disk in some form.
    pub(crate) living: bool,
    /// Whether the write failed or had an indeterminate outcome.
    pub(crate) unacknowledged: bool,
}

impl Planted {
    pub(crate) fn is_written_once(&self) -> bool {
        self.carrier == Carrier::RegisterOrList
    }

    /// Annotates `location` with the key and the client operation that wrote this value.
    pub(crate) fn mark(&self, location: Location) -> Location {
        Location {
            key: Some(self.key),
            op: self.op,
            ..location
        }
    }
}

/// The canary values that a run wrote or may have written.
pub struct Canaries {
    canary: Canary,
    planted: Vec<Planted>,
    places: FxHashMap<(Key, Value), usize>,
    /// Whether the history has reached the final reads, which show the store's final state.
    reading_back: bool,
    /// Whether to skip values that are allowed in plaintext anywhere. Values that a final read returns are never
    /// skipped.
    only_restricted: bool,
    /// The written values that the scan cannot search for, each with the reason.
    pub unsearched: Vec<String>,
}

impl Canaries {
    /// Creates an empty set for a run whose values are derived from `canary`.
    pub fn new(canary: Canary) -> Canaries {
        Canaries {
            canary,
            planted: Vec::new(),
            places: FxHashMap::default(),
            reading_back: false,
            only_restricted: false,
            unsearched: Vec::new(),
        }
    }

    /// Like [`Canaries::new`], but skips values that are allowed in plaintext anywhere and are not required to be on
    /// disk. Such values cannot reveal a violation, and a long run writes too many of them to fit in memory.
    pub fn only_restricted(canary: Canary) -> Canaries {
        Canaries {
            only_restricted: true,
            ..Canaries::new(canary)
        }
    }

    /// Collects the values that the operations of a history may have written. `clear_allowed` is called with each
    /// invocation.
    pub fn of_history<'a>(
        canary: Canary,
        events: impl IntoIterator<Item = &'a Event>,
        clear_allowed: impl Fn(&Op) -> ClearAllowed,
    ) -> Canaries {
        let mut canaries = Canaries::new(canary);
        for event in events {
            canaries.event(event, &clear_allowed);
        }
        canaries
    }

    /// Processes the next event of a history.
    pub fn event(&mut self, event: &Event, clear_allowed: impl Fn(&Op) -> ClearAllowed) {
        match event {
            Event::Phase(phase) => self.reading_back = phase.phase == Phase::Final,
            Event::Op(op) if op.kind == Kind::Invoke => {
                let clear_allowed = clear_allowed(op);
                if self.only_restricted && clear_allowed == ClearAllowed::Anywhere {
                    return;
                }
                for (key, value) in written(&op.action).into_iter().filter(has_canary) {
                    self.add(key, value, clear_allowed, Some(op.index));
                }
            }
            Event::Op(op) if matches!(op.kind, Kind::Fail | Kind::Info) => {
                for write in written(&op.action) {
                    if let Some(index) = self.places.get(&write) {
                        self.planted[*index].unacknowledged = true;
                    }
                }
            }
            Event::Op(op) if op.kind == Kind::Ok && self.reading_back => {
                for (key, value) in read(&op.action).into_iter().filter(has_canary) {
                    if self.only_restricted && !self.places.contains_key(&(key, value)) {
                        self.plant(key, value, ClearAllowed::Anywhere);
                    }
                    self.must_be_there(key, value);
                }
            }
            _ => {}
        }
    }

    /// Adds a value that was, or may have been, written to `key`.
    ///
    /// If the value was written twice, the more permissive rule applies, because the disks do not show which write
    /// stored it.
    pub fn plant(&mut self, key: Key, value: Value, clear_allowed: ClearAllowed) {
        self.add(key, value, clear_allowed, None);
    }

    /// Like [`Canaries::plant`], for any kind of value.
    pub fn plant_in(
        &mut self,
        carrier: Carrier,
        key: Key,
        value: Value,
        clear_allowed: ClearAllowed,
    ) {
        if has_canary(&(key, value)) {
            self.plant(key, value, clear_allowed);
            self.planted[self.places[&(key, value)]].carrier = carrier;
        }
    }

    fn add(&mut self, key: Key, value: Value, clear_allowed: ClearAllowed, op: Option<u64>) {
        if let Some(index) = self.places.get(&(key, value)) {
            let known = &mut self.planted[*index].clear_allowed;
            *known = clear_allowed.min(*known);
            return;
        }
        self.places.insert((key, value), self.planted.len());
        self.planted.push(Planted {
            carrier: Carrier::RegisterOrList,
            key,
            value,
            clear_allowed,
            op,
            living: false,
            unacknowledged: false,
        });
    }

    /// Marks a value as part of the store's final state, so that it must be on disk. Ignores a value that was never
    /// added with [`Canaries::plant`].
    pub fn must_be_there(&mut self, key: Key, value: Value) {
        if let Some(index) = self.places.get(&(key, value)) {
            self.planted[*index].living = true;
        }
    }

    pub fn len(&self) -> usize {
        self.planted.len()
    }

    pub fn is_empty(&self) -> bool {
        self.planted.is_empty()
    }

    pub(crate) fn planted(&self) -> &[Planted] {
        &self.planted
    }

    /// Returns the canary of each value as a byte string to search for, in the order of [`Canaries::planted`].
    pub(crate) fn needles(&self) -> impl Iterator<Item = [u8; CANARY_BYTES]> {
        let bodies = self.canary.for_bodies();
        self.planted
            .iter()
            .map(move |planted| match planted.carrier {
                Carrier::ObjectBody => bodies.canary(planted.key, planted.value),
                _ => self.canary.canary(planted.key, planted.value),
            })
    }
}

/// Returns whether the value contains a canary. The empty value does not.
fn has_canary((_, value): &(Key, Value)) -> bool {
    *value != EMPTY_VALUE
}

fn written(action: &Action) -> Vec<(Key, Value)> {
    match action {
        Action::Read { .. } => Vec::new(),
        Action::Write { key, value }
        | Action::Swap { key, value, .. }
        | Action::Cas { key, value, .. } => vec![(*key, *value)],
        Action::Txn { steps } => steps
            .iter()
            .filter_map(|step| match step {
                Step::Append { key, value } => Some((*key, *value)),
                Step::Read { .. } => None,
            })
            .collect(),
    }
}

fn read(action: &Action) -> Vec<(Key, Value)> {
    match action {
        Action::Read { key, value } => value.map(|value| (*key, value)).into_iter().collect(),
        Action::Txn { steps } => steps
            .iter()
            .filter_map(|step| match step {
                Step::Read { key, list } => Some((key, list.as_deref().unwrap_or_default())),
                Step::Append { .. } => None,
            })
            .flat_map(|(key, list)| list.iter().map(|value| (*key, *value)))
            .collect(),
        Action::Write { .. } | Action::Swap { .. } | Action::Cas { .. } => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use elle_rs::history::PhaseEvent;

    use super::*;

    fn op(index: u64, kind: Kind, action: Action) -> Event {
        Event::Op(Op {
            index,
            time_ns: index,
            process: 0,
            kind,
            action,
            node: None,
            error: None,
        })
    }

    #[test]
    fn derives_canaries_from_history() {
        let append = |value| Action::Txn {
            steps: vec![Step::Append { key: 9, value }],
        };
        let list = |list| Action::Txn {
            steps: vec![Step::Read { key: 9, list }],
        };
        let register = |value| Action::Read { key: 1, value };
        let events = [
            op(0, Kind::Invoke, Action::Write { key: 1, value: 5 }),
            op(1, Kind::Info, Action::Write { key: 1, value: 5 }),
            op(2, Kind::Invoke, append(6)),
            op(3, Kind::Ok, append(6)),
            op(4, Kind::Invoke, append(7)),
            op(5, Kind::Ok, list(Some(vec![7]))),
            Event::Phase(PhaseEvent {
                index: 6,
                time_ns: 6,
                phase: Phase::Final,
            }),
            op(7, Kind::Invoke, register(None)),
            op(8, Kind::Ok, register(Some(77))),
            op(9, Kind::Ok, list(Some(vec![6]))),
        ];
        let clear_allowed = |op: &Op| match op.index {
            0..2 => ClearAllowed::Anywhere,
            2..4 => ClearAllowed::InLog,
            _ => ClearAllowed::Nowhere,
        };
        let planted = |canaries: &Canaries| -> Vec<_> {
            let planted = canaries.planted().iter();
            planted
                .map(|p| (p.key, p.value, p.clear_allowed, p.living))
                .collect()
        };
        let canaries = Canaries::of_history(Canary::of_seed(1), &events, clear_allowed);
        let seen = planted(&canaries);
        let expected = [
            (1, 5, ClearAllowed::Anywhere, false),
            (9, 6, ClearAllowed::InLog, true),
            (9, 7, ClearAllowed::Nowhere, false),
        ];
        assert_eq!(seen, expected);
        assert_eq!(
            canaries.needles().nth(1),
            Some(Canary::of_seed(1).canary(9, 6))
        );
        // For long runs, a value that may appear in plaintext anywhere is tracked only if a final read returns it.
        let mut telling = Canaries::only_restricted(Canary::of_seed(1));
        events
            .iter()
            .for_each(|event| telling.event(event, clear_allowed));
        let expected = [
            (9, 6, ClearAllowed::InLog, true),
            (9, 7, ClearAllowed::Nowhere, false),
            (1, 77, ClearAllowed::Anywhere, true),
        ];
        assert_eq!(planted(&telling), expected);
    }
}
