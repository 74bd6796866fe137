//! The trial queue of a gate, which runs each plan once and then the random trials. A trial that host load may have
//! affected or slowed down is repeated in isolation.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Instant;

use anyhow::ensure;
use keyquake_check::History;
use keyquake_findings::FindingOccurrence;
use keyquake_judge::Verdict;
use keyquake_plan::Plan;
use keyquake_trials::engine::{FinishedTrial, NextTrial, Trial, TrialQueue};
use keyquake_trials::examine::{ExaminedTrial, examine};
use keyquake_trials::plan_features::features;
use keyquake_trials::planned::PlannedTrials;
use keyquake_trials::progress::print_timestamped;
use keyquake_trials::title::title;
use keyquake_trials::work_dir::keep;
use keyquake_trials::{JobShard, TrialNote, TrialRecord, clock, may_be_load_induced};

use super::baseline::Baseline;
use super::result::{GateResult, RANDOM, digest};
use super::session::GateWork;
use super::speed::Speed;
use crate::campaign::chooser::GeneratedPlan;
use crate::campaign::file::CampaignFile;
use crate::campaign::named::{Named, Untried};
use crate::campaign::nightly::TRIAL_OVERHEAD;
use crate::findings::known::KnownFile;
use crate::share::uploads::Uploads;

/// A trial of one of the gate's plans, or of a random plan.
pub struct GateTrial {
    /// The plan's path as written in the gate file, or [`RANDOM`].
    pub name: String,
    /// The faults and settings from the gate file that a random trial was generated from.
    pub named: BTreeSet<Named>,
    /// The job and shard that the trial belongs to.
    pub part: Option<JobShard>,
    /// The result of the first attempt, if this trial is a repetition in isolation.
    first: Option<GateResult>,
    /// Replacement plans for a random trial. The next one runs whenever the trial is incomplete, for example because it
    /// ended early or a fault had no effect.
    pub spares: Vec<GeneratedPlan>,
}

impl GateTrial {
    /// Returns a trial of the next replacement plan, or `None` if there are none left.
    fn replacement(mut self) -> Option<Trial<GateTrial>> {
        let mut next = trial(self.name, self.spares.pop()?);
        (next.about.part, next.about.spares) = (self.part, self.spares);
        Some(next)
    }
}

/// The trials of a gate and their results.
pub struct GateQueue<'a> {
    pub trials: PlannedTrials<GateTrial>,
    pub baseline: &'a Baseline,
    /// A build fails the gate if it is slower than the baseline by more than this factor.
    pub slower: f64,
    pub until: Instant,
    pub results: &'a Path,
    pub known: KnownFile,
    /// The faults and settings in the gate file that no random trial has covered.
    pub untried: Untried,
    pub done: Vec<GateResult>,
    /// The name of each trial without a result, and the reason.
    pub missing: Vec<(String, String)>,
    /// Uploads results to the shared results location, if the gate is sharded.
    pub share: Option<Uploads<GateWork>>,
}

/// Returns the plans that a gate file lists, and the built-in plans that it enables.
pub fn plans(file: &CampaignFile, path: &Path) -> anyhow::Result<Vec<Trial<GateTrial>>> {
    let dir = path.parent().unwrap_or(Path::new(""));
    let plans = file.plans.iter().map(|fixed| {
        let name = fixed.file.strip_prefix(dir).unwrap_or(&fixed.file);
        let (plan, named) = (Plan::read(&fixed.file)?, BTreeSet::new());
        Ok(trial(
            name.display().to_string(),
            GeneratedPlan { plan, named },
        ))
    });
    let guards = file.gate.startup_guards.then(|| startup_guards(file));
    plans.chain(guards).collect()
}

/// Returns a trial of the built-in plan that triggers each startup guard. Random trials rarely trigger any given guard,
/// so without this plan a broken one could go unnoticed.
fn startup_guards(file: &CampaignFile) -> anyhow::Result<Trial<GateTrial>> {
    ensure!(
        keyquake_systems::system(file.system).has_rollout(),
        "`startup-guards` needs a store with the staged encryption rollout; remove it from [gate]"
    );
    let mut plan = Plan::parse(include_str!("startup-guards.toml"))?;
    plan.cluster.system = file.system;
    if let Some(runtime) = file.combine.runtime.first() {
        plan.cluster.runtime = *runtime;
    }
    // Skip mixed-release values, which assign a release to each node: `n1=…,n2=…`.
    if let Some(release) = file
        .combine
        .release
        .iter()
        .find(|release| !release.contains('='))
    {
        plan.cluster.release.clone_from(release);
    }
    let named = BTreeSet::new();
    Ok(trial(
        "startup-guards".to_owned(),
        GeneratedPlan { plan, named },
    ))
}

/// Creates a trial for a plan. `name` is the plan's name in the gate file.
pub fn trial(name: String, GeneratedPlan { plan, named }: GeneratedPlan) -> Trial<GateTrial> {
    let about = GateTrial {
        name,
        named,
        part: None,
        first: None,
        spares: Vec::new(),
    };
    Trial { plan, about }
}

impl GateQueue<'_> {
    /// Marks all remaining trials as not run, with `why` as the reason. This includes trials that are waiting to be
    /// repeated, whose first result is discarded.
    pub fn give_up(&mut self, why: &str) {
        let trials = self.trials.drain();
        let missing = trials.map(|trial| (trial.about.name, why.to_owned()));
        self.missing.extend(missing);
    }

    fn count(&mut self, result: GateResult) {
        if let Some(share) = &mut self.share {
            share.update(Some(&result.trial), |work| work.done.push(result.clone()));
        }
        self.done.push(result);
    }

    /// Returns whether host load could explain all unaccepted findings of a trial.
    fn may_be_load_induced(&mut self, trial: &TrialRecord) -> bool {
        let today = clock::local().date();
        let known = self.known.read();
        let is_open = |one: &&FindingOccurrence| !known.accepts(one, &trial.occurrences, today);
        let open: Vec<&str> = (trial.occurrences.iter().filter(is_open))
            .map(|one| one.anomaly.as_str())
            .collect();
        let is_accepted = open.is_empty() && !trial.occurrences.is_empty();
        !is_accepted && may_be_load_induced(trial.verdict, open.into_iter())
    }
}

impl TrialQueue for GateQueue<'_> {
    type About = GateTrial;
    type Result = (ExaminedTrial, Option<Speed>);

    fn next(&mut self) -> anyhow::Result<NextTrial<GateTrial>> {
        let next = self.trials.first();
        if next.is_some_and(|next| clock::now() + next.plan.time + TRIAL_OVERHEAD > self.until) {
            self.give_up("the time limit was reached; increase `limit`");
        }
        Ok(self.trials.pop())
    }

    fn take_back(&mut self, trial: Trial<GateTrial>) {
        self.trials.repeat(trial);
    }

    fn examine(trial: &Trial<GateTrial>, finished: FinishedTrial) -> Self::Result {
        let GateTrial {
            name, part, first, ..
        } = &trial.about;
        let note = TrialNote {
            repeats: first.as_ref().map(|first| first.trial.id.clone()),
            plan: (name != RANDOM).then(|| name.clone()),
            part: part.clone(),
            ..TrialNote::default()
        };
        let examined = examine(finished, note);
        let run_dir = examined.as_ref().ok().and_then(Option::as_ref);
        let history =
            run_dir.and_then(|(_, run_dir)| History::read(&run_dir.join("history.kqh")).ok());
        let speed = history.and_then(|history| Speed::of(&history.events));
        (examined, speed)
    }

    fn name(trial: &Trial<GateTrial>) -> String {
        match trial.about.name.as_str() {
            RANDOM => format!("{RANDOM}: {}", title(&features(&trial.plan))),
            name => name.to_owned(),
        }
    }

    fn results(&self) -> String {
        format!("{} done, {} remaining", self.done.len(), self.trials.left())
    }

    fn done(
        &mut self,
        Trial { plan, about: trial }: Trial<GateTrial>,
        (examined, speed): Self::Result,
    ) -> anyhow::Result<()> {
        let (record, run_dir) = match examined {
            Ok(Some(examined)) => examined,
            Ok(None) => {
                self.missing
                    .push((trial.name, "the trial was stopped".to_owned()));
                return Ok(());
            }
            Err(reason) => {
                print_timestamped(format_args!("{} failed to run: {reason}", trial.name));
                self.missing.push((trial.name, reason));
                return Ok(());
            }
        };
        let mut result = GateResult {
            name: trial.name.clone(),
            plan: digest(&plan)?,
            trial: record,
            speed,
            is_replaced: false,
        };
        let was_concurrent = result.trial.note.parallel > 1;
        let is_load_induced = was_concurrent && self.may_be_load_induced(&result.trial);
        let verdict = result.trial.verdict;
        let is_slow =
            verdict == Some(Verdict::Valid) && self.baseline.is_slower(&result, self.slower);
        let is_repeated = trial.first.is_none() && (is_load_induced || is_slow);
        let verdict = verdict.map_or("has no verdict".to_owned(), |verdict| {
            format!("is {verdict}")
        });
        // All random trials have the same name, so add the run ID to tell them apart.
        let name = match trial.name.as_str() {
            RANDOM => format!("{RANDOM} trial {}", result.trial.id),
            name => name.to_owned(),
        };
        if is_repeated {
            print_timestamped(format_args!("{name} {verdict}; repeating it in isolation"));
            result.trial.note.counts = false;
            result.trial.note.write(&run_dir)?;
        } else {
            print_timestamped(format_args!("{name} {verdict}"));
        }
        if let Some(tried) = result.trial.tried() {
            self.untried.note(&trial.named, tried);
        }
        keep(&run_dir, self.results)?;
        if is_repeated {
            let first = Some(result);
            let about = GateTrial { first, ..trial };
            self.trials.repeat(Trial { plan, about });
            return Ok(());
        }
        if let Some(first) = &trial.first {
            let both = result.speed.zip(first.speed);
            result.speed = both.map(|(one, other)| one.best(other)).or(result.speed);
        }
        if result.trial.is_incomplete
            && let Some(next) = trial.replacement()
            && clock::now() + next.plan.time + TRIAL_OVERHEAD <= self.until
        {
            print_timestamped(format_args!(
                "{name} is incomplete; running another random trial instead"
            ));
            result.is_replaced = true;
            self.trials.push(next);
        }
        self.count(result);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::Duration;

    use super::*;
    use crate::findings::tracked::tests::{signature, trial};

    fn queue(baseline: &Baseline, trial: Option<Trial<GateTrial>>) -> GateQueue<'_> {
        GateQueue {
            trials: PlannedTrials::new(trial),
            baseline,
            slower: 2.0,
            until: Instant::now() + Duration::from_secs(3600),
            results: Path::new(""),
            known: KnownFile::default(),
            untried: Untried::default(),
            done: Vec::new(),
            missing: Vec::new(),
            share: None,
        }
    }

    #[test]
    fn repeats_accepted_finding_with_extra_timing_findings() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("known.toml");
        let id = signature("CONV row-missing").id();
        let text = format!("format = 1\n[[finding]]\nid = \"{id}\"\nbecause = \"x\"\n");
        fs::write(&path, text).unwrap();
        let baseline = Baseline::default();
        let mut queue = queue(&baseline, None);
        queue.known = KnownFile::open(Some(path)).unwrap();
        let mut is_load_induced = |found: &[&str]| queue.may_be_load_induced(&trial("1", found));
        assert!(!is_load_induced(&["CONV row-missing"]));
        assert!(is_load_induced(&["CONV row-missing", "unavailable"]));
        assert!(!is_load_induced(&[
            "CONV row-missing",
            "unavailable",
            "DUR lost-write"
        ]));
        assert!(is_load_induced(&["unavailable"]));
    }

    #[test]
    fn trial_without_a_counted_result_is_missing() {
        let text = "format = 1\nseed = 1\ntime = \"9s\"\n[cluster]\nsystem = \"reference\"\nnodes = 3\n\
                    [[workloads]]\nname = \"register\"\n";
        let plan = Plan::parse(text).unwrap();
        let planned = |name: &str| {
            let (plan, named) = (plan.clone(), BTreeSet::new());
            super::trial(name.to_owned(), GeneratedPlan { plan, named })
        };
        let baseline = Baseline::default();
        let mut queue = queue(&baseline, Some(planned("stopped")));
        let Ok(NextTrial::Concurrent(stopped)) = queue.next() else {
            panic!("expected a trial");
        };
        queue.done(stopped, (Ok(None), None)).unwrap();
        let mut overloaded = planned("overloaded");
        overloaded.about.first = Some(GateResult {
            name: "overloaded".to_owned(),
            plan: String::new(),
            trial: trial("1", &["unavailable"]),
            speed: None,
            is_replaced: false,
        });
        queue.take_back(overloaded);
        queue.give_up("the gate was stopped");
        let missing = queue.missing.iter().map(|(name, _)| name);
        assert_eq!(missing.collect::<Vec<_>>(), ["stopped", "overloaded"]);
        assert!(queue.done.is_empty());
    }
}
