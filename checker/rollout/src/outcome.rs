//! The outcomes of steps.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The outcome of a step, or its effect on a member's process.
///
/// Plans and histories write it as `accepted`, `refused`, `refused NAME`, `halts`, `halts NAME`, `serves`, `failed`,
/// `indeterminate`, `unchanged`, `changed`, `unknown` or `any`. `NAME` identifies a rejection
/// (`proposer-not-configured`) or an error (`ErrKEKMismatch`).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Outcome {
    /// A call or a membership change succeeded.
    Accepted,
    /// A call was definitely rejected, or a starting process exited with an error before serving. In an expectation,
    /// `None` matches any error name. In an observation, it means that the name is unknown.
    Refused(Option<String>),
    /// The process exits at an entry that it can't apply.
    Halts(Option<String>),
    /// The process started, registered itself if required, and is serving.
    Serves,
    /// A call definitely had no effect but was not rejected, because there was no connection.
    Failed,
    /// A call may or may not have been committed.
    Indeterminate,
    /// The files or keys are the same as before a rejected step.
    Unchanged,
    /// The files or keys changed although the step was rejected.
    Changed,
    /// The outcome could not be determined. Used only in observations.
    Unknown,
    /// Every outcome is allowed. Used only in expectations.
    Any,
}

/// The error returned when a string is not an outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown outcome `{0}`; expected one of accepted, refused, `refused NAME`, halts, `halts NAME`, serves, \
     failed, indeterminate, unchanged, changed, unknown, any"
)]
pub struct UnknownOutcome(String);

impl Outcome {
    /// Returns whether this expected outcome matches an observed one.
    pub fn allows(&self, seen: &Outcome) -> bool {
        match (self, seen) {
            (Outcome::Any, _) => true,
            (Outcome::Refused(None), Outcome::Refused(_)) => true,
            (Outcome::Halts(None), Outcome::Halts(_)) => true,
            _ => self == seen,
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Accepted => f.write_str("accepted"),
            Outcome::Refused(None) => f.write_str("refused"),
            Outcome::Refused(Some(name)) => write!(f, "refused {name}"),
            Outcome::Halts(None) => f.write_str("halts"),
            Outcome::Halts(Some(name)) => write!(f, "halts {name}"),
            Outcome::Serves => f.write_str("serves"),
            Outcome::Failed => f.write_str("failed"),
            Outcome::Indeterminate => f.write_str("indeterminate"),
            Outcome::Unchanged => f.write_str("unchanged"),
            Outcome::Changed => f.write_str("changed"),
            Outcome::Unknown => f.write_str("unknown"),
            Outcome::Any => f.write_str("any"),
        }
    }
}

impl FromStr for Outcome {
    type Err = UnknownOutcome;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (tag, name) = match text.split_once(' ') {
            Some((tag, name)) if !name.trim().is_empty() => (tag, Some(name.trim().to_owned())),
            _ => (text, None),
        };
        Ok(match (tag, name) {
            ("accepted", None) => Outcome::Accepted,
            ("refused", name) => Outcome::Refused(name),
            ("halts", name) => Outcome::Halts(name),
            ("serves", None) => Outcome::Serves,
            ("failed", None) => Outcome::Failed,
            ("indeterminate", None) => Outcome::Indeterminate,
            ("unchanged", None) => Outcome::Unchanged,
            ("changed", None) => Outcome::Changed,
            ("unknown", None) => Outcome::Unknown,
            ("any", None) => Outcome::Any,
            _ => return Err(UnknownOutcome(text.to_owned())),
        })
    }
}

impl TryFrom<String> for Outcome {
    type Error = UnknownOutcome;

    fn try_from(text: String) -> Result<Self, UnknownOutcome> {
        text.parse()
    }
}

impl From<Outcome> for String {
    fn from(outcome: Outcome) -> Self {
        outcome.to_string()
    }
}

/// The outcomes observed after a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation {
    /// The outcome of the step itself.
    pub outcome: Outcome,
    /// The outcomes of the members that exited or halted because of the step.
    pub members: BTreeMap<u16, Outcome>,
}
