//! The seeded bug `idle-leader-alone`. After an idle period, a leader serves reads locally without confirming its
//! leadership with a majority or checking its own role.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::bugs::{self, Bug};
use crate::consensus::Node;

/// A node is considered idle once it has not handled a command for this long.
const IDLE: Duration = Duration::from_secs(1);
/// How long a leader skips the quorum check for reads after an idle period.
const ALONE: Duration = Duration::from_secs(1);

/// Tracks when a node's last command finished and whether the node was the leader then.
#[derive(Clone, Default)]
pub struct LastCommand(Arc<Mutex<Last>>);

#[derive(Default)]
struct Last {
    running: usize,
    finished: Option<Instant>,
    /// The node's term when its last command finished, if it was the leader then.
    led_in: Option<u64>,
    alone_until: Option<Instant>,
}

/// A guard that updates [`LastCommand`] when it is dropped at the end of a command.
pub struct Running {
    last: LastCommand,
    node: Node,
    is_alone: bool,
}

impl LastCommand {
    /// Records the start of a command, or returns `None` if the bug is disabled. If the node was the leader when it
    /// became idle and has not seen a later term since, it assumes that it is still the leader.
    pub fn start(&self, node: &Node) -> Option<Running> {
        if !bugs::on(Bug::IdleLeaderAlone) {
            return None;
        }
        let (term, now, mut last) = (node.status().term, Instant::now(), self.lock());
        let is_idle = last.running == 0
            && last
                .finished
                .is_some_and(|finished_at| now >= finished_at + IDLE);
        if is_idle && last.led_in == Some(term) {
            last.alone_until = Some(now + ALONE);
        }
        last.running += 1;
        Some(Running {
            last: self.clone(),
            node: node.clone(),
            is_alone: last.alone_until.is_some_and(|until| now < until),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Last> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Running {
    /// Returns true if reads skip the quorum check.
    pub fn is_alone(&self) -> bool {
        self.is_alone
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let (status, mut last) = (self.node.status(), self.last.lock());
        last.running -= 1;
        last.finished = Some(Instant::now());
        last.led_in = status.is_leader().then_some(status.term);
    }
}
