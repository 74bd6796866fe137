//! The answer of a gate: the problems that stand against a release.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use jiff::civil::Date;
use keyquake_judge::Verdict;
use keyquake_trials::{JobShard, clock};
use serde::Serialize;

use super::baseline::Baseline;
use super::result::{GateResult, RANDOM};
use super::speed::Speed;
use crate::campaign::file::GateRules;
use crate::campaign::named::Untried;
use crate::findings::known::{KnownFinding, KnownFindings};
use crate::findings::tracked::TrackedFinding;

#[derive(Debug, Serialize)]
pub struct GateReport {
    /// Valid: the build may be released.
    pub verdict: Verdict,
    pub began: Timestamp,
    pub ended: Timestamp,
    /// The command that began it.
    pub command: String,
    /// The part of a gate that this is about, where other machines run the rest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part: Option<JobShard>,
    /// Releases and digests.
    pub builds: BTreeSet<String>,
    pub problems: Vec<Problem>,
    /// Accepted findings that were seen.
    pub accepted: Vec<String>,
    /// The entries that accept them.
    pub accepted_because: Vec<AcceptedFinding>,
    pub trials: Vec<GateLine>,
}

/// A finding that was seen and is accepted.
#[derive(Clone, Debug, Serialize)]
pub struct AcceptedFinding {
    pub id: String,
    /// The invariant that it breaks, and how.
    pub what: String,
    pub because: String,
    /// The last day on which it is accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Date>,
}

/// One reason against a release.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Problem {
    pub kind: ProblemKind,
    /// The id of a finding, or the name of a plan.
    pub name: String,
    pub text: String,
    /// The run to look at.
    pub run: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProblemKind {
    /// A finding is not accepted.
    Finding,
    /// A plan of the file or of the baseline was not run.
    Missing,
    /// The store is slower than the baseline.
    Slower,
    /// A run is inconclusive, or a word of the file was not tried.
    Inconclusive,
    /// The results of a shard are missing, or are about another build.
    Shard,
}

impl Problem {
    pub fn new(
        kind: ProblemKind,
        name: &str,
        text: impl Into<String>,
        run: Option<&str>,
    ) -> Problem {
        Problem {
            kind,
            name: name.to_owned(),
            text: text.into(),
            run: run.map(str::to_owned),
        }
    }
}

impl ProblemKind {
    pub fn verdict(self) -> Verdict {
        match self {
            ProblemKind::Finding | ProblemKind::Missing | ProblemKind::Slower => Verdict::Violated,
            ProblemKind::Inconclusive | ProblemKind::Shard => Verdict::Inconclusive,
        }
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct GateLine {
    pub name: String,
    pub run: String,
    pub verdict: Option<Verdict>,
    /// The findings that it shows, if all of them are accepted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<String>,
    /// From the start of the cluster to the verdict.
    pub took_s: f64,
    pub speed: Option<Speed>,
    /// The speed of the last release.
    pub before: Option<Speed>,
    /// The kind of machine that it ran on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub machine: Option<String>,
    /// Whether the last release ran on another kind of machine: then there is nothing to compare with.
    pub is_other_machine: bool,
}

impl GateReport {
    pub fn of(
        done: &[GateResult],
        missing: &[(String, String)],
        rules: &GateRules,
        baseline: &Baseline,
        known: &KnownFindings,
        untried: &Untried,
        began: Timestamp,
    ) -> GateReport {
        let mut problems = Vec::new();
        let findings = GateFindings::of(done, known, &mut problems);
        let may_prove_nothing = |name: &str| {
            let mut allowed = rules.inconclusive.iter();
            allowed.any(|allowed| allowed.as_os_str() == name)
        };
        for (name, why) in missing {
            let text = format!("it was not run: {why}");
            problems.push(Problem::new(ProblemKind::Missing, name, text, None));
        }
        let was_named = |name: &str| {
            done.iter().any(|one| one.name == name) || missing.iter().any(|(one, _)| one == name)
        };
        for name in baseline.plans.keys().filter(|name| !was_named(name)) {
            let text = "the last release had to pass it, and the gate file does not name it";
            problems.push(Problem::new(ProblemKind::Missing, name, text, None));
        }
        for result in done {
            let GateResult {
                name, trial, speed, ..
            } = result;
            let mut add =
                |kind, text| problems.push(Problem::new(kind, name, text, Some(&trial.id)));
            let is_allowed = trial.verdict.is_some() && may_prove_nothing(name);
            if !trial.is_decided() && !is_allowed {
                let why = trial.note.failed.clone().or(trial.lacks.clone());
                let why = why.unwrap_or_else(|| "it proves nothing".to_owned());
                add(ProblemKind::Inconclusive, why);
            }
            match (baseline.before(result), speed) {
                (Some(_), None) => {
                    let text = "how fast it was can't be told from its history";
                    add(ProblemKind::Inconclusive, text.to_owned());
                }
                (Some(before), Some(now)) => {
                    let slower = now.slower_than(before, rules.slower);
                    slower
                        .into_iter()
                        .for_each(|text| add(ProblemKind::Slower, text));
                }
                (None, _) => {}
            }
        }
        for named in untried.all().filter(|_| !may_prove_nothing(RANDOM)) {
            let text = "the gate file names it, and no random trial has tried it: raise `random`, or leave it out";
            let name = named.to_string();
            problems.push(Problem::new(ProblemKind::Inconclusive, &name, text, None));
        }
        if problems.is_empty() && !done.iter().any(|one| one.trial.is_decided()) {
            let (name, text) = ("all trials", "none of them proved anything");
            problems.push(Problem::new(ProblemKind::Inconclusive, name, text, None));
        }
        let line = |result: &GateResult| GateLine {
            name: result.name.clone(),
            run: result.trial.id.clone(),
            verdict: result.trial.verdict,
            accepted: findings.accepted_of(&result.trial.id),
            took_s: result.trial.phases.values().sum::<u64>() as f64 / 1e3,
            speed: result.speed,
            before: baseline.before(result).copied(),
            machine: result.trial.machine.clone(),
            is_other_machine: baseline.is_of_other_machine(result),
        };
        let trials = done.iter().map(line).collect();
        let worst = problems.iter().map(|problem| problem.kind.verdict()).max();
        GateReport {
            verdict: worst.unwrap_or(Verdict::Valid),
            began,
            ended: clock::timestamp(),
            command: String::new(),
            part: None,
            builds: (done.iter())
                .flat_map(|one| one.trial.builds.iter().cloned())
                .collect(),
            problems,
            accepted: findings.accepted.iter().map(|one| one.id.clone()).collect(),
            accepted_because: findings.accepted,
            trials,
        }
    }

    /// Adds what else stands against a release.
    pub fn add(&mut self, problem: Problem) {
        self.verdict = self.verdict.max(problem.kind.verdict());
        self.problems.push(problem);
    }

    /// The baseline for the next release.
    pub fn baseline(&self) -> Baseline {
        let plans = || self.trials.iter().filter(|line| line.name != RANDOM);
        let speeds = plans().filter_map(|line| Some((line.name.clone(), line.speed?)));
        let machines = plans().filter_map(|line| Some((line.name.clone(), line.machine.clone()?)));
        let builds = self.builds.iter().cloned().collect();
        Baseline::new(builds, speeds.collect(), machines.collect())
    }
}

/// The findings of all trials.
#[derive(Default)]
struct GateFindings {
    accepted: Vec<AcceptedFinding>,
    /// Accepted findings by trial.
    accepted_by_trial: BTreeMap<String, Vec<String>>,
    /// Trials with findings that are not accepted.
    open: BTreeSet<String>,
}

impl GateFindings {
    /// Adds findings that are not accepted to the problems.
    fn of(done: &[GateResult], known: &KnownFindings, problems: &mut Vec<Problem>) -> Self {
        let today = clock::local().date();
        let mut found = GateFindings::default();
        for (finding, entry) in known.findings(done.iter().map(|one| &one.trial)) {
            match entry.filter(|known| !known.is_over(today)) {
                Some(known) => found.accept(finding, known),
                None => {
                    found.open.extend(finding.trials.iter().cloned());
                    problems.push(open_finding(&finding, entry));
                }
            }
        }
        for result in done {
            let id = &result.trial.id;
            let is_told = found.open.contains(id) || found.accepted_by_trial.contains_key(id);
            if result.trial.verdict == Some(Verdict::Violated) && !is_told {
                let text =
                    "it is violated, and none of the findings says by what: look at its report";
                let kind = ProblemKind::Finding;
                problems.push(Problem::new(kind, &result.name, text, Some(id)));
            }
        }
        found
    }

    fn accept(&mut self, finding: TrackedFinding, known: &KnownFinding) {
        for trial in finding.trials {
            let of_trial = self.accepted_by_trial.entry(trial).or_default();
            of_trial.push(finding.id.clone());
        }
        self.accepted.push(AcceptedFinding {
            id: finding.id,
            what: format!(
                "{} {}",
                finding.sighting.invariant, finding.sighting.anomaly
            ),
            because: known.because.clone(),
            until: known.until,
        });
    }

    /// The findings of a trial, if all of them are accepted.
    fn accepted_of(&self, trial: &str) -> Vec<String> {
        let accepted = self.accepted_by_trial.get(trial);
        let accepted = accepted.filter(|_| !self.open.contains(trial));
        accepted.cloned().unwrap_or_default()
    }
}

fn open_finding(finding: &TrackedFinding, entry: Option<&KnownFinding>) -> Problem {
    let until = entry.and_then(|known| known.until);
    let passed = until.map(|until| format!("accepted until {until} only"));
    let but = passed.map_or(String::new(), |but| format!("{but}; "));
    let sighting = &finding.sighting;
    let text = format!(
        "{but}{} {}: {}",
        sighting.invariant, sighting.anomaly, sighting.explanation
    );
    let run = Some(&*finding.shortest);
    Problem::new(ProblemKind::Finding, &finding.id, text, run)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::campaign::file::CampaignFile;
    use crate::findings::known::KnownFinding;
    use crate::findings::tracked::tests::{signature, trial};

    fn result(name: &str, verdict: Verdict, found: &[&str], median_ms: f64) -> GateResult {
        let mut trial = trial(name, found);
        trial.verdict = Some(verdict);
        GateResult {
            name: name.to_owned(),
            plan: String::new(),
            trial,
            speed: Some(Speed {
                operations_per_s: 100.0,
                median_ms,
                p99_ms: 100.0,
                recovery_s: 1.0,
            }),
        }
    }

    fn report(done: &[GateResult], rules: &GateRules, baseline: &Baseline) -> GateReport {
        let known = KnownFindings::default();
        let (untried, began) = (Untried::default(), Timestamp::UNIX_EPOCH);
        GateReport::of(done, &[], rules, baseline, &known, &untried, began)
    }

    #[test]
    fn a_build_passes_if_nothing_stands_against_it() {
        let rules = GateRules::default();
        let fine = [
            result("a", Verdict::Valid, &[], 10.0),
            result("b", Verdict::Valid, &[], 10.0),
        ];
        let first = report(&fine, &rules, &Baseline::default());
        assert_eq!(
            (first.verdict, &first.problems[..]),
            (Verdict::Valid, &[][..])
        );
        let baseline = first.baseline();

        let problems = |done: &[GateResult], rules: &GateRules| {
            let report = report(done, rules, &baseline);
            let problems = report.problems.into_iter().map(|one| (one.kind, one.name));
            (report.verdict, problems.collect::<Vec<_>>())
        };
        let named = |kind, name: &str| vec![(kind, name.to_owned())];
        let slow = [fine[0].clone(), result("b", Verdict::Valid, &[], 90.0)];
        assert_eq!(
            problems(&slow, &rules),
            (Verdict::Violated, named(ProblemKind::Slower, "b"))
        );
        assert_eq!(
            problems(&fine[..1], &rules),
            (Verdict::Violated, named(ProblemKind::Missing, "b"))
        );
        let unproven = [
            fine[0].clone(),
            result("b", Verdict::Inconclusive, &[], 10.0),
        ];
        assert_eq!(
            problems(&unproven, &rules),
            (Verdict::Inconclusive, named(ProblemKind::Inconclusive, "b"))
        );
        let allowing = GateRules {
            inconclusive: vec!["b".into()],
            ..GateRules::default()
        };
        assert_eq!(problems(&unproven, &allowing), (Verdict::Valid, Vec::new()));
        let broken = [
            fine[0].clone(),
            result("b", Verdict::Violated, &["lost"], 10.0),
        ];
        let (verdict, found) = problems(&broken, &rules);
        assert_eq!(
            (verdict, found[0].0),
            (Verdict::Violated, ProblemKind::Finding)
        );
    }

    #[test]
    fn a_new_finding_beside_an_accepted_one_keeps_a_build_back() {
        let known = KnownFindings {
            format: 1,
            findings: vec![KnownFinding {
                id: signature("slow").id(),
                symptoms: vec![signature("late").id()],
                because: "issue 123".to_owned(),
                ..KnownFinding::default()
            }],
        };
        let verdict = |found: &[&str]| {
            let done = [
                result("a", Verdict::Violated, found, 10.0),
                result("b", Verdict::Violated, found, 10.0),
            ];
            let (rules, baseline) = (GateRules::default(), Baseline::default());
            let (untried, began) = (Untried::default(), Timestamp::UNIX_EPOCH);
            let report = GateReport::of(&done, &[], &rules, &baseline, &known, &untried, began);
            let accepted = &report.accepted_because;
            assert!(accepted.iter().all(|one| one.because == "issue 123"));
            report.verdict
        };
        assert_eq!(verdict(&["slow", "late"]), Verdict::Valid);
        assert_eq!(
            verdict(&["slow", "late", "DUR lost-write"]),
            Verdict::Violated
        );
    }

    #[test]
    fn a_gate_that_proves_nothing_does_not_pass() {
        let allowing = GateRules {
            inconclusive: vec!["a".into(), RANDOM.into()],
            ..GateRules::default()
        };
        let verdict = |done: &[GateResult]| report(done, &allowing, &Baseline::default()).verdict;
        let fine = result("b", Verdict::Valid, &[], 10.0);
        let unproven = result("a", Verdict::Inconclusive, &[], 10.0);
        assert_eq!(verdict(&[fine.clone(), unproven.clone()]), Verdict::Valid);
        assert_eq!(
            verdict(std::slice::from_ref(&unproven)),
            Verdict::Inconclusive
        );
        assert_eq!(verdict(&[]), Verdict::Inconclusive);
        // An allowed plan may be inconclusive, but it has to run.
        let mut failed = unproven;
        failed.trial.verdict = None;
        assert_eq!(verdict(&[fine.clone(), failed]), Verdict::Inconclusive);
        // A violation that no finding tells of is no pass either.
        let silent = result("c", Verdict::Violated, &[], 10.0);
        assert_eq!(verdict(&[fine, silent]), Verdict::Violated);
    }

    #[test]
    fn what_the_file_names_has_to_be_tried() {
        let text = "format = 1\n[combine]\nfaults = [\"slow-cpu\"]\n";
        let untried = Untried::drawn(&CampaignFile::parse(text).unwrap());
        let done = [result(RANDOM, Verdict::Valid, &[], 10.0)];
        let report = |rules: &GateRules| {
            let (known, baseline) = (KnownFindings::default(), Baseline::default());
            let began = Timestamp::UNIX_EPOCH;
            GateReport::of(&done, &[], rules, &baseline, &known, &untried, began)
        };
        let strict = report(&GateRules::default());
        assert_eq!(strict.verdict, Verdict::Inconclusive);
        assert_eq!(strict.problems[0].name, "fault slow-cpu");
        let allowing = GateRules {
            inconclusive: vec![RANDOM.into()],
            ..GateRules::default()
        };
        assert_eq!(report(&allowing).verdict, Verdict::Valid);
    }
}
