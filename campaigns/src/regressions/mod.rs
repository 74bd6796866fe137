//! Determines whether the findings that a campaign sees for the first time are regressions.
//!
//! [`builds`] keeps the last tested build. If the build has changed, [`ComparingQueue`] inserts replays on both builds
//! between the campaign's trials, and `suspects` evaluates them with the gate's comparison.

pub mod builds;
mod suspects;

use std::time::{Duration, Instant};

use keyquake_findings::FindingOccurrence;
use keyquake_plan::{Plan, Programs};
use keyquake_results::Runs;
use keyquake_trials::clock;
use keyquake_trials::engine::{FinishedTrial, NextTrial, Trial, TrialQueue};
use keyquake_trials::examine::ExaminedTrial;
use keyquake_trials::progress::print_timestamped;
use keyquake_trials::work_dir::discard;

use self::builds::KeptBuilds;
use self::suspects::{ComparisonTrial, Suspects};
use crate::campaign::build_change::BuildChange;
use crate::campaign::nightly::{CampaignQueue, TRIAL_OVERHEAD, TrialReason};
use crate::compare::samples::BuildSide;
use crate::findings::origin::FindingOrigin;

/// Replays may use this share of the elapsed time. Pacing them leaves time for a severe finding that appears late.
const TIME_SHARE: f64 = 1.0 / 3.0;

pub struct ComparingQueue<'a> {
    campaign: CampaignQueue<'a>,
    builds: KeptBuilds,
    suspects: Suspects,
    began: Instant,
    /// The time of the finished replays. Concurrent trials share their time equally.
    spent: Duration,
    /// Whether a trial of the campaign was valid or violated.
    has_tested: bool,
}

/// The metadata of a campaign's trial or of a replay.
pub struct ComparingReason {
    reason: TrialReason,
    replay: Option<(ComparisonTrial, Instant)>,
    /// The previous build, if the trial runs it.
    programs: Option<Programs>,
}

impl<'a> ComparingQueue<'a> {
    pub fn new(mut campaign: CampaignQueue<'a>, builds: KeptBuilds) -> Self {
        campaign.notes.build = Some(builds.change);
        campaign.write_page();
        ComparingQueue {
            campaign,
            builds,
            suspects: Suspects::new(),
            began: clock::now(),
            spent: Duration::ZERO,
            has_tested: false,
        }
    }

    /// Returns the campaign. If it was cut short, the previous build is kept, so that the next one compares with it.
    pub fn end(mut self) -> CampaignQueue<'a> {
        if self.builds.detect_replacement() {
            self.campaign.notes.build = Some(self.builds.change);
            self.campaign.write_page();
        } else if self.has_tested
            && !self.campaign.stop.is_stopped()
            && self.campaign.notes.gave_up.is_none()
        {
            self.builds.mark_tested();
        }
        self.builds.end();
        self.campaign
    }

    fn next_replay(&mut self) -> Option<NextTrial<ComparingReason>> {
        let (previous, now) = (self.builds.previous.as_ref()?, clock::now());
        if self.builds.change == BuildChange::Replaced
            || self.spent >= (now - self.began).mul_f64(TIME_SHARE)
        {
            return None;
        }
        let (replay, mut plan) = self.suspects.next(|id, plan| {
            now + plan.time + TRIAL_OVERHEAD <= self.campaign.until
                && self.campaign.open.iter().any(|one| one.id == id)
        })?;
        let is_previous = replay.side == BuildSide::Previous;
        if is_previous {
            plan.cluster
                .bugs
                .retain(|bug| !previous.added_bugs.contains(bug));
        }
        let about = ComparingReason {
            reason: self.campaign.reason(),
            replay: Some((replay, now)),
            programs: is_previous.then(|| previous.programs.clone()),
        };
        let trial = Trial { plan, about };
        Some(if replay.needs_isolation {
            NextTrial::Alone(trial)
        } else {
            NextTrial::Concurrent(trial)
        })
    }

    /// Records a replay. It is discarded, because it would distort the campaign's rates, unless it is the only evidence
    /// of another finding in the current build.
    fn replayed(
        &mut self,
        (replay, started): (ComparisonTrial, Instant),
        trial: Trial<TrialReason>,
        examined: ExaminedTrial,
    ) -> anyhow::Result<()> {
        let parallel = examined
            .iter()
            .flatten()
            .next()
            .map_or(1, |(record, _)| record.note.parallel);
        self.spent += (clock::now() - started) / parallel;
        match &examined {
            Ok(None) => {}
            Err(error) => self
                .suspects
                .abandon(replay, format!("a replay failed to run: {error}")),
            Ok(Some((record, dir))) => {
                let is_current = replay.side == BuildSide::Candidate;
                if is_current && self.builds.detect_replacement() {
                    self.suspects
                        .abandon(replay, self.builds.change.to_string());
                } else {
                    self.suspects.record(replay, record);
                }
                let totals = self.campaign.store.totals();
                let is_unseen = |one: &FindingOccurrence| {
                    !totals
                        .rows
                        .values()
                        .any(|row| totals.shows(row, &one.signature))
                };
                if is_current && record.occurrences.iter().any(is_unseen) {
                    self.campaign.start(&trial.plan);
                    return self.campaign.done(trial, examined);
                }
                discard(dir);
            }
        }
        Ok(())
    }

    /// Starts comparing the open findings that no earlier build has shown, and publishes the results.
    fn update(&mut self) {
        let (campaign, Some(previous)) = (&mut self.campaign, &self.builds.previous) else {
            return;
        };
        for finding in campaign
            .open
            .iter()
            .filter(|one| one.first >= previous.tested_until)
        {
            if self.suspects.has(&finding.id) {
                continue;
            }
            // If the run has been deleted, the finding's next occurrence is used.
            if let Some(trial) = finding.trials.last().and_then(|id| campaign.trials.get(id))
                && let Some(occurrence) = trial.find(&finding.id)
                && let Ok(run) = Runs::at(campaign.results).find(&trial.id)
                && let Ok(plan) = Plan::read(&run.plan())
            {
                self.suspects.add(occurrence, trial, plan);
            }
        }
        let comparisons = self.suspects.comparisons(previous.is_exact);
        for (id, one) in &comparisons {
            let before = campaign.notes.comparisons.get(id).map(|old| old.result);
            if one.result != FindingOrigin::Undecided && before != Some(one.result) {
                print_timestamped(format_args!("{id}: {one}"));
            }
        }
        if comparisons != campaign.notes.comparisons {
            campaign.notes.comparisons = comparisons;
            campaign.write_page();
        }
    }
}

fn of_campaign(trial: &Trial<ComparingReason>) -> Trial<TrialReason> {
    Trial {
        plan: trial.plan.clone(),
        about: trial.about.reason.clone(),
    }
}

impl TrialQueue for ComparingQueue<'_> {
    type About = ComparingReason;
    type Result = ExaminedTrial;

    fn next(&mut self) -> anyhow::Result<NextTrial<ComparingReason>> {
        if let Some(replay) = self.next_replay() {
            return Ok(replay);
        }
        let wrap = |Trial { plan, about }| Trial {
            plan,
            about: ComparingReason {
                reason: about,
                replay: None,
                programs: None,
            },
        };
        Ok(match self.campaign.next()? {
            NextTrial::Concurrent(trial) => NextTrial::Concurrent(wrap(trial)),
            NextTrial::Alone(trial) => NextTrial::Alone(wrap(trial)),
            NextTrial::Nothing => NextTrial::Nothing,
        })
    }

    fn is_past_deadline(&self) -> bool {
        self.campaign.is_past_deadline()
    }

    fn take_back(&mut self, trial: Trial<ComparingReason>) {
        if trial.about.replay.is_none() {
            self.campaign.take_back(of_campaign(&trial));
        }
    }

    fn binaries(trial: &Trial<ComparingReason>) -> Option<&Programs> {
        trial.about.programs.as_ref()
    }

    fn examine(trial: &Trial<ComparingReason>, finished: FinishedTrial) -> ExaminedTrial {
        CampaignQueue::examine(&of_campaign(trial), finished)
    }

    fn name(trial: &Trial<ComparingReason>) -> String {
        let prefix = match trial.about.replay.map(|(replay, _)| replay.side) {
            None => "",
            Some(BuildSide::Candidate) => "replay: ",
            Some(BuildSide::Previous) => "replay on the previous build: ",
        };
        format!("{prefix}{}", CampaignQueue::name(&of_campaign(trial)))
    }

    fn results(&self) -> String {
        self.campaign.results()
    }

    fn done(
        &mut self,
        trial: Trial<ComparingReason>,
        examined: ExaminedTrial,
    ) -> anyhow::Result<()> {
        if let Some(replay) = trial.about.replay {
            self.replayed(replay, of_campaign(&trial), examined)?;
        } else {
            self.has_tested |= matches!(&examined, Ok(Some((record, _))) if record.is_decided());
            self.campaign.done(of_campaign(&trial), examined)?;
        }
        // Without a previous build to preserve, even a campaign that is killed should leave its build.
        if self.has_tested && self.builds.previous.is_none() {
            self.builds.mark_tested();
        }
        self.update();
        Ok(())
    }
}
