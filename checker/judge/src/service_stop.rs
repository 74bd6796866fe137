//! Types that describe an outage: when it occurred, which operations and nodes it affected, and which requests failed.

use std::fmt;

use elle_rs::history::{Op, words};

use crate::run::Workload;

/// The minimum number of attempts for an outage to be reported.
pub(crate) const TRIED_MIN: u64 = 3;
/// The maximum number of failed operations that a finding lists.
pub(crate) const SHOWN: usize = 4;

/// The part of the service that an outage affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Workload(Workload),
    Node(u16),
    Kind(ServiceKind),
}

/// An outage that lasted longer than the recovery bound.
pub(crate) struct ServiceStop {
    pub scope: Scope,
    /// The time of the last success. For the outage of a node, the time at which the node exited.
    pub since_ns: u64,
    /// The time by which the recovery bound had expired.
    pub until_ns: u64,
    pub tried: Tried,
    /// The affected command, if other commands of the same type were served.
    pub command: Option<String>,
    /// The members that had to stay available during a fault. Empty if no fault was active, in which case all members
    /// had to be available.
    pub majority: Vec<u16>,
}

impl ServiceStop {
    /// Returns whether this outage affects all commands, and its scope includes that of `other`.
    pub fn covers(&self, other: &ServiceStop) -> bool {
        let anywhere = |scope| match scope {
            Scope::Kind(kind) => Scope::Kind(ServiceKind { node: None, ..kind }),
            other => other,
        };
        self.command.is_none() && [other.scope, anywhere(other.scope)].contains(&self.scope)
    }
}

/// The operations that were attempted without success.
#[derive(Clone, Default)]
pub(crate) struct Tried {
    /// The invocation indices of the first few attempts.
    pub first: Vec<u64>,
    pub count: u64,
}

impl Tried {
    pub fn add(&mut self, op: &Op) {
        self.add_index(op.index);
    }

    /// Adds the operation with this invocation index.
    pub fn add_index(&mut self, index: u64) {
        self.count += 1;
        if self.first.len() < SHOWN {
            self.first.push(index);
        }
    }

    /// Resets the attempts but keeps the allocation, because this is called for nearly every operation.
    pub fn clear(&mut self) {
        self.count = 0;
        self.first.clear();
    }
}

/// A type of operation: the reads or the writes of a workload, either on one node or on any node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ServiceKind {
    pub node: Option<u16>,
    pub workload: &'static str,
    pub changes: bool,
}

impl fmt::Display for ServiceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let does = if self.changes { "write" } else { "read" };
        write!(f, "{does} of the {} workload", self.workload)?;
        match self.node {
            Some(node) => write!(f, " on {}", words::node(node)),
            None => Ok(()),
        }
    }
}
