//! When connections have begun.

use std::collections::HashMap;
use std::time::Instant;

use crate::packet::{Connection, Segment};

/// More connections than a cluster has at a time.
const CONNECTIONS_MAX: usize = 100_000;

#[derive(Default)]
pub(crate) struct Connections(HashMap<Connection, Instant>);

impl Connections {
    /// Notes a connection that begins with this segment. UDP has no first one: there it is the
    /// first that was seen.
    pub(crate) fn see(&mut self, now: Instant, segment: &Segment) {
        if segment.connection.is_tcp() && !segment.opens {
            return;
        }
        if self.0.len() >= CONNECTIONS_MAX {
            // What is forgotten counts as established.
            self.0.clear();
        }
        let began = self.0.entry(segment.connection).or_insert(now);
        if segment.opens {
            *began = now;
        }
    }

    /// Lets all connections of UDP begin anew.
    pub(crate) fn forget_datagrams(&mut self) {
        self.0.retain(|connection, _| connection.is_tcp());
    }

    pub(crate) fn has_begun_since(&self, time: Instant, segment: &Segment) -> bool {
        let began = self.0.get(&segment.connection);
        began.is_some_and(|began| *began >= time)
    }
}
