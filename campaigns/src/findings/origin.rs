//! Whether a finding was introduced by the build under test.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// The comparisons of a campaign, by finding ID.
pub type BuildComparisons = BTreeMap<String, BuildComparison>;

/// The variants are ordered by precedence, for shards that have compared the same finding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FindingOrigin {
    #[default]
    Undecided,
    PreExisting,
    Regression,
}

/// The result of replaying a finding's plan on the current and the previous build.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BuildComparison {
    pub result: FindingOrigin,
    /// The number of trials that showed the finding, and the number that could have.
    pub current: (usize, usize),
    pub previous: (usize, usize),
    /// Why more time would not decide the comparison.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl fmt::Display for BuildComparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let result = match self.result {
            FindingOrigin::Undecided => "undecided",
            FindingOrigin::PreExisting => "also in the previous build",
            FindingOrigin::Regression => "regression",
        };
        match (&self.reason, self.current, self.previous) {
            (Some(reason), ..) => write!(f, "{result}: {reason}"),
            (None, _, (_, 0)) => write!(f, "{result}: no conclusive replay on the previous build"),
            (None, (new, of_new), (old, of_old)) => {
                write!(
                    f,
                    "{result}: {new} of {of_new} runs on this build, {old} of {of_old} on the previous one"
                )
            }
        }
    }
}
