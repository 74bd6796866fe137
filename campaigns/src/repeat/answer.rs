//! The answer of a replay: how often the finding came back, and whether that is what a kept plan says.

use std::path::PathBuf;

use keyquake_judge::Verdict;
use keyquake_plan::{Expected, Frequency, Plan};
use keyquake_results::shell_word;
use serde_json::json;

use super::hints::hints;
use super::rate::{ERROR, Tally, enough, missed};
use super::subject::Subject;
use crate::share::job::SharedJob;

pub struct ReplayAnswer {
    id: String,
    what: String,
    /// The release of the nodes.
    release: String,
    expected: Expected,
    /// How often the plan showed the finding before.
    known: Option<Frequency>,
    tally: Tally,
    hints: Vec<String>,
    /// Whether the first trial with the finding ended the replay.
    pub until_found: bool,
    /// The run that was kept.
    pub run: Option<PathBuf>,
    /// What is missing of a job of many machines.
    pub lacks: Vec<String>,
}

/// What a plan says of its own outcome.
///
/// # Errors
/// The release can't be compared with that in the plan.
pub fn expected(plan: &Plan) -> anyhow::Result<Expected> {
    let must = plan.must.as_ref();
    let expected = must.map(|must| must.of(&plan.cluster.release));
    Ok(expected.transpose()?.unwrap_or(Expected::Anything))
}

impl ReplayAnswer {
    /// The answer of these trials of a plan, of which so many ran `side_by_side`.
    pub fn new(
        subject: &Subject,
        plan: &Plan,
        tally: Tally,
        side_by_side: u32,
    ) -> anyhow::Result<ReplayAnswer> {
        let expected = expected(plan)?;
        let hints = match tally.shown {
            0 if expected != Expected::Valid => hints(subject, side_by_side, tally.trials),
            _ => Vec::new(),
        };
        Ok(ReplayAnswer {
            id: subject.id.clone(),
            what: subject.what.clone(),
            release: plan.cluster.release.clone(),
            expected,
            known: plan.must.as_ref().and_then(|must| must.frequency),
            tally,
            hints,
            until_found: false,
            run: None,
            lacks: Vec::new(),
        })
    }

    /// Returns the text to print and the verdict. A complete replay of a plan without expectations has no verdict.
    pub fn render(&self, is_json: bool) -> anyhow::Result<(String, Option<Verdict>)> {
        let (words, verdict) = held(self.expected, self.tally, self.known);
        let verdict = match self.lacks.is_empty() {
            true => verdict,
            false => Some(so_far(self.expected, verdict)),
        };
        if is_json {
            return Ok((serde_json::to_string_pretty(&self.json(verdict))?, verdict));
        }
        let mut lines = vec![self.rate()];
        lines.extend(self.hints.iter().map(|hint| format!("try      {hint}")));
        if let Some(run) = &self.run {
            lines.push(format!("report   {}", run.join("report.html").display()));
        }
        if self.expected != Expected::Anything {
            lines.push(format!("on release {}: {words}", self.release));
        }
        lines.extend(self.lacks.iter().map(|what| format!("lacks    {what}")));
        Ok((lines.join("\n"), verdict))
    }

    /// Returns the text to print for one shard. Only the merged result of all shards has a verdict.
    pub fn render_shard(&self, job: &SharedJob, is_json: bool) -> anyhow::Result<String> {
        if is_json {
            let mut answer = self.json(None);
            answer["hints"] = json!([]);
            answer["part"] = serde_json::to_value(&job.part)?;
            return Ok(serde_json::to_string_pretty(&answer)?);
        }
        Ok(format!(
            "{}\nthis is shard {}; the rate of all:\n  keyquake merge {} --job {}",
            self.rate(),
            job.part.shard,
            shell_word(job.place.as_ref()),
            job.part.job
        ))
    }

    fn rate(&self) -> String {
        let came_back = match self.tally.shown {
            1.. if self.until_found => format!("trial {}", self.tally.trials),
            _ => self.tally.to_string(),
        };
        format!("{}  {}\ncame back in {came_back}", self.id, self.what)
    }

    fn json(&self, verdict: Option<Verdict>) -> serde_json::Value {
        let (low, high) = self.tally.interval();
        json!({
            "finding": self.id, "shown": self.tally.shown, "valid": self.tally.valid, "trials": self.tally.trials,
            "low": low, "high": high, "as_expected": verdict.map(|verdict| verdict == Verdict::Valid),
            "verdict": verdict.map(Verdict::as_str), "run": self.run, "hints": self.hints, "lacks": self.lacks,
        })
    }
}

/// Whether the trials met the plan's expectation; no verdict without one. Trials without the finding prove nothing if
/// so few often miss a bug of the `known` rate.
fn held(expected: Expected, tally: Tally, known: Option<Frequency>) -> (String, Option<Verdict>) {
    let (must, does, is_met) = match expected {
        Expected::Anything => return (String::new(), None),
        _ if tally.trials == 0 => {
            let text = "no trial came to its end".to_owned();
            return (text, Some(Verdict::Inconclusive));
        }
        Expected::Shows => ("it must show this", "does", tally.shown > 0),
        Expected::Valid => {
            let are_valid = tally.valid == tally.trials;
            ("every trial must be valid", "is", are_valid)
        }
    };
    let not = if is_met { "" } else { " not" };
    let text = format!("{must}, and {does}{not}");
    // The finding was not seen, which a store with the bug can come to by chance.
    let is_open = is_met == (expected == Expected::Valid);
    let missing = known.filter(|known| is_open && missed(*known, tally.trials) >= ERROR);
    match missing.map(enough) {
        Some(needed) => {
            let few = format!("{} trials are too few to tell", tally.trials);
            let text = format!("{text}, but {few}: --times {needed} or more");
            (text, Some(Verdict::Inconclusive))
        }
        None if is_met => (text, Some(Verdict::Valid)),
        None => (text, Some(Verdict::Violated)),
    }
}

/// The verdict while trials are missing. They can't make up for one that had to be valid, and was not.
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
    fn that_nothing_was_seen_tells_something_only_after_enough_trials() {
        let tally = |shown, trials| Tally {
            shown,
            valid: trials - shown,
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
            let (words, held) = held(expected, tally, known);
            assert_eq!(held, Some(verdict), "{expected:?} {tally:?}: {words}");
        }
        assert_eq!(held(Expected::Anything, tally(0, 1), rare).1, None);
    }
    #[test]
    fn missing_trials_leave_all_open_but_a_broken_promise() {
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
