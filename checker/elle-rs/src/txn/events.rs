//! Reads the transactions of a run from its events.

use super::builder::{Builder, Head, Seen};
use super::malformed::Malformed;
use super::store::Store;
use crate::history::{Action, Event, Kind, Op, Step};

/// Reads the list-append transactions of a history. Other operations are skipped.
pub fn from_events(events: &[Event]) -> Result<Store, Malformed> {
    let mut transactions = FromEvents::default();
    for event in events {
        transactions.event(event)?;
    }
    transactions.finish()
}

/// Reads transactions one event at a time, for histories that do not fit in memory.
pub struct FromEvents(Builder);

impl Default for FromEvents {
    fn default() -> Self {
        FromEvents(Builder::new(true))
    }
}

impl FromEvents {
    /// Adds the next event.
    pub fn event(&mut self, event: &Event) -> Result<(), Malformed> {
        let builder = &mut self.0;
        let Event::Op(op) = event else { return Ok(()) };
        let Action::Txn { steps } = &op.action else {
            return Ok(());
        };
        for step in steps {
            match step {
                Step::Append { key, value } => builder.write(*key as i64, *value as i64),
                Step::Read {
                    key,
                    list: Some(list),
                } if op.kind == Kind::Ok => {
                    builder.read_list(*key as i64, list.iter().map(|&value| value as i64));
                }
                Step::Read { key, .. } => builder.read(*key as i64, Seen::Unknown),
            }
        }
        builder.event(head(op))
    }

    /// Returns the store with all transactions.
    pub fn finish(self) -> Result<Store, Malformed> {
        self.0.finish()
    }
}

fn head(op: &Op) -> Head {
    Head {
        index: op.index,
        time_ns: op.time_ns,
        process: i64::from(op.process),
        kind: op.kind,
        node: op.node,
    }
}
