//! The trial queue of a campaign. Trials are chosen one at a time, stored with the other runs, and recorded in the
//! ledger.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use keyquake_plan::Plan;
use keyquake_plan::generate::TrialKind;
use keyquake_results::counted;
use keyquake_runner::{StopToken, check_space, with_causes};
use keyquake_trials::engine::{FinishedTrial, NextTrial, Trial, TrialQueue};
use keyquake_trials::examine::{ExaminedTrial, examine};
use keyquake_trials::plan_features::features;
use keyquake_trials::progress::{log, print_timestamped};
use keyquake_trials::title::title;
use keyquake_trials::work_dir::keep;
use keyquake_trials::{Coverage, JobShard, TrialNote, TrialOrigin, TrialRecord, clock};

use super::avoidance::Avoidance;
use super::backoff::FailureBackoff;
use super::batches::RepeatBatches;
use super::chooser::Chooser;
use super::file::CampaignFile;
use super::fixed::FixedTrials;
use super::inconclusive::CampaignNotes;
use super::named::{Named, NamedKind};
use super::new_findings::NewFindings;
use super::output;
use super::progress::how;
use super::session::CampaignWork;
use super::summary::{CampaignSummary, SummarizedCampaign};
use crate::findings::known::KnownFile;
use crate::findings::listed::ListedFinding;
use crate::findings::masking::companion;
use crate::findings::retention::Retention;
use crate::findings::store::TrialStore;
use crate::findings::totals::CampaignId;
use crate::share::uploads::Uploads;

/// The time that a trial needs in addition to its workloads, for starting the cluster and checking the results.
pub const TRIAL_OVERHEAD: Duration = Duration::from_secs(15);
/// How often the stop token is polled during a backoff.
const PAUSE: Duration = Duration::from_millis(100);

/// The reason why a trial was scheduled.
#[derive(Clone, Default)]
pub struct TrialReason {
    /// The faults and settings from the campaign file that the trial was generated from.
    pub named: BTreeSet<Named>,
    /// The kind of a random trial, and the ID of the situation that it aims at first.
    pub kind: Option<&'static TrialKind>,
    pub aim: Option<String>,
    /// The ID of the trial that this trial repeats.
    pub repeats: Option<String>,
    /// The path of the fixed plan, unless the trial is random.
    pub fixed: Option<PathBuf>,
    /// The job and shard that the trial belongs to.
    pub part: Option<JobShard>,
    /// The start of the campaign.
    pub campaign: Option<Timestamp>,
    pub build_name: Option<String>,
}

/// The trial queue of a campaign. It chooses trials and records their results until the deadline.
pub struct CampaignQueue<'a> {
    pub file: &'a CampaignFile,
    pub fixed: FixedTrials,
    pub chooser: Chooser<'a>,
    pub coverage: Coverage,
    pub store: TrialStore,
    /// The records of this campaign's trials, by ID.
    pub trials: BTreeMap<String, TrialRecord>,
    pub results: &'a Path,
    /// The number of running trials.
    pub running: usize,
    pub began: Timestamp,
    pub until: Instant,
    pub stop: StopToken,
    pub backoff: FailureBackoff,
    pub new_findings: NewFindings,
    /// Whether to stop the campaign at the first new finding.
    pub until_found: bool,
    /// Whether a new finding has stopped the campaign.
    pub has_found: bool,
    /// All findings of the store, as of the last page.
    pub listed: Vec<ListedFinding>,
    /// The name that the user gave the build, if it is a single binary or image.
    pub build_name: Option<String>,
    pub previous: Option<CampaignId>,
    pub avoidance: Avoidance,
    /// The command line that started the campaign.
    pub command: String,
    /// Trials that host load may have affected, and that will be repeated in isolation.
    pub repeats: VecDeque<Trial<TrialReason>>,
    pub batches: RepeatBatches,
    pub known: KnownFile,
    pub notes: CampaignNotes,
    /// The job and shard that this campaign belongs to, if it is sharded.
    pub part: Option<JobShard>,
    /// Uploads results to the shared results location, if there is one.
    pub uploads: Option<Uploads<CampaignWork>>,
}

impl CampaignQueue<'_> {
    fn time_left(&self) -> Duration {
        self.until.saturating_duration_since(clock::now())
    }

    /// Returns the results so far, using the current contents of the known-findings file.
    pub fn summary(&mut self) -> CampaignSummary {
        self.notes.waiting = self.waiting().cloned().collect();
        self.notes.is_partial = self
            .part
            .as_ref()
            .is_some_and(|part| !part.shard.is_unsharded());
        let campaign = SummarizedCampaign {
            system: &self.file.system.to_string(),
            began: self.began,
            until: Timestamp::MAX,
            trials: &Vec::from_iter(self.trials.values()),
            previous: self.previous.as_ref(),
            notes: &self.notes,
        };
        let summary = CampaignSummary::of(&campaign, &self.store, self.known.read());
        CampaignSummary {
            command: self.command.clone(),
            part: self.part.clone(),
            ..summary
        }
    }

    /// Writes the campaign's summary pages and announces new findings. This is called at the start and after each
    /// trial, so that a killed campaign also has a summary.
    pub fn write_page(&mut self) {
        let summary = CampaignSummary {
            in_progress: true,
            ..self.summary()
        };
        if let Err(error) = output::write(self.results, &summary) {
            print_timestamped(format_args!("warning: {}", with_causes(&error)));
        }
        if let Some(uploads) = &mut self.uploads {
            uploads.update(None, |work| work.notes.clone_from(&self.notes));
        }
        let known = summary.known.iter();
        let companions = known.filter_map(|one| companion(&one.finding, self.store.totals()));
        self.avoidance.of_accepted = companions.map(|one| one.feature).collect();
        if self.new_findings.announce(&summary) && self.until_found {
            self.has_found = true;
            self.stop.stop("a new finding");
        }
        self.listed = [summary.open, summary.known, summary.gone, summary.earlier]
            .into_iter()
            .flatten()
            .collect();
        self.listed
            .sort_by_cached_key(|one| (one.list(), one.finding.rank()));
    }

    /// Returns the number of this campaign's findings that are not accepted.
    fn open(&self) -> usize {
        self.listed
            .iter()
            .filter(|one| one.tonight > 0 && one.is_open())
            .count()
    }

    /// Returns whether any trial of this campaign may have a seeded bug.
    pub fn has_bug(&self, bug: &str) -> bool {
        let of_plans = self.fixed.all.iter().flat_map(|one| &one.plan.cluster.bugs);
        (self
            .file
            .combine
            .seeded_bugs()
            .chain(of_plans.map(String::as_str)))
        .any(|own| own == bug)
    }

    /// Returns the reason for a trial of this campaign, without a plan's details.
    pub fn reason(&self) -> TrialReason {
        TrialReason {
            part: self.part.clone(),
            campaign: Some(self.began),
            build_name: self.build_name.clone(),
            ..TrialReason::default()
        }
    }

    /// Deletes what exceeds `keep`, or would fill the disk.
    pub fn free_space(&mut self) -> anyhow::Result<()> {
        let retention = Retention {
            keep: self.file.keep,
            known: self.known.read(),
            by: TrialOrigin::Campaign,
            needed: BTreeSet::new(),
        };
        self.notes.over_keep = retention.apply(&mut self.store)?;
        Ok(())
    }

    /// Registers a trial whose result will be passed to [`TrialQueue::done`].
    pub fn start(&mut self, plan: &Plan) {
        self.running += 1;
        self.coverage.start(&features(plan));
    }

    /// Records a trial that failed to run. Aborts the campaign after too many consecutive failures.
    fn failed(&mut self, reason: &str) {
        if let Some(failures) = self.backoff.failed(clock::now()) {
            let text = format!(
                "the campaign was aborted after {failures} consecutive trials failed to run; last error: {reason}"
            );
            print_timestamped(format_args!("warning: {text}"));
            self.notes.gave_up.get_or_insert(text);
            self.until = clock::now();
        }
    }

    /// Sleeps for the current backoff, or until the campaign is stopped.
    fn pause(&self) {
        let until = (clock::now() + self.backoff.wait()).min(self.until);
        while clock::now() < until && !self.stop.is_stopped() {
            clock::sleep(PAUSE.min(until.saturating_duration_since(clock::now())));
        }
    }

    /// Waits until the disk of the results has space. Returns false if the campaign ends first.
    fn wait_for_space(&mut self) -> anyhow::Result<bool> {
        if check_space(self.results).is_err() {
            self.free_space()?;
        }
        let Err(full) = check_space(self.results) else {
            return Ok(true);
        };
        print_timestamped(format_args!("warning: waiting, because {full}"));
        while !self.time_left().is_zero() && !self.stop.is_stopped() {
            clock::sleep(PAUSE);
            if check_space(self.results).is_ok() {
                return Ok(true);
            }
        }
        self.notes.gave_up.get_or_insert(full.to_string());
        Ok(false)
    }

    fn choose(&mut self) -> anyhow::Result<NextTrial<TrialReason>> {
        let one = self.file.time + TRIAL_OVERHEAD;
        let left = self.time_left();
        // The repetitions stay queued, because the summary reports them as gaps.
        if left < one {
            return Ok(NextTrial::Nothing);
        }
        let slots = left.div_duration_f64(one) as usize;
        let is_violated = self.open() > 0;
        if self.batches.is_due(self.repeats.len(), slots, is_violated) {
            let next = self.repeats.pop_front();
            return Ok(next.map_or(NextTrial::Nothing, NextTrial::Alone));
        }
        let mut about = self.reason();
        let plan = match self.fixed.due() {
            Some(due) => {
                about.named = [Named::new(NamedKind::Plan, due.file.display())].into();
                about.fixed = Some(due.file.clone());
                due.plan.clone()
            }
            None => {
                let generated = self.chooser.next(&mut self.coverage, &self.avoidance)?;
                about.named = generated.named;
                (about.kind, about.aim) = (Some(generated.kind), generated.aim);
                generated.plan
            }
        };
        Ok(NextTrial::Concurrent(Trial { plan, about }))
    }
}

impl TrialQueue for CampaignQueue<'_> {
    type About = TrialReason;
    type Result = ExaminedTrial;

    fn next(&mut self) -> anyhow::Result<NextTrial<TrialReason>> {
        if !self.backoff.wait().is_zero() {
            // Wait for the running trials before sleeping, because one of them may succeed and reset the backoff.
            if self.running > 0 {
                return Ok(NextTrial::Nothing);
            }
            self.pause();
        }
        if self.running == 0 && !self.time_left().is_zero() && !self.wait_for_space()? {
            return Ok(NextTrial::Nothing);
        }
        let next = self.choose()?;
        if let NextTrial::Concurrent(trial) | NextTrial::Alone(trial) = &next {
            self.start(&trial.plan);
        }
        Ok(next)
    }

    fn is_past_deadline(&self) -> bool {
        self.time_left().is_zero()
    }

    fn take_back(&mut self, trial: Trial<TrialReason>) {
        self.coverage.end(&features(&trial.plan));
        self.running -= 1;
        self.repeats.push_front(trial);
    }

    fn examine(trial: &Trial<TrialReason>, finished: FinishedTrial) -> ExaminedTrial {
        let TrialReason {
            repeats,
            fixed,
            part,
            ..
        } = &trial.about;
        let note = TrialNote {
            kind: trial.about.kind.map(|kind| kind.name.to_owned()),
            aim: trial.about.aim.clone(),
            repeats: repeats.clone(),
            plan: fixed.as_ref().map(|file| file.display().to_string()),
            part: part.clone(),
            campaign: trial.about.campaign,
            build_name: trial.about.build_name.clone(),
            ..TrialNote::default()
        };
        examine(finished, note)
    }

    fn name(trial: &Trial<TrialReason>) -> String {
        match &trial.about.fixed {
            Some(file) => file.display().to_string(),
            None => title(&features(&trial.plan)),
        }
    }

    fn results(&self) -> String {
        let done = self.trials.len();
        let (reached, all) = self.chooser.agenda.progress();
        format!(
            "{done} done, {}, {reached} of {all} situations reached, ends at {}",
            counted(self.open() as u64, "open finding"),
            (clock::local() + self.time_left()).strftime("%H:%M")
        )
    }

    fn done(&mut self, trial: Trial<TrialReason>, examined: ExaminedTrial) -> anyhow::Result<()> {
        let features = features(&trial.plan);
        self.coverage.end(&features);
        self.running -= 1;
        if let Some(kind) = trial.about.kind.filter(|_| trial.about.repeats.is_none()) {
            self.chooser.agenda.end(kind);
        }
        if !self.wait_for_space()? {
            return Ok(());
        }
        let (mut record, run_dir) = match examined {
            Ok(Some(examined)) => examined,
            Ok(None) => return Ok(()),
            Err(reason) => {
                self.free_space()?;
                self.coverage.in_vain(&features);
                print_timestamped(format_args!("a trial failed: {reason}"));
                self.failed(&reason);
                self.notes.failures.push(reason);
                self.write_page();
                return Ok(());
            }
        };
        if self.is_doubtful(&record) {
            record.note.counts = false;
            record.note.write(&run_dir)?;
        }
        if let Some(tried) = record.tried() {
            self.notes.untried.note(&trial.about.named, tried);
        }
        let mut new_triggers = Vec::new();
        // A plan that runs repeatedly would make all of its conditions look necessary.
        if record.note.counts
            && trial.about.fixed.is_none()
            && !self.store.totals().is_counted(&record)
        {
            new_triggers = self.avoidance.add(&trial.plan, record.disruptions.clone());
            self.notes.avoided = self.avoidance.combinations().into_iter().collect();
        }
        if self.needs_repeat(&record) {
            self.repeat(&record, trial.plan, trial.about);
        }
        keep(&run_dir, self.results)?;
        if !self.store.totals().is_counted(&record) {
            self.coverage.add(&record);
            self.chooser.agenda.add(&record);
        }
        self.store.put(&record)?;
        if let Some(uploads) = &mut self.uploads {
            uploads.update(Some(&record), |work| work.trials += 1);
        }
        self.free_space()?;
        match record.verdict {
            None => self.failed(record.failure()),
            Some(_) => self.backoff.ran(),
        }
        log(format_args!("{} {}", record.id, how(&record)));
        self.trials.insert(record.id.clone(), record);
        for message in new_triggers {
            print_timestamped(format_args!("{message}"));
        }
        self.write_page();
        Ok(())
    }
}
