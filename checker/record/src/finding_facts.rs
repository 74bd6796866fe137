//! Structured data about the circumstances of a finding.

use keyquake_rollout::Outcome;
use serde::{Deserialize, Serialize};

use crate::subject::StepSubject;

/// The details that distinguish findings with the same anomaly, such as the step that failed or the role of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FindingFacts {
    /// An operator step had an outcome that is not allowed.
    Step {
        subject: StepSubject,
        observed: Outcome,
    },
    /// A node returned a value that had been overwritten.
    StaleRead {
        role: ReaderRole,
        /// Whether a fault was active during the read or shortly before it.
        during_fault: bool,
    },
}

/// The role of a node when it responded to a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReaderRole {
    /// No leader was known yet.
    Unknown,
    Leader,
    FormerLeader,
    Follower,
}

impl FindingFacts {
    /// Returns the text for the finding's `about` field. Finding IDs are derived from this text, so never reword it.
    pub fn key(&self) -> String {
        match self {
            Self::Step { subject, observed } => format!("{}: {observed}", subject.key),
            Self::StaleRead { role, during_fault } => {
                let role = match role {
                    ReaderRole::Unknown => "before any leader was known",
                    ReaderRole::Leader => "the leader",
                    ReaderRole::FormerLeader => "the leader before",
                    ReaderRole::Follower => "a follower",
                };
                let state = if *during_fault {
                    "at a fault"
                } else {
                    "while nothing was broken"
                };
                format!("{role}, {state}")
            }
        }
    }
}
