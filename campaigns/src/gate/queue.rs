//! Connects a gate to the trial engine: starts the trials that the schedule chooses, and records their results.

mod forms;
mod restore;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Instant;

use keyquake_check::History;
use keyquake_findings::FindingOccurrence;
use keyquake_judge::Verdict;
use keyquake_plan::Programs;
use keyquake_runner::StartFailure;
use keyquake_trials::engine::{FinishedTrial, NextTrial, Trial, TrialQueue};
use keyquake_trials::examine::{ExaminedTrial, examine};
use keyquake_trials::progress::print_timestamped;
use keyquake_trials::work_dir::{discard, keep};
use keyquake_trials::{
    JobShard, StartupExit, TrialNote, TrialOrigin, TrialRecord, clock, may_be_load_induced,
};

use super::builds::{GateBuilds, GateIdentities, is_previous};
use super::cache::GateCache;
use super::compared::compared;
use super::comparison::ComparisonResult;
use super::evidence::GateEvidence;
use super::kms;
use super::plans::GatePlan;
use super::result::{GateResult, RANDOM, form_digest};
use super::retention::GateRetention;
use super::samples::{BuildSample, BuildSide, PlanRole, PlanSamples, has_harm};
use super::schedule::{
    GateSchedule, OPTIONAL_SHARE, PlanSlot, SUITE_OPTIONAL_SHARE, ScheduledTrial,
};
use super::session::GateWork;
use super::speed::Speed;
use super::stage::{StageCheck, checks_stage};
use super::status::{PlanStatus, status};
use super::suite::PlanForm;
use crate::campaign::file::CampaignFile;
use crate::campaign::nightly::TRIAL_OVERHEAD;
use crate::findings::known::KnownFile;
use crate::share::uploads::Uploads;

pub struct GateTrial {
    scheduled: ScheduledTrial,
    /// The name to display.
    name: String,
    programs: Programs,
    note: TrialNote,
}

struct QueuedPlan {
    plan: GatePlan,
    form: PlanForm,
    /// The position of the same plan's strongest form.
    strongest: usize,
    /// A result that host load may have affected, while it waits to be repeated in isolation.
    first: Option<GateResult>,
}

pub struct GateQueue<'a> {
    builds: &'a GateBuilds,
    identities: &'a GateIdentities,
    cache: &'a GateCache,
    results: &'a Path,
    known: &'a mut KnownFile,
    started: Instant,
    /// The plans, in the same order as in `evidence` and `schedule`.
    plans: Vec<QueuedPlan>,
    evidence: GateEvidence,
    schedule: GateSchedule,
    work: GateWork,
    rounds: usize,
    retention: GateRetention,
    stage: StageCheck,
    /// The IDs of the regressions that have been announced, or the names of their plans if they have none.
    announced: BTreeSet<String>,
    /// The results of this shard's earlier processes.
    pub earlier: Vec<GateWork>,
    pub part: Option<JobShard>,
    /// Uploads results to the shared results location, if the gate is sharded.
    pub share: Option<Uploads<GateWork>>,
}

impl<'a> GateQueue<'a> {
    pub fn new(
        work: GateWork,
        file: &CampaignFile,
        builds: &'a GateBuilds,
        identities: &'a GateIdentities,
        cache: &'a GateCache,
        results: &'a Path,
        known: &'a mut KnownFile,
    ) -> Self {
        let rules = &file.gate;
        GateQueue {
            builds,
            identities,
            cache,
            results,
            known,
            started: clock::now(),
            plans: Vec::new(),
            evidence: work.outline.evidence(),
            schedule: GateSchedule {
                slots: Vec::new(),
                limit: rules.limit,
                optional_share: if rules.suite.is_on() {
                    SUITE_OPTIONAL_SHARE
                } else {
                    OPTIONAL_SHARE
                },
            },
            work,
            rounds: rules.rounds(),
            retention: GateRetention::new(file.keep),
            stage: StageCheck::default(),
            announced: BTreeSet::new(),
            earlier: Vec::new(),
            part: None,
            share: None,
        }
    }

    /// Adds a plan, with the results that earlier processes have for it.
    pub fn add(&mut self, plan: GatePlan) -> anyhow::Result<()> {
        let position = self.plans.len();
        self.add_entry(plan, position, PlanForm::new())?;
        self.restore_forms(position)?;
        self.choose_form(position)
    }

    fn add_entry(
        &mut self,
        plan: GatePlan,
        strongest: usize,
        form: PlanForm,
    ) -> anyhow::Result<()> {
        let builds_differ = self.identities.candidate.parts != self.identities.previous.parts;
        let position = self.evidence.add_plan(PlanSamples {
            situations: plan
                .forms
                .iter()
                .flat_map(|forms| forms.situations(&form, &plan.plan, builds_differ))
                .collect(),
            name: plan.name.clone(),
            plan: form_digest(&plan.plan, &form)?,
            role: self.work.outline.role(&plan.name),
            is_same_build: self.identities.are_identical(),
            is_repeatable: plan.is_repeatable,
            waivers: self.work.outline.waivers(self.known.read()),
            ..PlanSamples::default()
        });
        self.schedule.slots.push(PlanSlot {
            time: plan.plan.time + TRIAL_OVERHEAD,
            rounds: if plan.is_repeatable { 1 } else { self.rounds },
            checks_stage: checks_stage(&plan.plan),
            ..PlanSlot::default()
        });
        self.plans.push(QueuedPlan {
            plan,
            form,
            strongest,
            first: None,
        });
        let was_replaced = self.restore_candidate(position);
        if self.builds.previous.is_some() {
            self.restore_previous(position);
        }
        // Continue with the spare, so that its findings still count.
        let spares = &mut self.plans[position].plan.spares;
        if was_replaced && let Some(spare) = spares.pop() {
            let rest = std::mem::take(spares);
            self.add(GatePlan::random(spare, rest))?;
        }
        Ok(())
    }

    /// Returns all results. `why` explains why any remaining plan did not run.
    pub fn finish(mut self, why: &str) -> GateWork {
        for (plan, slot) in self.evidence.plans().iter().zip(&self.schedule.slots) {
            let samples = &plan.samples;
            let is_unrun = samples.role != PlanRole::Optional && samples.current().next().is_none();
            if (is_unrun || slot.must_repeat)
                && !slot.is_closed
                && samples.role != PlanRole::Superseded
            {
                self.work
                    .missing
                    .push((samples.name.clone(), why.to_owned()));
                self.work.unfinished.push(samples.name.clone());
            }
            if self.evidence.has_previous() {
                self.work.compared.push(samples.clone());
            }
        }
        self.work
    }

    fn samples(&self, position: usize) -> &PlanSamples {
        &self.evidence.plans()[position].samples
    }

    /// Returns the form under which the cache keeps the results of all forms.
    fn strongest(&self, position: usize) -> &GatePlan {
        &self.plans[self.plans[position].strongest].plan
    }

    /// Adds a trial of the candidate to the results of this gate.
    fn count(&mut self, position: usize, result: GateResult, has_new_run: bool) {
        if let Some(tried) = result.trial.tried() {
            self.work
                .untried
                .note(&self.plans[position].plan.named, tried);
        }
        if let Some(share) = &mut self.share {
            share.update(has_new_run.then_some(&result.trial), |work| {
                work.done.push(result.clone())
            });
        }
        self.work.done.push(result);
    }

    fn is_slow(&self, result: &GateResult) -> bool {
        let outline = &self.work.outline;
        result.trial.verdict == Some(Verdict::Valid)
            && outline.baseline.is_slower(result, outline.slower)
    }

    /// Records a trial of the candidate, or sets it aside if it must be repeated in isolation.
    fn add_candidate(
        &mut self,
        trial: &GateTrial,
        mut result: GateResult,
        dir: &Path,
    ) -> anyhow::Result<()> {
        let ScheduledTrial {
            position,
            side,
            is_alone,
        } = trial.scheduled;
        // With a previous release, the comparison decides what host load explains.
        let is_load_induced = result.trial.note.parallel > 1
            && !self.evidence.has_previous()
            && has_only_load_symptoms(&result.trial, self.known);
        let is_slow = self.samples(position).conclusive() == 0 && self.is_slow(&result);
        let is_repeated = !is_alone && (is_load_induced || is_slow);
        let then = if is_repeated {
            "; repeating it in isolation"
        } else {
            ""
        };
        print_timestamped(format_args!(
            "{} {}{then}",
            trial.name,
            outcome(&result.trial)
        ));
        if is_repeated {
            result.trial.note.counts = false;
            result.trial.note.write(dir)?;
        }
        self.retention
            .apply(&result.trial, &keep(dir, self.results)?);
        self.schedule.slots[position].must_repeat = is_repeated;
        let QueuedPlan { plan, first, .. } = &mut self.plans[position];
        if is_repeated {
            *first = Some(result);
            return Ok(());
        }
        if let Some(first) = first.take().and_then(|first| first.speed) {
            result.speed = result.speed.map(|speed| speed.best(first));
        }
        self.evidence
            .add_trial(position, side, BuildSample::of(&result.trial));
        let is_unproven = self.evidence.plans()[position].samples.conclusive() == 0;
        if result.trial.is_incomplete
            && is_unproven
            && let Some(spare) = plan.spares.pop()
            && clock::now() - self.started + spare.plan.time + TRIAL_OVERHEAD <= self.schedule.limit
        {
            print_timestamped(format_args!(
                "{} is incomplete; running another random trial instead",
                trial.name
            ));
            result.is_replaced = true;
            let replacement = GatePlan::random(spare, std::mem::take(&mut plan.spares));
            self.add(replacement)?;
        }
        self.cache
            .add(side, &self.strongest(position).plan, &result);
        self.count(position, result, true);
        Ok(())
    }

    fn announce_regressions(&mut self) {
        if self.evidence.regressions().next().is_none() {
            return;
        }
        let is_confirmed = |result| result == ComparisonResult::Regression;
        let findings = compared(&self.evidence, self.known.read());
        let mut all = Vec::from_iter(
            findings
                .iter()
                .filter(|one| is_confirmed(one.result))
                .map(|one| (&one.id, one.headline())),
        );
        if all.is_empty() {
            let stopped = self
                .evidence
                .plans()
                .iter()
                .filter(|plan| plan.comparisons.iter().any(|one| is_confirmed(one.result)));
            all.extend(
                stopped.map(|plan| (&plan.samples.name, "The plan does not complete".to_owned())),
            );
        }
        for (name, title) in all {
            if self.announced.insert(name.clone()) {
                print_timestamped(format_args!("confirmed the regression {name}: {title}"));
            }
        }
    }

    /// Records a trial that failed before any node was started.
    fn add_failure(&mut self, trial: &GateTrial, reason: String) {
        let ScheduledTrial { position, side, .. } = trial.scheduled;
        print_timestamped(format_args!("{} failed to run: {reason}", trial.name));
        if side == BuildSide::Candidate {
            // The plan or the host is at fault, so another attempt would fail too.
            self.schedule.slots[position].is_closed = true;
            self.work
                .missing
                .push((self.samples(position).name.clone(), reason));
        } else {
            let mut record = TrialRecord::default();
            record.note.failed = Some(reason);
            self.evidence
                .add_trial(position, side, BuildSample::of(&record));
        }
    }
}

/// Returns the findings of a trial that are not accepted.
fn open_findings<'a>(trial: &'a TrialRecord, known: &mut KnownFile) -> Vec<&'a FindingOccurrence> {
    let (today, known) = (clock::local().date(), known.read());
    trial
        .occurrences
        .iter()
        .filter(|one| !known.accepts(one, &trial.occurrences, today))
        .collect()
}

/// Returns whether host load could explain why a trial is not valid, apart from its accepted findings.
fn has_only_load_symptoms(trial: &TrialRecord, known: &mut KnownFile) -> bool {
    let open = open_findings(trial, known);
    let is_accepted = open.is_empty() && !trial.occurrences.is_empty();
    !is_accepted
        && !open.iter().copied().any(has_harm)
        && may_be_load_induced(trial.verdict, open.iter().map(|one| one.anomaly.as_str()))
}

fn outcome(trial: &TrialRecord) -> String {
    let ids = Vec::from_iter(trial.occurrences.iter().map(|one| one.signature.id()));
    let verdict = trial
        .verdict
        .map_or("has no verdict".to_owned(), |verdict| {
            format!("is {verdict}")
        });
    match &trial.note.failed {
        _ if !ids.is_empty() => format!("{verdict} ({})", ids.join(", ")),
        Some(reason) => format!("{verdict}: {reason}"),
        None => verdict,
    }
}

impl TrialQueue for GateQueue<'_> {
    type About = GateTrial;
    type Result = (ExaminedTrial, Option<Speed>, Option<StartFailure>);

    fn next(&mut self) -> anyhow::Result<NextTrial<GateTrial>> {
        self.announce_regressions();
        let Some(scheduled) = self
            .schedule
            .start(&self.evidence, clock::now() - self.started)
        else {
            return Ok(NextTrial::Nothing);
        };
        let QueuedPlan { plan, first, .. } = &self.plans[scheduled.position];
        let mut name = plan.name.clone();
        if name == RANDOM {
            let so_far = self.plans[..=scheduled.position]
                .iter()
                .filter(|one| one.plan.name == RANDOM);
            name += &format!(" plan {}", so_far.count());
        }
        if self.evidence.has_previous() {
            name += &format!(" on the {}", scheduled.side);
        }
        let control = match scheduled.side {
            BuildSide::Previous => kms::control(&plan.plan, self.builds),
            BuildSide::Candidate => None,
        };
        if control.is_some() {
            name += " (with a KEK file)";
        }
        let about = GateTrial {
            scheduled,
            name,
            programs: self.builds.programs(&plan.plan, scheduled.side),
            note: TrialNote {
                origin: TrialOrigin::Gate,
                repeats: first.as_ref().map(|first| first.trial.id.clone()),
                plan: (plan.name != RANDOM).then(|| plan.name.clone()),
                part: self.part.clone(),
                ..TrialNote::default()
            },
        };
        let trial = Trial {
            plan: control.unwrap_or_else(|| plan.plan.clone()),
            about,
        };
        Ok(if scheduled.is_alone {
            NextTrial::Alone(trial)
        } else {
            NextTrial::Concurrent(trial)
        })
    }

    fn is_past_deadline(&self) -> bool {
        clock::now() - self.started >= self.schedule.limit
    }

    fn binaries(trial: &Trial<GateTrial>) -> Option<&Programs> {
        Some(&trial.about.programs)
    }

    fn examine(trial: &Trial<GateTrial>, mut finished: FinishedTrial) -> Self::Result {
        // A signal must not erase a violation that the trial had already caused.
        finished.was_stopped &= !finished
            .run
            .as_ref()
            .is_ok_and(|run| run.judgement.verdict == Verdict::Violated);
        if let Err(error) = &finished.run
            && error.is_setup_failure()
        {
            // Neither build has run, so this is no sample that a comparison could use.
            error.folder.iter().for_each(|dir| discard(dir));
            return (Err(error.to_string()), None, None);
        }
        let failure = finished
            .run
            .as_ref()
            .err()
            .and_then(|error| error.cause.downcast_ref::<StartFailure>())
            .cloned();
        let mut note = trial.about.note.clone();
        // An upgrade starts on the previous release, whose exit is no finding of the candidate.
        if let Some(StartFailure::Exit { log_line, .. }) = &failure
            && !is_previous(&trial.plan.cluster.release)
        {
            note.startup_exit = Some(StartupExit {
                log_line: log_line.clone(),
            });
        }
        let examined = examine(finished, note);
        let run = examined.as_ref().ok().and_then(Option::as_ref);
        let history = run.and_then(|(_, dir)| History::read(&dir.join("history.kqh")).ok());
        (
            examined,
            history.and_then(|history| Speed::of(&history.events)),
            failure,
        )
    }

    fn name(trial: &Trial<GateTrial>) -> String {
        trial.about.name.clone()
    }

    fn results(&self) -> String {
        let plans = self
            .evidence
            .plans()
            .iter()
            .filter(|plan| plan.samples.role != PlanRole::Superseded);
        let tested = plans.clone().filter(|plan| {
            matches!(
                status(&plan.samples, self.evidence.has_previous()),
                PlanStatus::Tested
            )
        });
        let open = self
            .evidence
            .comparisons()
            .filter(|one| one.is_open)
            .count();
        format!(
            "{} of {} plans tested, {open} to compare",
            tested.count(),
            plans.count()
        )
    }

    fn done(
        &mut self,
        trial: Trial<GateTrial>,
        (examined, speed, failure): Self::Result,
    ) -> anyhow::Result<()> {
        let Trial { plan, about: trial } = trial;
        let ScheduledTrial { position, side, .. } = trial.scheduled;
        self.schedule.finish(trial.scheduled);
        self.builds.ensure_unchanged(self.identities)?;
        let (record, dir) = match examined {
            Ok(Some(examined)) => examined,
            Ok(None) => return Ok(()),
            Err(reason) => {
                self.add_failure(&trial, reason);
                return Ok(());
            }
        };
        if let Some(failure) = failure {
            self.stage.add_failure(&plan, failure)?;
        } else if record.verdict.is_some() {
            self.stage.add_success(&plan);
        }
        let QueuedPlan { plan, form, .. } = &self.plans[position];
        let result = GateResult {
            form: plan.can_be_weakened().then(|| form.clone()),
            name: self.samples(position).name.clone(),
            plan: self.samples(position).plan.clone(),
            trial: record,
            speed,
            is_replaced: false,
        };
        if side == BuildSide::Candidate {
            self.add_candidate(&trial, result, &dir)?;
            return self.choose_form(position);
        }
        print_timestamped(format_args!("{} {}", trial.name, outcome(&result.trial)));
        self.cache
            .add(side, &self.strongest(position).plan, &result);
        self.evidence
            .add_trial(position, side, BuildSample::of(&result.trial));
        // Runs of the previous release would appear among the candidate's findings.
        discard(&dir);
        self.choose_form(position)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::findings::tracked::tests::{signature, trial};

    #[test]
    fn repeats_accepted_finding_with_extra_timing_findings() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("known.toml");
        let id = signature("CONV row-missing").id();
        std::fs::write(
            &path,
            format!("format = 1\n[[finding]]\nid = \"{id}\"\nbecause = \"x\"\n"),
        )
        .unwrap();
        let mut known = KnownFile::open(Some(path)).unwrap();
        let mut is_repeated =
            |found: &[&str]| has_only_load_symptoms(&trial("1", found), &mut known);
        assert!(!is_repeated(&["CONV row-missing"]));
        assert!(is_repeated(&["CONV row-missing", "unavailable"]));
        assert!(!is_repeated(&[
            "CONV row-missing",
            "unavailable",
            "DUR lost-write"
        ]));
        assert!(is_repeated(&["unavailable"]));
        let mut lasting = trial("1", &["unavailable"]);
        lasting.occurrences[0].violations[0].is_fatal = true;
        assert!(!has_only_load_symptoms(&lasting, &mut known));
    }
}
