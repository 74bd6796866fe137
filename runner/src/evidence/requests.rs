//! Requests to collect evidence.

use tokio::sync::mpsc::UnboundedSender;

/// The reason for collecting evidence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The fault with this number and name is over.
    AfterFault(u32, String),
    /// A node went down for any reason.
    Down(u16),
    /// An invariant or an expectation appears to be violated.
    Finding(String),
    /// All running nodes have reported at least this key version for a while, with no fault active.
    KeySettled(u32),
    /// The run is over.
    End,
}

/// A handle for asking the collector to copy the nodes' files. Requests never block or fail, because a failure of the
/// collector is reported separately.
#[derive(Clone)]
pub struct Requests(pub(super) UnboundedSender<Reason>);

impl Requests {
    /// Requests evidence collection because of a finding.
    pub fn finding(&self, what: String) {
        self.send(Reason::Finding(what));
    }

    /// Requests evidence collection because the fault with this number and name is over.
    pub fn after_fault(&self, fault: u32, name: String) {
        self.send(Reason::AfterFault(fault, name));
    }

    pub(super) fn end(&self) {
        self.send(Reason::End);
    }

    pub(super) fn send(&self, why: Reason) {
        let _ = self.0.send(why);
    }
}
