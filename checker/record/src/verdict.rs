//! The verdict on one invariant.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::skips::Skips;
use crate::violation::Violation;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// The invariant holds. That is a pass only if it was [exercised](InvariantVerdict::is_unexercised).
    Valid,
    /// The invariant could not be decided, or there was too little data.
    Inconclusive,
    /// The invariant is violated. The findings have the details.
    Violated,
}

impl Verdict {
    /// Returns the process exit code for this verdict.
    pub fn exit_code(self) -> u8 {
        match self {
            Verdict::Valid => 0,
            Verdict::Violated => 1,
            Verdict::Inconclusive => 3,
        }
    }

    /// Returns the verdict's name, as it is spelled in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Verdict::Valid => "valid",
            Verdict::Violated => "violated",
            Verdict::Inconclusive => "inconclusive",
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvariantVerdict {
    /// The invariant's ID: `LIN`, `SSER`, `DUR`, …
    pub id: String,
    pub verdict: Verdict,
    pub reason: String,
    /// The findings. Empty unless the invariant is violated.
    pub findings: Vec<Violation>,
    /// The number of events that could have violated the invariant. Verdicts written by earlier versions have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exercised: Option<u64>,
    /// What the verdict does not cover. Each item is a short noun phrase, followed by the reason in parentheses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unchecked: Vec<String>,
}

impl InvariantVerdict {
    /// The status of an invariant that nothing in the run could have violated.
    pub const UNEXERCISED: &str = "not exercised";

    /// Returns the verdict as it is shown to users.
    pub fn status(&self) -> &'static str {
        if self.is_unexercised() {
            Self::UNEXERCISED
        } else {
            self.verdict.as_str()
        }
    }

    /// Returns whether the invariant is valid only because nothing in the run could have violated it.
    pub fn is_unexercised(&self) -> bool {
        self.verdict == Verdict::Valid && self.exercised == Some(0)
    }

    /// Adds the events that the checker did not judge.
    #[must_use]
    pub fn skipping(mut self, skips: &Skips) -> Self {
        self.unchecked.extend(skips.describe());
        self
    }

    /// Sets the number of events that could have violated the invariant. A violation proves that there was one.
    #[must_use]
    pub fn exercised_by(mut self, events: u64) -> Self {
        self.exercised = Some(events.max(u64::from(self.verdict == Verdict::Violated)));
        self
    }
}

/// Formats the verdict as one line, followed by a line for each item that was not checked.
impl fmt::Display for InvariantVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:<13} {:<12} {}", self.id, self.status(), self.reason)?;
        self.unchecked
            .iter()
            .try_for_each(|item| write!(f, "\n{:<26} Not checked: {item}", ""))
    }
}
