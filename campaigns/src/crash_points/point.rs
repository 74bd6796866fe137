//! The result of a trial that crashes a node at one disk step.

use std::fmt;
use std::path::PathBuf;

use keyquake_invariants::label;
use keyquake_judge::Verdict;
use serde::{Deserialize, Serialize};

use super::kinds::CrashKind;
use super::steps::ListedDiskStep;

/// The result of crashing a node at one disk step, such as a rename or a sync.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CrashPoint {
    /// The 1-based index of the targeted disk step.
    pub step: u32,
    /// A description of the target step: the file and the event.
    pub wanted: String,
    /// Whether the node crashed at the target step. If not, the verdict does not apply to that step.
    pub hit: bool,
    /// How the node crashed.
    pub by: CrashKind,
    /// The last disk step that the node performed before it crashed.
    pub at: String,
    /// The outcome of the node's restart.
    pub then: String,
    /// The verdict. If there is none, the `then` field contains the reason.
    pub verdict: Option<Verdict>,
    /// The violated invariants.
    pub broken: Vec<String>,
    /// The directory of the run. Valid runs are deleted.
    pub run: Option<PathBuf>,
}

impl CrashPoint {
    /// Returns the result for a crash that has not run yet.
    pub fn new(step: &ListedDiskStep, by: CrashKind) -> CrashPoint {
        CrashPoint {
            step: step.number,
            wanted: step.to_string(),
            hit: false,
            by,
            at: String::new(),
            then: String::new(),
            verdict: None,
            broken: Vec::new(),
            run: None,
        }
    }

    /// Returns whether the result shows that a crash at this step is harmless.
    pub fn is_passed(&self) -> bool {
        self.hit && self.verdict == Some(Verdict::Valid)
    }

    /// Lists the violated invariants with their names.
    pub(super) fn violated(&self) -> String {
        Vec::from_iter(self.broken.iter().map(|id| label(id))).join(", ")
    }
}

impl fmt::Display for CrashPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = self.verdict.map_or("no verdict", Verdict::as_str);
        let by = self.by.to_string();
        write!(f, "{:>4} {by:<10} {verdict:<12} {}", self.step, self.at)?;
        if !self.hit {
            write!(f, "\n     the crash missed its target: {}", self.wanted)?;
        }
        if self.verdict != Some(Verdict::Valid) {
            write!(f, "\n     {} {}", self.violated(), self.then)?;
        }
        match &self.run {
            Some(run) => write!(f, "\n     {}", run.display()),
            None => Ok(()),
        }
    }
}
