//! The `commands` workload, whose requests come from [scripts](crate::Script) instead of a generator.

use std::ops::Range;

use elle_rs::history::Key;
use keyquake_invariants::ObjectModel;

use crate::client::Protocol;
use crate::object::ObjectAction;
use crate::operation::Operation;
use crate::workload::{Generator, KnownValues, Workload};

pub static COMMANDS: Workload = Workload {
    name: "commands",
    protocol: Protocol::Resp,
    rate: 1.0,
    clients: 1,
    keys: 1,
    own_options: &[],
    missing_operation: |_, store| (!store.scripts).then_some(("scripted", "")),
    generator: |_, _, _, _| Box::new(NoOperations),
    read: |_, key, _| ObjectAction::LateRead { key, value: None }.into(),
    model: Some(ObjectModel::Commands),
};

/// The workload is idle in the main phase, and has no keys for the final reads.
struct NoOperations;

impl Generator for NoOperations {
    fn next(&mut self, _: &KnownValues) -> Option<Operation> {
        None
    }

    fn keys(&self) -> Range<Key> {
        0..0
    }
}
