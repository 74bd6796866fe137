//! Replays the findings that no earlier build has shown on both builds, to find the regressions among them.

use std::time::{Duration, Instant};

use keyquake_plan::Plan;
use keyquake_trials::clock;
use keyquake_trials::examine::ExaminedTrial;
use keyquake_trials::progress::print_timestamped;

use super::{Purpose, Request};
use crate::campaign::nightly::CampaignQueue;
use crate::findings::origin::FindingOrigin;
use crate::regressions::builds::KeptBuilds;
use crate::regressions::suspects::{ComparisonTrial, Suspects};

/// Replays may use this share of the elapsed time. Pacing them leaves time for a severe finding that appears late.
const TIME_SHARE: f64 = 1.0 / 3.0;

pub(super) struct Comparisons {
    suspects: Suspects,
    began: Instant,
    spent: Duration,
}

impl Comparisons {
    pub fn new() -> Comparisons {
        Comparisons {
            suspects: Suspects::new(),
            began: clock::now(),
            spent: Duration::ZERO,
        }
    }

    pub fn next(
        &mut self,
        campaign: &CampaignQueue<'_>,
        fits: impl Fn(&Plan) -> bool,
    ) -> Option<Request> {
        if self.spent >= (clock::now() - self.began).mul_f64(TIME_SHARE) {
            return None;
        }
        let (trial, plan) = self
            .suspects
            .next(|id, plan| fits(plan) && is_open(campaign, id))?;
        Some(Request {
            plan,
            purpose: Purpose::Comparison(trial),
            side: trial.side,
            needs_isolation: trial.needs_isolation,
        })
    }

    pub fn done(&mut self, trial: ComparisonTrial, examined: &ExaminedTrial, took: Duration) {
        self.spent += took;
        match examined {
            Ok(None) => {}
            Err(error) => self
                .suspects
                .abandon(trial, format!("a replay failed to run: {error}")),
            Ok(Some((record, _))) => self.suspects.record(trial, record),
        }
    }

    pub fn has_open(&self, campaign: &CampaignQueue<'_>) -> bool {
        self.suspects.has_open(|id| is_open(campaign, id))
    }

    /// Starts comparing the open findings that campaigns have first shown since the previous build was tested. Returns
    /// whether the results have changed.
    pub fn update(&mut self, campaign: &mut CampaignQueue<'_>, builds: &KeptBuilds) -> bool {
        let Some(previous) = &builds.previous else {
            return false;
        };
        for finding in campaign
            .listed
            .iter()
            .filter(|one| one.is_open())
            .map(|one| &one.finding)
        {
            // If the run has been deleted, the finding's next occurrence is used.
            let id = finding.trials.last().unwrap_or(&finding.shortest);
            if finding.first >= previous.tested_until
                && finding.first_in_campaign.is_some()
                && !self.suspects.has(&finding.id)
                && let Some(trial) = campaign.store.record(id)
                && let Some(occurrence) = trial.find(&finding.id)
                && let Some(run) = campaign.store.run(id)
                && let Ok(plan) = Plan::read(&run.plan())
            {
                self.suspects.add(occurrence, &trial, plan);
            }
        }
        let comparisons = self.suspects.comparisons(previous.is_exact);
        for (id, one) in &comparisons {
            let before = campaign.notes.comparisons.get(id).map(|old| old.result);
            if one.result != FindingOrigin::Undecided && before != Some(one.result) {
                print_timestamped(format_args!("{id}: {one}"));
            }
        }
        comparisons != std::mem::replace(&mut campaign.notes.comparisons, comparisons.clone())
    }
}

fn is_open(campaign: &CampaignQueue<'_>, id: &str) -> bool {
    (campaign.listed.iter()).any(|one| one.finding.id == id && one.is_open() && !one.is_fixed())
}
