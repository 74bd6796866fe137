//! How the build of a campaign relates to the last tested one.
//!
//! The `bug` values of a campaign file count as part of the build. Each shard compares its own findings.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The variants are ordered by precedence, for shards that disagree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BuildChange {
    /// The results directory has no earlier build.
    First,
    Unchanged,
    /// The files are the same, but they do not identify the build.
    Unknown,
    Changed,
    /// The build changed while the campaign was running.
    Replaced,
}

impl fmt::Display for BuildChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            BuildChange::First => "no earlier build to compare with",
            BuildChange::Unchanged => "the build is unchanged",
            BuildChange::Unknown => {
                "the script or image name is unchanged, but may start another build"
            }
            BuildChange::Changed => "the build has changed",
            BuildChange::Replaced => "the build was replaced during the campaign",
        })
    }
}
