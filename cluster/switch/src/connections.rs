//! Tracks when each connection was opened.

use std::collections::HashMap;
use std::time::Instant;

use crate::packet::{Connection, Segment};

/// The capacity of the table. It exceeds the number of connections that a cluster ever has open at the same time.
const CONNECTIONS_MAX: usize = 100_000;

#[derive(Default)]
pub(crate) struct Connections(HashMap<Connection, Instant>);

impl Connections {
    /// Records the start time if this segment opens a connection. For UDP, the first datagram seen counts as the
    /// start.
    pub(crate) fn see(&mut self, now: Instant, segment: &Segment) {
        if segment.connection.is_tcp() && !segment.opens {
            return;
        }
        if self.0.len() >= CONNECTIONS_MAX {
            // Clear the table when it is full. The forgotten connections are then treated as established.
            self.0.clear();
        }
        let opened_at = self.0.entry(segment.connection).or_insert(now);
        if segment.opens {
            *opened_at = now;
        }
    }

    /// Forgets all UDP flows, so that the next datagram of each flow is treated as opening a new connection.
    pub(crate) fn forget_datagrams(&mut self) {
        self.0.retain(|connection, _| connection.is_tcp());
    }

    pub(crate) fn opened_since(&self, time: Instant, segment: &Segment) -> bool {
        let opened_at = self.0.get(&segment.connection);
        opened_at.is_some_and(|opened_at| *opened_at >= time)
    }
}
