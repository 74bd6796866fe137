//! Runs the plans of a gate on one build until the time is over. The next trial goes to the plan whose current form has
//! had the fewest.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Instant;

use keyquake_findings::Circumstances;
use keyquake_plan::Programs;
use keyquake_results::counted;
use keyquake_runner::StartFailure;
use keyquake_trials::engine::{FinishedTrial, NextTrial, Trial, TrialQueue};
use keyquake_trials::examine::ExaminedTrial;
use keyquake_trials::progress::print_timestamped;
use keyquake_trials::work_dir::{discard, keep};
use keyquake_trials::{JobShard, TrialNote, TrialOrigin, TrialRecord, clock};

use super::files::RecordFiles;
use super::session::RecordWork;
use super::{GateRecord, RecordedPlan, entry};
use crate::campaign::nightly::TRIAL_OVERHEAD;
use crate::compare::samples::BuildSide;
use crate::gate::builds::{GateBuilds, GateIdentities};
use crate::gate::examine::{examine, outcome};
use crate::gate::plans::{GatePlan, heavy_trials_max};
use crate::gate::stage::StageCheck;
use crate::gate::suite::PlanForm;
use crate::share::uploads::Uploads;

/// A plan is abandoned after this many consecutive trials that failed to run.
const FAILURES_MAX: usize = 3;

pub struct RecordTrial {
    position: usize,
    form: PlanForm,
    programs: Programs,
    note: TrialNote,
}

struct QueuedPlan {
    plan: GatePlan,
    recorded: RecordedPlan,
    running: usize,
    /// Why its latest trials failed to run.
    failures: Vec<String>,
}

pub struct RecordQueue<'a> {
    /// The recorded build, on both sides.
    builds: &'a GateBuilds,
    identities: &'a GateIdentities,
    results: &'a Path,
    deadline: Instant,
    heavy_max: usize,
    files: RecordFiles,
    record: GateRecord,
    plans: Vec<QueuedPlan>,
    work: RecordWork,
    process: u32,
    stage: StageCheck,
    /// The symptoms of which this process has kept a run.
    kept: BTreeSet<(String, Circumstances, bool)>,
    pub part: Option<JobShard>,
    pub share: Option<Uploads<RecordWork>>,
}

impl<'a> RecordQueue<'a> {
    /// Continues the stored record. `earlier` has the results of this shard's earlier processes.
    pub fn new(
        work: RecordWork,
        earlier: Vec<RecordWork>,
        plans: Vec<GatePlan>,
        (builds, identities): (&'a GateBuilds, &'a GateIdentities),
        results: &'a Path,
        deadline: Instant,
    ) -> anyhow::Result<Self> {
        let files = RecordFiles::at(results, &work.outline.system);
        let record = files.extend(
            &work.outline.build,
            earlier.into_iter().flat_map(|work| work.trials).collect(),
        )?;
        let queued = |plan| {
            Ok(QueuedPlan {
                recorded: record.plan(&plan)?,
                plan,
                running: 0,
                failures: Vec::new(),
            })
        };
        Ok(RecordQueue {
            builds,
            identities,
            results,
            deadline,
            heavy_max: heavy_trials_max(),
            plans: plans
                .into_iter()
                .map(queued)
                .collect::<anyhow::Result<_>>()?,
            files,
            record,
            work,
            process: rand::random(),
            stage: StageCheck::of_record(),
            kept: BTreeSet::new(),
            part: None,
            share: None,
        })
    }

    pub fn finish(mut self) -> RecordWork {
        for QueuedPlan {
            plan,
            recorded,
            mut failures,
            ..
        } in self.plans
        {
            if recorded.is_decided() {
                self.work.blind_spots.extend(recorded.blind_spots(&plan));
            } else {
                let too_few = format!(
                    "only {}; record for longer",
                    counted(recorded.trials.len(), "trial")
                );
                self.work
                    .missing
                    .push((plan.name, failures.pop().unwrap_or(too_few)));
            }
        }
        self.work
    }

    /// Keeps the run if it is this process's first with one of its symptoms.
    fn keep_if_new(&mut self, trial: &TrialRecord, dir: &Path) -> anyhow::Result<bool> {
        let known = self.kept.len();
        let found = trial
            .occurrences
            .iter()
            .flat_map(|one| one.with_consequences());
        let symptoms = found.flat_map(|one| &one.violations);
        self.kept.extend(
            symptoms.map(|one| (one.kind.clone(), one.circumstances.clone(), one.is_fatal)),
        );
        if self.kept.len() == known {
            discard(dir);
            return Ok(false);
        }
        keep(dir, self.results)?;
        self.work.runs.push(trial.id.clone());
        Ok(true)
    }
}

impl TrialQueue for RecordQueue<'_> {
    type About = RecordTrial;
    type Result = (ExaminedTrial, Option<StartFailure>);

    fn next(&mut self) -> anyhow::Result<NextTrial<RecordTrial>> {
        let heavy: usize = self
            .plans
            .iter()
            .filter(|one| one.plan.is_heavy())
            .map(|one| one.running)
            .sum();
        let has_room = heavy < self.heavy_max;
        let open = self.plans.iter_mut().enumerate().filter(|(_, one)| {
            one.failures.len() < FAILURES_MAX
                && (has_room || !one.plan.is_heavy())
                && clock::now() + one.plan.plan.time + TRIAL_OVERHEAD <= self.deadline
        });
        let Some((position, queued)) = open
            .min_by_key(|(_, one)| one.recorded.trials.len() + one.running + one.failures.len())
        else {
            return Ok(NextTrial::Nothing);
        };
        queued.running += 1;
        let form = queued.recorded.choice.form.clone();
        let plan = queued.plan.in_form(&form)?;
        let about = RecordTrial {
            position,
            form,
            programs: self.builds.programs(&plan, BuildSide::Previous),
            note: TrialNote {
                origin: TrialOrigin::Gate,
                plan: Some(queued.plan.name.clone()),
                part: self.part.clone(),
                ..TrialNote::default()
            },
        };
        Ok(NextTrial::Concurrent(Trial { plan, about }))
    }

    fn binaries(trial: &Trial<RecordTrial>) -> Option<&Programs> {
        Some(&trial.about.programs)
    }

    fn examine(trial: &Trial<RecordTrial>, finished: FinishedTrial) -> Self::Result {
        examine(&trial.plan, finished, trial.about.note.clone())
    }

    fn name(trial: &Trial<RecordTrial>) -> String {
        trial.about.note.plan.clone().unwrap_or_default()
    }

    fn results(&self) -> String {
        format!("{} recorded", counted(self.work.trials.len(), "trial"))
    }

    fn done(
        &mut self,
        trial: Trial<RecordTrial>,
        (examined, failure): Self::Result,
    ) -> anyhow::Result<()> {
        let (name, position) = (Self::name(&trial), trial.about.position);
        self.plans[position].running -= 1;
        self.builds.ensure_unchanged(self.identities)?;
        let (result, dir) = match examined {
            Ok(Some(examined)) => examined,
            Ok(None) => return Ok(()),
            Err(reason) => {
                print_timestamped(format_args!("{name} failed to run: {reason}"));
                self.plans[position].failures.push(reason);
                return Ok(());
            }
        };
        print_timestamped(format_args!("{name} {}", outcome(&result)));
        self.stage.add(&trial.plan, &result, failure)?;
        let is_kept = self.keep_if_new(&result, &dir)?;
        let queued = &mut self.plans[position];
        if result.failed_to_run() {
            // The cause is often the host.
            queued.failures.push(result.failure().to_owned());
            return Ok(());
        }
        let mut one = entry(&queued.plan, &trial.about.form, result.clone())?;
        one.process = self.process;
        self.files.append(&self.record.build, &one)?;
        self.record.trials.push(one.clone());
        (queued.recorded, queued.failures) = (self.record.plan(&queued.plan)?, Vec::new());
        self.work.trials.push(one);
        if let Some(share) = &mut self.share {
            share.update(is_kept.then_some(&result), |shared| {
                shared.clone_from(&self.work)
            });
        }
        Ok(())
    }
}
