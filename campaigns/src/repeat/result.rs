//! The result of a replay: how often the finding reproduced, and whether that matches the expectation in a pinned
//! plan.

use std::path::PathBuf;

use keyquake_invariants::label_leading;
use keyquake_judge::Verdict;
use keyquake_plan::{Expected, Frequency, Plan};
use keyquake_results::shell_quote;
use serde_json::json;

use super::hints::hints;
use super::rate::{ERROR, Tally, enough, missed};
use super::subject::Subject;
use crate::share::job::SharedJob;

pub struct ReplayResult {
    id: String,
    what: String,
    /// The release of the nodes.
    release: String,
    expected: Expected,
    /// How often the plan reproduced the finding in the past.
    known: Option<Frequency>,
    /// The trials that could have shown the finding, and the number of the others.
    tally: Tally,
    unchecked: u32,
    /// Why the last of those others could not.
    pub unchecked_reason: Option<String>,
    hints: Vec<String>,
    /// Whether the replay stopped at the first trial with the finding.
    pub until_found: bool,
    /// How the first trial without the finding differed from the original run.
    pub difference: Option<String>,
    /// The directory of a run that reproduced the finding, if one was kept.
    pub run: Option<PathBuf>,
    /// Messages that describe which results are missing from a sharded job.
    pub missing: Vec<String>,
}

/// Returns the outcome that the plan's `[must]` table expects for the release that the plan runs.
///
/// # Errors
/// If the release cannot be compared with the releases in the plan's expectation.
pub fn expected(plan: &Plan) -> anyhow::Result<Expected> {
    let must = plan.must.as_ref();
    let expected = must.map(|must| must.of(&plan.cluster.release));
    Ok(expected.transpose()?.unwrap_or(Expected::Anything))
}

impl ReplayResult {
    /// Creates the result for the trials in `tally`, of which `parallel` ran concurrently.
    pub fn new(
        subject: &Subject,
        plan: &Plan,
        tally: Tally,
        parallel: u32,
    ) -> anyhow::Result<ReplayResult> {
        let expected = expected(plan)?;
        let hints = match tally.shown {
            0 if expected != Expected::Valid => hints(subject, parallel, tally.trials),
            _ => Vec::new(),
        };
        Ok(ReplayResult {
            id: subject.id.clone(),
            what: subject.what.clone(),
            release: plan.cluster.release.clone(),
            expected,
            known: plan.must.as_ref().and_then(|must| must.frequency),
            tally: tally.checked(),
            unchecked: tally.unchecked,
            unchecked_reason: None,
            hints,
            until_found: false,
            difference: None,
            run: None,
            missing: Vec::new(),
        })
    }

    /// Returns the text to print and the verdict. A complete replay of a plan without expectations has no verdict.
    pub fn render(&self, is_json: bool) -> anyhow::Result<(String, Option<Verdict>)> {
        let (message, verdict) = held(self.expected, self.tally, self.known);
        let verdict = if self.missing.is_empty() {
            verdict
        } else {
            Some(so_far(self.expected, verdict))
        };
        if is_json {
            return Ok((serde_json::to_string_pretty(&self.json(verdict))?, verdict));
        }
        let mut lines = vec![self.rate()];
        if self.unchecked > 0 {
            let trials = keyquake_results::counted(self.unchecked, "more trial");
            let reason = self
                .unchecked_reason
                .as_deref()
                .unwrap_or("its invariant was not checked");
            lines.push(format!(
                "{trials} could not have shown the finding: {reason}"
            ));
        }
        lines.extend(
            self.difference
                .iter()
                .map(|text| format!("first difference in a trial without the finding: {text}")),
        );
        lines.extend(self.hints.iter().map(|hint| format!("try      {hint}")));
        if let Some(run) = &self.run {
            lines.push(format!("report   {}", run.join("report.html").display()));
        }
        if self.expected != Expected::Anything {
            lines.push(format!("on release {}: {message}", self.release));
        }
        lines.extend(self.missing.iter().map(|what| format!("missing  {what}")));
        Ok((lines.join("\n"), verdict))
    }

    /// Returns the text to print for one shard. Only the merged result of all shards has a verdict.
    pub fn render_shard(&self, job: &SharedJob, is_json: bool) -> anyhow::Result<String> {
        if is_json {
            let mut result = self.json(None);
            result["hints"] = json!([]);
            result["part"] = serde_json::to_value(&job.part)?;
            return Ok(serde_json::to_string_pretty(&result)?);
        }
        Ok(format!(
            "{}\nthis is only shard {}; for the overall rate, run:\n  keyquake merge {} --job {}",
            self.rate(),
            job.part.shard,
            shell_quote(job.location.as_ref()),
            job.part.job
        ))
    }

    fn rate(&self) -> String {
        let reproduced = match self.tally.shown {
            1.. if self.until_found => format!("trial {}", self.tally.trials),
            _ => self.tally.to_string(),
        };
        format!(
            "{}  {}\nreproduced in {reproduced}",
            self.id,
            label_leading(&self.what)
        )
    }

    fn json(&self, verdict: Option<Verdict>) -> serde_json::Value {
        let (low, high) = self.tally.interval();
        json!({
            "finding": self.id, "shown": self.tally.shown, "valid": self.tally.valid, "trials": self.tally.trials,
            "low": low, "high": high, "as_expected": verdict.map(|verdict| verdict == Verdict::Valid),
            "verdict": verdict.map(Verdict::as_str), "run": self.run, "hints": self.hints, "lacks": self.missing,
            "difference": self.difference, "unchecked": self.unchecked,
        })
    }
}

/// Checks the trials against the plan's expectation, and returns a message and a verdict. Without an expectation, there
/// is no verdict. If the finding did not occur, and there were too few trials to reliably catch a bug with the `known`
/// rate, the verdict is inconclusive.
fn held(expected: Expected, tally: Tally, known: Option<Frequency>) -> (String, Option<Verdict>) {
    let (must, does, is_satisfied) = match expected {
        Expected::Anything => return (String::new(), None),
        _ if tally.trials == 0 => {
            let text = "no trial was conclusive".to_owned();
            return (text, Some(Verdict::Inconclusive));
        }
        Expected::Shows => (
            "expected the finding to reproduce",
            "it did",
            tally.shown > 0,
        ),
        Expected::Valid => {
            let are_valid = tally.valid == tally.trials;
            ("expected all trials to be valid", "they were", are_valid)
        }
    };
    let not = if is_satisfied { "" } else { " not" };
    let text = format!("{must}, and {does}{not}");
    // If the finding did not occur, the store may still have the bug, and the trials may have missed it by chance.
    let is_open = is_satisfied == (expected == Expected::Valid);
    let missing = known.filter(|known| is_open && missed(*known, tally.trials) >= ERROR);
    match missing.map(enough) {
        Some(needed) => {
            let few = keyquake_results::counted(tally.trials, "trial");
            let text = format!(
                "{text}, but {few} could miss the bug by chance; use --times {needed} or more"
            );
            (text, Some(Verdict::Inconclusive))
        }
        None if is_satisfied => (text, Some(Verdict::Valid)),
        None => (text, Some(Verdict::Violated)),
    }
}

/// Returns the verdict while some trials are missing. It is inconclusive, unless a plan that must be valid has a
/// violation, which further trials cannot undo.
fn so_far(expected: Expected, verdict: Option<Verdict>) -> Verdict {
    match (expected, verdict) {
        (Expected::Valid, Some(Verdict::Violated)) => Verdict::Violated,
        _ => Verdict::Inconclusive,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absence_is_conclusive_only_after_enough_trials() {
        let tally = |shown, trials| Tally {
            shown,
            valid: trials - shown,
            unchecked: 0,
            trials,
        };
        let rare = Frequency::new(2, 10);
        let (shows, valid) = (Expected::Shows, Expected::Valid);
        for (expected, tally, known, verdict) in [
            (shows, tally(0, 5), rare, Verdict::Inconclusive),
            (shows, tally(1, 5), rare, Verdict::Valid),
            (shows, tally(0, 29), rare, Verdict::Violated),
            (shows, tally(0, 5), None, Verdict::Violated),
            (valid, tally(0, 5), rare, Verdict::Inconclusive),
            (valid, tally(1, 5), rare, Verdict::Violated),
            (valid, tally(0, 29), rare, Verdict::Valid),
            (valid, tally(0, 1), None, Verdict::Valid),
            (valid, tally(0, 0), None, Verdict::Inconclusive),
        ] {
            let (message, held) = held(expected, tally, known);
            assert_eq!(held, Some(verdict), "{expected:?} {tally:?}: {message}");
        }
        assert_eq!(held(Expected::Anything, tally(0, 1), rare).1, None);
    }
    #[test]
    fn partial_result_is_inconclusive_unless_a_valid_plan_failed() {
        let (valid, violated) = (Some(Verdict::Valid), Some(Verdict::Violated));
        for (expected, verdict, known_by_now) in [
            (Expected::Anything, None, Verdict::Inconclusive),
            (Expected::Shows, valid, Verdict::Inconclusive),
            (Expected::Shows, violated, Verdict::Inconclusive),
            (Expected::Valid, valid, Verdict::Inconclusive),
            (Expected::Valid, violated, Verdict::Violated),
        ] {
            assert_eq!(so_far(expected, verdict), known_by_now, "{expected:?}");
        }
    }
}
