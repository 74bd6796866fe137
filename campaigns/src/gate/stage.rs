//! Notices that the previous release is an earlier stage of the rollout than the suite assumes.
//!
//! A binary does not reveal its stage, because a call can exist long before it is enabled.

use std::fmt;

use keyquake_operator::{Call, last_release_without};
use keyquake_plan::{Encryption, Plan};
use keyquake_runner::StartFailure;
use keyquake_trials::TrialRecord;

use super::builds::is_previous;

/// A busy host can cause a single rejection.
const REJECTIONS_MAX: usize = 2;

/// Returns whether a plan starts by enabling encryption on the previous release.
pub(super) fn checks_stage(plan: &Plan) -> bool {
    is_previous(&plan.cluster.release) && plan.cluster.encryption != Encryption::Off
}

#[derive(Default)]
pub(super) struct StageCheck {
    /// Whether the build is being recorded, and is therefore named like a candidate.
    is_recording: bool,
    accepted: Vec<Call>,
    rejected: Vec<Call>,
}

impl StageCheck {
    pub fn of_record() -> StageCheck {
        StageCheck {
            is_recording: true,
            ..StageCheck::default()
        }
    }

    pub fn add(
        &mut self,
        plan: &Plan,
        trial: &TrialRecord,
        failure: Option<StartFailure>,
    ) -> Result<(), WrongStage> {
        if trial.verdict.is_some() && checks_stage(plan) {
            self.accepted.extend(plan.cluster.encryption.changes());
        }
        if let Some(StartFailure::Rejected { call, message }) = failure
            && checks_stage(plan)
            && !self.accepted.contains(&call)
        {
            self.rejected.push(call);
            if self.rejected.iter().filter(|other| **other == call).count() >= REJECTIONS_MAX {
                let option = match (self.is_recording, plan.cluster.runtime.is_process()) {
                    (false, true) => "--previous-binary",
                    (false, false) => "--previous-image",
                    (true, true) => "--binary",
                    (true, false) => "--image",
                };
                return Err(WrongStage {
                    call,
                    option,
                    message,
                });
            }
        }
        Ok(())
    }
}

#[derive(Debug)]
pub struct WrongStage {
    call: Call,
    option: &'static str,
    message: String,
}

impl fmt::Display for WrongStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let WrongStage {
            call,
            option,
            message,
        } = self;
        let stage = last_release_without(*call);
        write!(
            f,
            "the previous release rejects `{call}`, so it is probably stage {stage}; name its stage, as in \
             `{option} {stage}=…`\n  {message}"
        )
    }
}

impl std::error::Error for WrongStage {}
