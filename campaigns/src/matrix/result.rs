//! The result of one run in the detection matrix.

use std::fmt;
use std::path::PathBuf;

use keyquake_check::JudgedRun;
use keyquake_findings::FindingContext;
use keyquake_judge::Verdict;
use keyquake_runner::RunErrorKind;
use keyquake_trials::engine::{FinishedTrial, Trial};
use keyquake_trials::may_be_load_induced;
use serde::{Deserialize, Serialize};

use super::cells::Cell;
use super::time_to_detection::seconds;

/// The result of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CellResult {
    /// The run's verdict, or `None` if keyquake itself failed or rejected the plan.
    pub verdict: Option<Verdict>,
    /// The violated invariants.
    pub broken: Vec<String>,
    /// The seconds until the run violated the invariant that the seeded bug is expected to violate, or `None` if it did
    /// not.
    pub found_after_s: Option<f64>,
    /// The reason for an unexpected result. It is empty if the result was expected.
    pub reason: String,
}

/// A finished run.
pub struct CellRun {
    /// `None` if the run was stopped early.
    pub result: Option<CellResult>,
    pub folder: Option<PathBuf>,
    /// Whether concurrent runs may have caused an unexpected result.
    pub is_doubtful: bool,
}

impl CellRun {
    pub fn of(trial: &Trial<Cell>, finished: FinishedTrial) -> CellRun {
        let took_s = finished.took.as_secs_f64();
        match finished.run {
            // Use `was_stopped` to detect an interrupted run. A run also ends early if its cluster loses its majority,
            // but such a run has a meaningful result.
            Ok(run) => {
                let result = (!finished.was_stopped).then(|| CellResult::of(trial, &run, took_s));
                let is_unexpected = result.as_ref().is_some_and(|one| !one.reason.is_empty());
                let check_result = &run.judgement;
                let anomalies = check_result.causes.iter().map(|cause| &*cause.anomaly);
                CellRun {
                    is_doubtful: finished.parallel > 1
                        && is_unexpected
                        && may_be_load_induced(Some(check_result.verdict), anomalies),
                    result,
                    folder: Some(run.folder.path().to_owned()),
                }
            }
            Err(error) => CellRun {
                result: (error.kind != RunErrorKind::Stopped).then(|| CellResult {
                    verdict: None,
                    broken: Vec::new(),
                    found_after_s: None,
                    reason: error.to_string(),
                }),
                folder: error.folder,
                is_doubtful: false,
            },
        }
    }
}

impl CellResult {
    pub fn is_decided(&self) -> bool {
        matches!(self.verdict, Some(Verdict::Valid | Verdict::Violated))
    }

    fn of(trial: &Trial<Cell>, run: &JudgedRun, took_s: f64) -> CellResult {
        let (verdict, invariants) = (run.judgement.verdict, &run.judgement.invariants);
        let broken = invariants
            .iter()
            .filter(|one| one.verdict == Verdict::Violated);
        let bug = trial.about.row.bug.as_ref();
        let own = bug.and_then(|bug| broken.clone().find(|one| one.id == bug.breaks));
        let found_after_s = own.map(|own| {
            let context = FindingContext::read(&run.folder.history(), &run.judgement);
            let evidence = context.and_then(|context| seconds(&context, own));
            evidence.unwrap_or(took_s)
        });
        let is_expected = match bug {
            Some(_) => found_after_s.is_some(),
            None => verdict == Verdict::Valid,
        };
        let reasons = invariants
            .iter()
            .filter(|one| one.verdict != Verdict::Valid);
        let reasons: Vec<_> = reasons.map(ToString::to_string).collect();
        CellResult {
            verdict: Some(verdict),
            broken: broken.map(|one| one.id.clone()).collect(),
            found_after_s,
            reason: match reasons.is_empty() {
                _ if is_expected => String::new(),
                true => format!("the verdict was {verdict}"),
                false => reasons.join("\n"),
            },
        }
    }
}

impl fmt::Display for CellResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.found_after_s, self.verdict) {
            (Some(seconds), _) => write!(f, "found after {seconds:.1} s"),
            (None, None) => f.write_str("failed"),
            (None, Some(Verdict::Violated)) => {
                let labels = self.broken.iter().map(|id| keyquake_invariants::label(id));
                write!(f, "violated: {}", Vec::from_iter(labels).join(", "))
            }
            (None, Some(verdict)) => verdict.fmt(f),
        }
    }
}
