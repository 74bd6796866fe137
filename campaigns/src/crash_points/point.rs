//! The result of one crash.

use std::fmt;
use std::path::PathBuf;

use keyquake_judge::Verdict;
use serde::{Deserialize, Serialize};

use super::kinds::CrashKind;
use super::steps::ListedStep;

/// The result of a crash at a step.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CrashPoint {
    /// Place of the step, from 1.
    pub step: u32,
    /// The step of the operation: what it does to a file.
    pub wanted: String,
    /// Whether the node crashed at that step. If not, the verdict says nothing about it.
    pub hit: bool,
    /// How the node crashed.
    pub by: CrashKind,
    /// The last step before the crash.
    pub at: String,
    /// How the node started again.
    pub then: String,
    /// `None`: `then` says why.
    pub verdict: Option<Verdict>,
    /// The violated invariants.
    pub broken: Vec<String>,
    /// The stored run; valid ones are removed.
    pub run: Option<PathBuf>,
}

impl CrashPoint {
    /// A crash that was not tried.
    pub fn new(step: &ListedStep, by: CrashKind) -> CrashPoint {
        CrashPoint {
            step: step.place,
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

    /// Whether it shows that a crash at this step does no harm.
    pub fn is_passed(&self) -> bool {
        self.hit && self.verdict == Some(Verdict::Valid)
    }
}

impl fmt::Display for CrashPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = self.verdict.map_or("no verdict", Verdict::as_str);
        let by = self.by.to_string();
        write!(f, "{:>4} {by:<10} {verdict:<12} {}", self.step, self.at)?;
        if !self.hit {
            write!(f, "\n     it did not crash at {}", self.wanted)?;
        }
        if self.verdict != Some(Verdict::Valid) {
            write!(f, "\n     {} {}", self.broken.join(", "), self.then)?;
        }
        match &self.run {
            Some(run) => write!(f, "\n     {}", run.display()),
            None => Ok(()),
        }
    }
}
