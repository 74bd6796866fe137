//! Tracks the currently active faults, for the components that monitor a run.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use crate::kind::FaultKind;

/// A fault that is being injected, is in effect, or is being healed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveFault {
    /// The fault's index in the schedule.
    pub fault: u32,
    pub kind: &'static FaultKind,
    /// The fault's name, including the details of a step.
    pub title: String,
    pub nodes: Vec<u16>,
    /// The links that a partition cuts, as pairs of sender and receiver.
    pub cuts: Vec<(u16, u16)>,
    pub since: Instant,
}

/// A live view of the active faults. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct ActiveFaults {
    inner: Arc<Mutex<Shown>>,
}

#[derive(Debug, Default)]
struct Shown {
    active: Vec<ActiveFault>,
    /// The schedule indexes of all faults that have started.
    started: BTreeSet<u32>,
    /// The nodes on which a fault has damaged a file.
    damaged: BTreeSet<u16>,
}

impl ActiveFaults {
    /// Returns the active faults in the order in which they started.
    pub fn now(&self) -> Vec<ActiveFault> {
        self.shown().active.clone()
    }

    /// Checks whether the fault with this schedule index has started.
    pub fn has_started(&self, fault: u32) -> bool {
        self.shown().started.contains(&fault)
    }

    /// Marks a fault as started, whether or not it takes effect.
    pub(crate) fn mark_started(&self, fault: u32) {
        self.shown().started.insert(fault);
    }

    /// Checks whether a fault has damaged one of this node's files. If so, the node is allowed to exit or stop serving
    /// for the rest of the run.
    pub fn is_damaged(&self, node: u16) -> bool {
        self.shown().damaged.contains(&node)
    }

    pub(crate) fn mark_damaged(&self, node: u16) {
        self.shown().damaged.insert(node);
    }

    fn shown(&self) -> MutexGuard<'_, Shown> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lists a fault as active until the guard is dropped.
    pub(crate) fn show(&self, fault: ActiveFault) -> ActiveGuard<'_> {
        let number = fault.fault;
        self.shown().active.push(fault);
        ActiveGuard {
            faults: self,
            number,
        }
    }
}

/// Removes its fault from the view when dropped.
pub(crate) struct ActiveGuard<'a> {
    faults: &'a ActiveFaults,
    number: u32,
}

impl Drop for ActiveGuard<'_> {
    fn drop(&mut self) {
        let active = &mut self.faults.shown().active;
        active.retain(|fault| fault.fault != self.number);
    }
}
