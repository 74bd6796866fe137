//! The state of each node's process. It is observed directly, so all possible cluster states share it.

use std::collections::BTreeMap;

use crate::call::Call;
use crate::outcome::Outcome;
use crate::release::Release;
use crate::setup::{KekFile, Setup, SidecarPath};
use crate::step::Send;

/// The state of a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// A spare that has never joined, or a member that was removed.
    Idle,
    Up,
    Down,
    /// Exited at an entry that it can't apply.
    Halted,
    /// Exited during startup, before serving.
    Refused,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Node {
    pub setup: Setup,
    pub state: State,
    /// Whether a startup guard applied at the last start.
    pub guard_applied: bool,
    /// Whether the node has behaved in a way that leaves its files in an unknown state.
    pub tainted: bool,
    /// Whether a start has failed unexpectedly. The node counts as tainted until it serves again.
    pub has_failed: bool,
    /// The applied log index at which the process started, if it is known to be lower than the node's previous applied
    /// index.
    pub resumed_at: Option<u64>,
}

/// The process state of every node, and the outcomes of earlier admin requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Nodes {
    pub nodes: Vec<Node>,
    /// The outcomes of each call's requests, oldest first.
    pub sent: BTreeMap<&'static str, Vec<Outcome>>,
    /// Whether the last step started a process, whose registration may still be in progress.
    pub started: bool,
}

impl Nodes {
    pub fn get(&self, node: u16) -> Option<&Node> {
        self.nodes.get(usize::from(node))
    }

    pub fn get_mut(&mut self, node: u16) -> Option<&mut Node> {
        self.nodes.get_mut(usize::from(node))
    }

    pub fn is_up(&self, node: u16) -> bool {
        self.get(node).is_some_and(|node| node.state == State::Up)
    }

    pub fn is_tainted(&self, node: u16) -> bool {
        self.get(node)
            .is_none_or(|node| node.tainted || node.has_failed)
    }

    pub fn setup(&self, node: u16) -> Setup {
        self.get(node)
            .map_or(Setup::bare(Release::R5D), |node| node.setup)
    }

    pub fn taint(&mut self, node: u16) {
        if let Some(node) = self.get_mut(node) {
            node.tainted = true;
        }
    }

    /// Returns whether a running process may rotate the key when it becomes leader.
    pub fn rotator_up(&self) -> bool {
        let mut nodes = self.nodes.iter();
        nodes.any(|node| node.state == State::Up && rotates(&node.setup))
    }

    /// Returns whether `send` replays a request that was already accepted, in which case the replay has no further
    /// effect.
    pub fn settled(&self, call: Call, send: Send) -> bool {
        self.earlier(call, send) == Some(&Outcome::Accepted)
    }

    /// Returns the outcome of the request that `send` replays.
    pub fn earlier(&self, call: Call, send: Send) -> Option<&Outcome> {
        let back = match send {
            Send::Late => 0,
            Send::Older => 1,
            Send::Once | Send::Twice | Send::Concurrent => return None,
        };
        self.sent.get(call.as_str())?.iter().rev().nth(back)
    }

    /// Returns whether an earlier call of this kind was indeterminate.
    pub fn has_indeterminate(&self, call: Call) -> bool {
        let sent = self.sent.get(call.as_str());
        sent.is_some_and(|outcomes| outcomes.contains(&Outcome::Indeterminate))
    }

    pub fn requested(&mut self, call: Call, send: Send, outcome: &Outcome) {
        let sent = self.sent.entry(call.as_str()).or_default();
        match (send, outcome) {
            // No new request was sent.
            (_, Outcome::Failed) | (Send::Late | Send::Older, _) => {}
            (Send::Once | Send::Twice, _) => sent.push(outcome.clone()),
            // It is unknown which of the two requests was accepted.
            (Send::Concurrent, _) => sent.extend([Outcome::Indeterminate, Outcome::Indeterminate]),
        }
    }
}

/// Returns whether the encryption flag, the KEK and the sidecar path are all set and usable.
pub(crate) fn full(setup: &Setup) -> bool {
    setup.enabled && setup.kek == KekFile::Own && setup.sidecar == SidecarPath::On
}

/// Returns whether a member with this setup supports the encryption phase introduced in release `stage`.
pub(crate) fn capable(setup: &Setup, stage: Release) -> bool {
    setup.release >= stage
        && setup.enabled
        && !matches!(setup.kek, KekFile::Absent)
        && setup.sidecar == SidecarPath::On
}

/// Returns whether the process is configured and able to rotate the key when it becomes leader.
pub(crate) fn rotates(setup: &Setup) -> bool {
    setup.rotate_on_startup && setup.release >= Release::R6F && full(setup)
}
