//! The events that a checker did not judge. A verdict lists them under "Not checked".

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::wording::counted;

/// Why an event was not judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Skip {
    /// A step involved a node whose state an earlier unexpected outcome had left unknown. A failure still counts.
    UnknownNodeState,
    /// The plan put a node in a state for which the rollout rules allow every outcome.
    UnspecifiedOutcome,
    /// A step was rejected for an unreachable member, and a member had failed unexpectedly.
    FailedMember,
    /// A step was rejected for an unreachable member within the store's reconnect backoff after a restart.
    ReconnectingMember,
    /// Another call or a starting leader may have changed the keys while a call was rejected.
    ConcurrentKeyChange,
    /// The keys from before a rejected call are unknown, because the nodes did not report them in time.
    KeysNotReported,
    /// A node's files were copied after the plan had tampered with them.
    TamperedCopy,
    /// A file was removed before keyquake could open it.
    FileRemovedAtOnce,
    /// A file was removed after the space for such files was used up.
    FileOverLimit,
    /// The store does not implement a request's command.
    UnsupportedCommand,
    /// A violation depends on timing, and the run has no record of the host's load.
    UnknownLoad,
}

impl Skip {
    /// Returns the name of the event and the reason.
    fn words(self) -> (&'static str, &'static str) {
        match self {
            Skip::UnknownNodeState => (
                "step outcome",
                "an earlier unexpected outcome left the node's state unknown, so only a failure would count",
            ),
            Skip::UnspecifiedOutcome => ("step outcome", "the rollout rules allow any outcome"),
            Skip::FailedMember => ("rejected step", "a member had failed"),
            Skip::ReconnectingMember => {
                ("rejected step", "a restarted member was still reconnecting")
            }
            Skip::ConcurrentKeyChange => (
                "key comparison",
                "another call or a new leader may have changed the keys",
            ),
            Skip::KeysNotReported => (
                "key comparison",
                "a node did not report its keys before the call",
            ),
            Skip::TamperedCopy => ("disk copy", "the plan had tampered with the files"),
            Skip::FileRemovedAtOnce => ("short-lived file", "removed before it could be read"),
            Skip::FileOverLimit => ("short-lived file", "too large to keep"),
            Skip::UnsupportedCommand => (
                "request",
                "the store lacks the command; list what it has under `can` in its store file",
            ),
            Skip::UnknownLoad => (
                "possible outage",
                "the run was killed before it recorded the host's load",
            ),
        }
    }
}

/// The number of skipped events for each reason.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skips(BTreeMap<Skip, u64>);

impl Skips {
    pub fn of(skip: Skip, count: u64) -> Skips {
        let mut skips = Skips::default();
        skips.add(skip, count);
        skips
    }

    pub fn add(&mut self, skip: Skip, count: u64) {
        if count > 0 {
            *self.0.entry(skip).or_default() += count;
        }
    }

    /// Returns the items for [`InvariantVerdict::unchecked`](crate::InvariantVerdict::unchecked).
    pub fn describe(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(skip, count)| {
            let (event, reason) = skip.words();
            format!("{} ({reason})", counted(*count, event))
        })
    }
}
