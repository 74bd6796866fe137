//! The `watch` workload: writes to keys, and the notifications that watchers on each node receive.
//!
//! The successive values of a key form a list, to which each write appends. If a notification is duplicated, late or
//! missing, the watcher's list differs from the store's.

use std::ops::Range;

use elle_rs::history::{Action, Key, Step};
use keyquake_invariants::ObjectModel;

use super::append::Append;
use crate::client::Protocol;
use crate::object::ObjectAction;
use crate::operation::Operation;
use crate::workload::{EXTRA_WATCHERS, Generator, KnownValues, SLOW_WATCHER, Workload};

pub static WATCH: Workload = Workload {
    name: "watch",
    protocol: Protocol::Resp,
    rate: 80.0,
    clients: 6,
    keys: 4,
    own_options: &[EXTRA_WATCHERS, SLOW_WATCHER],
    missing_operation: |_, store| (!store.watches).then_some(("watch", "")),
    generator: |options, _, first_key, rng| {
        let mut append = Append::new(options, first_key, rng);
        append.mixes = false;
        Box::new(Changes(append))
    },
    read: |_, key, _| {
        let steps = vec![Step::Read { key, list: None }];
        ObjectAction::Watched { steps }.into()
    },
    model: Some(ObjectModel::ListAppend),
};

/// Generates `append` transactions that use each key only once, because stores reject two writes to a key in one
/// transaction.
struct Changes(Append);

impl Generator for Changes {
    fn next(&mut self, seen: &KnownValues) -> Option<Operation> {
        let Operation::Action(Action::Txn { steps }) = self.0.next(seen)? else {
            return None;
        };
        let mut once: Vec<Step> = Vec::with_capacity(steps.len());
        for step in steps {
            if !once.iter().any(|other| key_of(other) == key_of(&step)) {
                once.push(step);
            }
        }
        Some(ObjectAction::Watched { steps: once }.into())
    }

    fn keys(&self) -> Range<Key> {
        self.0.keys()
    }
}

fn key_of(step: &Step) -> Key {
    match step {
        Step::Append { key, .. } | Step::Read { key, .. } => *key,
    }
}
