//! The state of every node's process, which is the same in all worlds.

use std::collections::BTreeMap;

use crate::call::Call;
use crate::outcome::Outcome;
use crate::release::Release;
use crate::setup::{KekFile, Setup, SidecarPath};
use crate::step::Send;

/// What a node's process is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// A spare that was never a member, or one that was removed.
    Idle,
    Up,
    Down,
    /// Ended at an entry that it can't apply.
    Halted,
    /// Ended before it served.
    Refused,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Node {
    pub setup: Setup,
    pub state: State,
    /// Whether a guard's trigger held at its last start.
    pub refusal_was_due: bool,
    /// Whether the node had an outcome that the rules forbid: from then on it is not judged.
    pub harmed: bool,
    /// The log index that its state was at when its process began, if that is known to be lower than what the node had
    /// applied before.
    pub resumed_at: Option<u64>,
}

/// The nodes, and the outcomes of earlier requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Nodes {
    pub nodes: Vec<Node>,
    /// The outcomes of each call's requests, oldest first.
    pub sent: BTreeMap<&'static str, Vec<Outcome>>,
    /// Whether the last step started a process: its registration may be under way.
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

    pub fn is_harmed(&self, node: u16) -> bool {
        self.get(node).is_none_or(|node| node.harmed)
    }

    pub fn setup(&self, node: u16) -> Setup {
        self.get(node)
            .map_or(Setup::bare(Release::R5D), |node| node.setup)
    }

    pub fn harm(&mut self, node: u16) {
        if let Some(node) = self.get_mut(node) {
            node.harmed = true;
        }
    }

    /// Whether a process that is up may rotate when it leads.
    pub fn rotator_up(&self) -> bool {
        let mut nodes = self.nodes.iter();
        nodes.any(|node| node.state == State::Up && rotates(&node.setup))
    }

    /// Whether the request that this `send` repeats was surely accepted, so that it can do no more.
    pub fn settled(&self, call: Call, send: Send) -> bool {
        self.earlier(call, send) == Some(&Outcome::Accepted)
    }

    /// The outcome of the request that this `send` repeats.
    pub fn earlier(&self, call: Call, send: Send) -> Option<&Outcome> {
        let back = match send {
            Send::Late => 0,
            Send::Older => 1,
            Send::Once | Send::Twice | Send::Concurrent => return None,
        };
        self.sent.get(call.as_str())?.iter().rev().nth(back)
    }

    /// Whether the effect of an earlier call of this kind is unknown.
    pub fn is_unsure_of(&self, call: Call) -> bool {
        let sent = self.sent.get(call.as_str());
        sent.is_some_and(|outcomes| outcomes.contains(&Outcome::Indeterminate))
    }

    pub fn requested(&mut self, call: Call, send: Send, outcome: &Outcome) {
        let sent = self.sent.entry(call.as_str()).or_default();
        match (send, outcome) {
            // No new request was sent.
            (_, Outcome::Failed) | (Send::Late | Send::Older, _) => {}
            (Send::Once | Send::Twice, _) => sent.push(outcome.clone()),
            // Which of the two requests was accepted is unknown.
            (Send::Concurrent, _) => sent.extend([Outcome::Indeterminate, Outcome::Indeterminate]),
        }
    }
}

/// Whether flag, KEK and sidecar path are all given, and usable.
pub(crate) fn full(setup: &Setup) -> bool {
    setup.enabled && setup.kek == KekFile::Own && setup.sidecar == SidecarPath::On
}

/// Whether a member with this setup is capable of a phase that came with release `stage`.
pub(crate) fn capable(setup: &Setup, stage: Release) -> bool {
    setup.release >= stage
        && setup.enabled
        && !matches!(setup.kek, KekFile::Absent)
        && setup.sidecar == SidecarPath::On
}

/// Whether the process was asked to rotate when it leads, and can.
pub(crate) fn rotates(setup: &Setup) -> bool {
    setup.rotate_on_startup && setup.release >= Release::R6F && full(setup)
}
