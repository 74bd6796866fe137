//! Connects a gate to the trial engine: starts the trials that the schedule chooses, and records their results.

mod forms;

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::time::Instant;

use keyquake_check::History;
use keyquake_plan::Programs;
use keyquake_runner::StartFailure;
use keyquake_trials::engine::{FinishedTrial, NextTrial, Trial, TrialQueue};
use keyquake_trials::examine::ExaminedTrial;
use keyquake_trials::progress::print_timestamped;
use keyquake_trials::work_dir::{discard, keep};
use keyquake_trials::{JobShard, TrialNote, TrialOrigin, TrialRecord, clock, may_be_load_induced};

use super::assess::{assess, open_findings};
use super::builds::{GateBuilds, GateIdentities};
use super::cache::GateCache;
use super::compared::compared;
use super::examine::{examine, outcome};
use super::kms;
use super::log::{GateTrial, RANDOM, TrialSource};
use super::plans::{GatePlan, heavy_trials_max};
use super::retention::GateRetention;
use super::schedule::{
    GateSchedule, OPTIONAL_SHARE, PlanSlot, ROUNDS_WITH_RECORD, SUITE_OPTIONAL_SHARE,
    ScheduledTrial,
};
use super::session::GateWork;
use super::speed::Speed;
use super::stage::{StageCheck, checks_stage};
use super::status::{PlanStatus, status};
use super::strength::FormChoice;
use super::suite::PlanForm;
use crate::campaign::file::CampaignFile;
use crate::campaign::nightly::TRIAL_OVERHEAD;
use crate::compare::evidence::{BuildEvidence, PlanEvidence};
use crate::compare::samples::{BuildSide, PlanRole, SampleOrigin, has_harm};
use crate::compare::symptom::ComparisonResult;
use crate::findings::known::{KnownFile, KnownFindings};
use crate::share::uploads::Uploads;

pub struct RunningTrial {
    scheduled: ScheduledTrial,
    form: PlanForm,
    /// The name to display.
    name: String,
    programs: Programs,
    note: TrialNote,
}

struct QueuedPlan {
    /// The plan in its strongest form, under which the cache keeps the trials of all forms.
    plan: GatePlan,
    /// The chosen form.
    form: PlanForm,
    /// A result that host load may have affected, while it waits to be repeated in isolation.
    first: Option<GateTrial>,
}

pub struct GateQueue<'a> {
    builds: &'a GateBuilds,
    identities: &'a GateIdentities,
    cache: &'a GateCache,
    results: &'a Path,
    known: &'a mut KnownFile,
    started: Instant,
    /// See [`GateTrial::process`].
    process: u32,
    /// The plans, in the same order as in `work` and `schedule`.
    plans: Vec<QueuedPlan>,
    /// The latest assessment of `work`.
    evidence: BuildEvidence,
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
        let share = if rules.suite.is_on() {
            SUITE_OPTIONAL_SHARE
        } else {
            OPTIONAL_SHARE
        };
        let optional = rules.limit.mul_f64(share);
        GateQueue {
            builds,
            identities,
            cache,
            results,
            known,
            started: clock::now(),
            process: rand::random(),
            plans: Vec::new(),
            evidence: assess(&work, &KnownFindings::default()),
            schedule: GateSchedule {
                slots: Vec::new(),
                running: Vec::new(),
                heavy_max: heavy_trials_max(),
                limit: rules.limit,
                rounds_limit: if work.record.is_some() && !rules.has_rounds() {
                    optional.min(ROUNDS_WITH_RECORD)
                } else {
                    optional
                },
                random_limit: optional,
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

    /// Adds the plans, with the trials that earlier processes have for them.
    pub fn add_all(&mut self, plans: Vec<GatePlan>) -> anyhow::Result<()> {
        plans.into_iter().try_for_each(|plan| self.add(plan))?;
        self.update(0..self.plans.len(), None)?;
        for PlanEvidence { samples, .. } in &self.evidence.plans()[..self.plans.len()] {
            if let Some(sample) = samples.current().find(|one| one.gap.is_none()) {
                print_timestamped(format_args!(
                    "{} was already completed in run {}",
                    samples.name, sample.run
                ));
            }
        }
        Ok(())
    }

    fn add(&mut self, plan: GatePlan) -> anyhow::Result<()> {
        let (position, known) = (self.plans.len(), self.work.log.len());
        let chosen = plan.chosen(&FormChoice::default(), "", false)?;
        let shared = (self.earlier.iter().flat_map(|work| &work.log))
            .filter(|one| {
                one.name == chosen.name && (one.plan == chosen.plan || one.form.is_some())
            })
            .map(|one| (one.clone(), TrialSource::SameGate));
        for (one, source) in shared.chain(self.cache.trials(&plan.name, &plan.plan)) {
            self.work.adopt(
                GateTrial {
                    is_restored: true,
                    ..one
                },
                source,
            );
        }
        let mut was_replaced = false;
        for one in self.work.log[known..].iter().filter(|one| one.is_current()) {
            was_replaced |= one.is_replaced;
            if let Some(tried) = one.trial.tried() {
                self.work.untried.note(&plan.named, tried);
            }
        }
        self.work.plans.push(chosen);
        self.schedule.slots.push(PlanSlot {
            time: plan.plan.time + TRIAL_OVERHEAD,
            rounds: if plan.is_repeatable { 1 } else { self.rounds },
            is_heavy: plan.is_heavy(),
            checks_stage: checks_stage(&plan.plan),
            ..PlanSlot::default()
        });
        self.plans.push(QueuedPlan {
            plan,
            form: PlanForm::new(),
            first: None,
        });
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
        for (PlanEvidence { samples, .. }, slot) in
            self.evidence.plans().iter().zip(&self.schedule.slots)
        {
            let is_unrun = samples.role != PlanRole::Optional && samples.current().next().is_none();
            if (is_unrun || slot.must_repeat) && !slot.is_closed {
                self.work
                    .missing
                    .push((samples.name.clone(), why.to_owned()));
                self.work.unfinished.push(samples.name.clone());
            }
        }
        self.work
    }

    /// Assesses and uploads the work after a change to these plans, together with a new run of the candidate.
    fn update(
        &mut self,
        changed: Range<usize>,
        new_run: Option<&TrialRecord>,
    ) -> anyhow::Result<()> {
        self.evidence = assess(&self.work, self.known.read());
        let mut is_outdated = false;
        for position in changed {
            is_outdated |= self.choose_form(position)?;
            self.check_speed(position);
        }
        if is_outdated {
            self.evidence = assess(&self.work, self.known.read());
        }
        if let Some(share) = &mut self.share {
            share.update(new_run, |shared| shared.clone_from(&self.work));
        }
        Ok(())
    }

    /// Asks for the trials that compare a plan's performance if the baseline does not apply to it.
    fn check_speed(&mut self, position: usize) {
        let (work, slot) = (&self.work, &mut self.schedule.slots[position]);
        let mut own = work
            .log
            .iter()
            .filter(|one| one.is_current() && one.plan == work.plans[position].plan);
        let was_waiting = slot.needs_reference;
        slot.needs_reference = own.clone().any(|one| work.needs_reference(one));
        slot.must_repeat |=
            was_waiting && own.any(|one| work.is_slow(one) && one.trial.note.parallel > 1);
    }

    fn log(&mut self, position: usize, result: GateTrial) -> anyhow::Result<()> {
        let plan = &self.plans[position].plan;
        let new_run = result.is_current().then(|| result.trial.clone());
        if let Some(tried) = new_run.as_ref().and_then(TrialRecord::tried) {
            self.work.untried.note(&plan.named, tried);
        }
        self.cache.add(&plan.plan, &result);
        self.work.log.push(result);
        self.update(position..position + 1, new_run.as_ref())
    }

    /// Records a trial of the candidate, or sets it aside if it must be repeated in isolation.
    fn add_candidate(
        &mut self,
        trial: &RunningTrial,
        mut result: GateTrial,
        dir: &Path,
    ) -> anyhow::Result<()> {
        let ScheduledTrial {
            position, is_alone, ..
        } = trial.scheduled;
        let is_chosen =
            trial.form == self.plans[position].form && result.origin == SampleOrigin::Planned;
        let is_unproven = self.evidence.plans()[position].samples.conclusive() == 0;
        // With a previous release, the comparison decides what host load explains.
        let is_load_induced = result.trial.note.parallel > 1
            && !self.evidence.has_previous()
            && has_only_load_symptoms(&result.trial, self.known.read());
        let is_slow = is_unproven && self.work.is_slow(&result);
        let is_repeated = is_chosen && !is_alone && (is_load_induced || is_slow);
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
        if !is_chosen {
            return self.log(position, result);
        }
        self.schedule.slots[position].must_repeat = is_repeated;
        let QueuedPlan { plan, first, .. } = &mut self.plans[position];
        if is_repeated {
            *first = Some(result);
            return Ok(());
        }
        if let Some(first) = first.take().and_then(|first| first.speed) {
            result.speed = result.speed.map(|speed| speed.best(first));
        }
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
        self.log(position, result)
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
    fn add_failure(&mut self, trial: &RunningTrial, reason: String) -> anyhow::Result<()> {
        let ScheduledTrial { position, side, .. } = trial.scheduled;
        print_timestamped(format_args!("{} failed to run: {reason}", trial.name));
        let name = self.plans[position].plan.name.clone();
        if side == BuildSide::Candidate {
            // The plan or the host is at fault, so another attempt would fail too.
            self.schedule.slots[position].is_closed = true;
            self.work.missing.push((name, reason));
            return Ok(());
        }
        let mut record = TrialRecord::default();
        record.note.failed = Some(reason);
        self.log(position, self.entry(trial, record))
    }

    fn entry(&self, trial: &RunningTrial, record: TrialRecord) -> GateTrial {
        let ScheduledTrial {
            position,
            side,
            ref digest,
            ref awaited,
            ..
        } = trial.scheduled;
        let plan = &self.plans[position].plan;
        let has_ended_early =
            record.is_incomplete && awaited.as_ref().is_some_and(|id| record.find(id).is_some());
        GateTrial {
            form: plan.can_be_weakened().then(|| trial.form.clone()),
            process: self.process,
            origin: if has_ended_early {
                SampleOrigin::Confirmation
            } else {
                SampleOrigin::Planned
            },
            ..GateTrial::new(&plan.name, digest, side, record)
        }
    }
}

/// Returns whether host load could explain why a trial is not valid, apart from its accepted findings.
fn has_only_load_symptoms(trial: &TrialRecord, known: &KnownFindings) -> bool {
    let open = Vec::from_iter(open_findings(trial, known));
    let is_accepted = open.is_empty() && !trial.occurrences.is_empty();
    !is_accepted
        && !open.iter().copied().any(has_harm)
        && may_be_load_induced(trial.verdict, open.iter().map(|one| one.anomaly.as_str()))
}

impl TrialQueue for GateQueue<'_> {
    type About = RunningTrial;
    type Result = (ExaminedTrial, Option<Speed>, Option<StartFailure>);

    fn next(&mut self) -> anyhow::Result<NextTrial<RunningTrial>> {
        self.announce_regressions();
        let Some(scheduled) = self
            .schedule
            .start(&self.evidence, clock::now() - self.started)
        else {
            return Ok(NextTrial::Nothing);
        };
        let QueuedPlan { plan, form, first } = &self.plans[scheduled.position];
        // Every form other than the chosen one has a trial.
        let logged = self
            .work
            .trials()
            .find(|one| one.name == plan.name && one.plan == scheduled.digest);
        let form = logged
            .and_then(|one| one.form.as_ref())
            .unwrap_or(form)
            .clone();
        let in_form = plan.in_form(&form)?;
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
            BuildSide::Previous => kms::control(&in_form, self.builds),
            BuildSide::Candidate => None,
        };
        if control.is_some() {
            name += " (with a KEK file)";
        }
        let is_alone = scheduled.is_alone;
        let about = RunningTrial {
            programs: self.builds.programs(&in_form, scheduled.side),
            scheduled,
            form,
            name,
            note: TrialNote {
                origin: TrialOrigin::Gate,
                repeats: first.as_ref().map(|first| first.trial.id.clone()),
                plan: (plan.name != RANDOM).then(|| plan.name.clone()),
                part: self.part.clone(),
                ..TrialNote::default()
            },
        };
        let trial = Trial {
            plan: control.unwrap_or(in_form),
            about,
        };
        Ok(if is_alone {
            NextTrial::Alone(trial)
        } else {
            NextTrial::Concurrent(trial)
        })
    }

    fn is_past_deadline(&self) -> bool {
        clock::now() - self.started >= self.schedule.limit
    }

    fn binaries(trial: &Trial<RunningTrial>) -> Option<&Programs> {
        Some(&trial.about.programs)
    }

    fn awaited(trial: &Trial<RunningTrial>) -> Option<&str> {
        trial.about.scheduled.awaited.as_deref()
    }

    fn examine(trial: &Trial<RunningTrial>, finished: FinishedTrial) -> Self::Result {
        let (examined, failure) = examine(&trial.plan, finished, trial.about.note.clone());
        let run = examined.as_ref().ok().and_then(Option::as_ref);
        let history = run.and_then(|(_, dir)| History::read(&dir.join("history.kqh")).ok());
        (
            examined,
            history.and_then(|history| Speed::of_plan(&trial.plan, &history.events)),
            failure,
        )
    }

    fn name(trial: &Trial<RunningTrial>) -> String {
        trial.about.name.clone()
    }

    fn results(&self) -> String {
        let plans = self.evidence.plans()[..self.plans.len()].iter();
        let tested = plans.clone().filter(|plan| {
            matches!(
                status(&plan.samples, self.evidence.has_previous()),
                PlanStatus::Tested
            )
        });
        let open = self
            .evidence
            .comparisons()
            .filter(|one| one.next.is_some())
            .count();
        format!(
            "{} of {} plans tested, {open} to compare",
            tested.count(),
            plans.count()
        )
    }

    fn done(
        &mut self,
        trial: Trial<RunningTrial>,
        (examined, speed, failure): Self::Result,
    ) -> anyhow::Result<()> {
        let Trial { plan, about: trial } = trial;
        let ScheduledTrial { position, side, .. } = trial.scheduled;
        self.schedule.finish(&trial.scheduled);
        self.builds.ensure_unchanged(self.identities)?;
        let (record, dir) = match examined {
            Ok(Some(examined)) => examined,
            Ok(None) => return Ok(()),
            Err(reason) => return self.add_failure(&trial, reason),
        };
        self.stage.add(&plan, &record, failure)?;
        let result = GateTrial {
            speed,
            ..self.entry(&trial, record)
        };
        if side == BuildSide::Candidate {
            return self.add_candidate(&trial, result, &dir);
        }
        print_timestamped(format_args!("{} {}", trial.name, outcome(&result.trial)));
        // Runs of the previous release would appear among the candidate's findings.
        discard(&dir);
        self.log(position, result)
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
            |found: &[&str]| has_only_load_symptoms(&trial("1", found), known.read());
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
        assert!(!has_only_load_symptoms(&lasting, known.read()));
    }
}
