//! Requests for collections, and their reasons.

use tokio::sync::mpsc::UnboundedSender;

/// The reason for a collection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// A fault, by its number and name, is over.
    AfterFault(u32, String),
    /// A node went down, for whatever reason.
    Down(u16),
    /// An invariant or an expectation seems to be broken.
    Finding(String),
    /// The run is over.
    End,
}

/// Requests collections. Never blocks, and never fails: a collector that has ended was reported.
#[derive(Clone)]
pub struct Requests(pub(super) UnboundedSender<Reason>);

impl Requests {
    /// Asks for copies because of a finding.
    pub fn finding(&self, what: String) {
        self.ask(Reason::Finding(what));
    }

    /// Asks for copies because a fault, by its number and name, is over.
    pub fn after_fault(&self, fault: u32, name: String) {
        self.ask(Reason::AfterFault(fault, name));
    }

    pub(super) fn end(&self) {
        self.ask(Reason::End);
    }

    pub(super) fn ask(&self, why: Reason) {
        let _ = self.0.send(why);
    }
}
