//! What a campaign does about its findings, between its random trials.
//!
//! If the build has changed, `rechecks` reruns the reproducers and proves fixes, and `comparisons` looks for regressions.
//! `searches` shrinks plans to reproducers, and `notifications` waits for them. `life` records what all of that shows
//! in the findings' investigations.

mod comparisons;
mod life;
mod notifications;
mod rechecks;
mod searches;

use std::time::{Duration, Instant};

use keyquake_findings::FindingOccurrence;
use keyquake_plan::{Plan, Programs};
use keyquake_runner::HostSupport;
use keyquake_trials::engine::{FinishedTrial, NextTrial, Trial, TrialQueue};
use keyquake_trials::examine::ExaminedTrial;
use keyquake_trials::progress::warn;
use keyquake_trials::work_dir::{discard, keep};
use keyquake_trials::{TrialRecord, clock};

use self::comparisons::Comparisons;
use self::life::FindingLives;
use self::notifications::Notifications;
use self::rechecks::{RecheckTrial, Rechecks};
use self::searches::{SearchTrial, Searches};
use crate::campaign::build_change::BuildChange;
use crate::campaign::nightly::{CampaignQueue, TRIAL_OVERHEAD, TrialReason};
use crate::compare::samples::BuildSide;
use crate::regressions::builds::KeptBuilds;
use crate::regressions::suspects::ComparisonTrial;

pub struct FollowUpQueue<'a> {
    campaign: CampaignQueue<'a>,
    builds: KeptBuilds,
    lives: FindingLives,
    comparisons: Comparisons,
    rechecks: Rechecks,
    searches: Searches,
    notifications: Notifications,
    /// Whether a trial of the campaign was valid or violated.
    has_tested: bool,
}

/// The metadata of any trial of a campaign.
pub struct FollowUpReason {
    reason: TrialReason,
    purpose: Purpose,
    /// The previous build, if the trial runs it.
    programs: Option<Programs>,
    started: Instant,
}

enum Purpose {
    Campaign,
    Comparison(ComparisonTrial),
    Recheck(RecheckTrial),
    Search(Box<SearchTrial>),
}

/// A trial that one of the modules wants.
struct Request {
    plan: Plan,
    purpose: Purpose,
    side: BuildSide,
    needs_isolation: bool,
}

impl<'a> FollowUpQueue<'a> {
    /// `name` is what the user calls the build.
    pub fn new(
        mut campaign: CampaignQueue<'a>,
        builds: KeptBuilds,
        name: Option<&str>,
        (programs, host): (Programs, HostSupport),
    ) -> Self {
        campaign.notes.build = Some(builds.change);
        campaign.write_page();
        let lives = FindingLives::open(&campaign, &builds, name);
        let mut queue = FollowUpQueue {
            comparisons: Comparisons::new(),
            rechecks: Rechecks::new(&campaign, programs, host),
            searches: Searches::new(&campaign, &lives),
            notifications: Notifications::default(),
            has_tested: false,
            campaign,
            builds,
            lives,
        };
        queue.update();
        queue
    }

    /// Returns the campaign. The previous build is kept if the campaign was cut short, or if the next one needs it to
    /// decide a regression or a fix.
    pub fn end(mut self) -> CampaignQueue<'a> {
        Notifications::send(&self.campaign, &mut self.lives, |_| true);
        let is_needed =
            self.comparisons.has_open(&self.campaign) || self.rechecks.has_open(&self.lives);
        if self.builds.detect_replacement() {
            self.campaign.notes.build = Some(self.builds.change);
            self.campaign.write_page();
        } else if self.has_tested
            && !is_needed
            && !self.campaign.stop.is_stopped()
            && self.campaign.notes.gave_up.is_none()
        {
            self.builds.mark_tested();
        }
        self.builds.end();
        self.campaign
    }

    fn request(&mut self) -> Option<Request> {
        let left = self.campaign.until.saturating_duration_since(clock::now());
        let fits = |plan: &Plan| plan.time + TRIAL_OVERHEAD <= left;
        if self.builds.change == BuildChange::Replaced {
            return None;
        }
        (self.comparisons.next(&self.campaign, fits))
            .or_else(|| self.rechecks.next(fits))
            .or_else(|| self.searches.next(&self.campaign, &mut self.lives, fits))
    }

    fn start(
        &self,
        Request {
            mut plan,
            purpose,
            side,
            needs_isolation,
        }: Request,
    ) -> NextTrial<FollowUpReason> {
        let previous = self
            .builds
            .previous
            .as_ref()
            .filter(|_| side == BuildSide::Previous);
        self.campaign.file.adapt(&mut plan);
        plan.cluster.bugs.retain(|bug| match previous {
            Some(previous) => !previous.added_bugs.contains(bug),
            None => self.campaign.has_bug(bug),
        });
        let label = match &purpose {
            Purpose::Campaign | Purpose::Comparison(_) => None,
            Purpose::Recheck(_) => Some("a check of a finding on the new build".into()),
            Purpose::Search(one) => Some(format!("shrinking {}", one.id).into()),
        };
        let about = FollowUpReason {
            reason: TrialReason {
                fixed: label,
                build_name: self
                    .campaign
                    .build_name
                    .clone()
                    .filter(|_| previous.is_none()),
                ..self.campaign.reason()
            },
            purpose,
            programs: previous.map(|previous| previous.programs.clone()),
            started: clock::now(),
        };
        NextTrial::new(Trial { plan, about }, needs_isolation)
    }

    /// Passes a result to the module that wanted it. The run is discarded, because it would distort the campaign's
    /// rates, unless it is the campaign's only evidence of a finding, or the first run of a reproducer.
    fn followed_up(
        &mut self,
        trial: Trial<FollowUpReason>,
        mut examined: ExaminedTrial,
    ) -> anyhow::Result<()> {
        let (own, about) = (of_campaign(&trial), trial.about);
        let is_current = about.programs.is_none();
        if is_current && self.builds.detect_replacement() {
            examined.iter().flatten().for_each(|(_, dir)| discard(dir));
            examined = Err(self.builds.change.to_string());
        }
        let took = clock::now() - about.started;
        let record = examined.iter().flatten().map(|(record, _)| record).next();
        // Concurrent trials share their time equally.
        let share: Duration = took / record.map_or(1, |record| record.note.parallel);
        let mut reproduces = None;
        match about.purpose {
            Purpose::Campaign => {}
            Purpose::Comparison(one) => self.comparisons.done(one, &examined, share),
            Purpose::Recheck(one) => self.rechecks.done(one, &trial.plan, &examined, share),
            Purpose::Search(one) => {
                reproduces = self.searches.done(*one, &examined, took, &mut self.lives)
            }
        }
        let Ok(Some((record, dir))) = &mut examined else {
            return Ok(());
        };
        let is_unseen = |one: &FindingOccurrence| {
            !(self.campaign.trials.values())
                .any(|other: &TrialRecord| other.find_same(&one.signature.id()).is_some())
        };
        if is_current && record.all_occurrences().any(is_unseen) {
            self.campaign.start(&own.plan);
            return self.campaign.done(own, examined);
        }
        if reproduces.is_none() {
            discard(dir);
            return Ok(());
        }
        (record.note.counts, record.note.reproduces) = (false, reproduces);
        record.note.write(dir)?;
        keep(dir, self.campaign.results)?;
        self.campaign.store.put(record)?;
        self.campaign.free_space()
    }

    /// Draws the conclusions from the trials so far, and publishes them.
    fn update(&mut self) {
        let campaign = &mut self.campaign;
        self.lives.observe(campaign);
        self.rechecks.update(campaign, &mut self.lives);
        let has_compared = self.comparisons.update(campaign, &self.builds);
        if self.lives.take_changes() || has_compared {
            campaign.write_page();
        }
        self.notifications.collect(campaign, &mut self.lives);
        let (searches, waited) = (&self.searches, self.notifications.overdue());
        Notifications::send(campaign, &mut self.lives, |one| {
            searches.has_result(one) || waited.contains(&one.finding.id)
        });
    }
}

/// Prints the error of work that the campaign can do without.
fn or_warn<T>(result: anyhow::Result<T>) -> Option<T> {
    result
        .inspect_err(|error| warn(keyquake_runner::with_causes(error)))
        .ok()
}

fn of_campaign(trial: &Trial<FollowUpReason>) -> Trial<TrialReason> {
    Trial {
        plan: trial.plan.clone(),
        about: trial.about.reason.clone(),
    }
}

impl TrialQueue for FollowUpQueue<'_> {
    type About = FollowUpReason;
    type Result = ExaminedTrial;

    fn next(&mut self) -> anyhow::Result<NextTrial<FollowUpReason>> {
        if let Some(request) = self.request() {
            return Ok(self.start(request));
        }
        let wrap = |Trial { plan, about }| Trial {
            plan,
            about: FollowUpReason {
                reason: about,
                purpose: Purpose::Campaign,
                programs: None,
                started: clock::now(),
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

    fn take_back(&mut self, trial: Trial<FollowUpReason>) {
        if let Purpose::Campaign = trial.about.purpose {
            self.campaign.take_back(of_campaign(&trial));
        }
    }

    fn binaries(trial: &Trial<FollowUpReason>) -> Option<&Programs> {
        trial.about.programs.as_ref()
    }

    fn awaited(trial: &Trial<FollowUpReason>) -> Option<&str> {
        match &trial.about.purpose {
            Purpose::Search(one) if one.may_end_early => Some(&one.id),
            _ => None,
        }
    }

    fn examine(trial: &Trial<FollowUpReason>, finished: FinishedTrial) -> ExaminedTrial {
        CampaignQueue::examine(&of_campaign(trial), finished)
    }

    fn name(trial: &Trial<FollowUpReason>) -> String {
        let name = CampaignQueue::name(&of_campaign(trial));
        match (&trial.about.programs, &trial.about.purpose) {
            (Some(_), _) => format!("on the previous build: {name}"),
            (None, Purpose::Comparison(_)) => format!("replay: {name}"),
            (None, _) => name,
        }
    }

    fn results(&self) -> String {
        self.campaign.results()
    }

    fn done(
        &mut self,
        trial: Trial<FollowUpReason>,
        examined: ExaminedTrial,
    ) -> anyhow::Result<()> {
        if let Purpose::Campaign = trial.about.purpose {
            let (known, took) = (
                self.campaign.listed.len(),
                clock::now() - trial.about.started,
            );
            let has_run = matches!(&examined, Ok(Some((record, _))) if record.is_decided());
            self.campaign.done(of_campaign(&trial), examined)?;
            if has_run {
                self.has_tested = true;
                self.searches.earn(took, self.campaign.listed.len() > known);
            }
        } else {
            self.followed_up(trial, examined)?;
        }
        // Without a previous build to preserve, even a campaign that is killed should leave its build.
        if self.has_tested && self.builds.previous.is_none() {
            self.builds.mark_tested();
        }
        self.update();
        Ok(())
    }
}
