//! Reruns the reproducers on a changed build. An open finding is fixed only by a [`Proof`]. A fixed one is back as soon as
//! its reproducer shows it.

use std::collections::BTreeSet;
use std::time::Duration;

use keyquake_judge::Verdict;
use keyquake_plan::{Plan, Programs};
use keyquake_runner::HostSupport;
use keyquake_trials::clock;
use keyquake_trials::examine::ExaminedTrial;

use super::life::FindingLives;
use super::{Purpose, Request, or_warn};
use crate::campaign::nightly::CampaignQueue;
use crate::compare::samples::BuildSide;
use crate::findings::investigation::{Investigation, Presence};
use crate::findings::listed::ListedFinding;
use crate::proof::{ClaimResult, Proof, ProofSample, ProofTrial, RelatedPlans};
use crate::repeat::rate::enough;

/// The share of the campaign that rechecks may take. They run first, because they tell what has changed.
const TIME_SHARE: f64 = 1.0 / 3.0;

#[derive(Clone, Copy)]
pub(super) enum RecheckTrial {
    /// Looks for the return of a fixed finding.
    Return,
    Proof(ProofTrial),
}

pub(super) struct Rechecks {
    programs: Programs,
    host: HostSupport,
    left: Duration,
    /// The findings whose reproducers have been scheduled.
    scheduled: BTreeSet<String>,
    /// The remaining trials of the reproducers of fixed findings, the next one last.
    returns: Vec<(String, Plan)>,
    proof: Option<Proof>,
}

impl Rechecks {
    pub fn new(campaign: &CampaignQueue<'_>, programs: Programs, host: HostSupport) -> Rechecks {
        Rechecks {
            programs,
            host,
            left: campaign
                .until
                .saturating_duration_since(clock::now())
                .mul_f64(TIME_SHARE),
            scheduled: BTreeSet::new(),
            returns: Vec::new(),
            proof: None,
        }
    }

    pub fn next(&mut self, fits: impl Fn(&Plan) -> bool) -> Option<Request> {
        if self.left.is_zero() {
            return None;
        }
        let (trial, plan, side, needs_isolation) = match self.returns.pop_if(|(_, plan)| fits(plan))
        {
            Some((_, plan)) => (RecheckTrial::Return, plan, BuildSide::Candidate, false),
            None => {
                let (trial, plan) = self.proof.as_mut()?.next(fits)?;
                (
                    RecheckTrial::Proof(trial),
                    plan,
                    trial.side,
                    trial.needs_isolation,
                )
            }
        };
        Some(Request {
            plan,
            purpose: Purpose::Recheck(trial),
            side,
            needs_isolation,
        })
    }

    pub fn done(
        &mut self,
        trial: RecheckTrial,
        plan: &Plan,
        examined: &ExaminedTrial,
        took: Duration,
    ) {
        self.left = self.left.saturating_sub(took);
        if let (RecheckTrial::Proof(trial), Some(proof)) = (trial, &mut self.proof) {
            let sample =
                |(record, dir): (_, std::path::PathBuf)| ProofSample::read(plan, record, &dir);
            proof.record(
                trial,
                examined.clone().transpose().map(|one| one.map(sample)),
            );
        }
    }

    /// Returns whether a finding may be gone, but its proof is incomplete. A later campaign can finish it only with the
    /// same previous build.
    pub fn has_open(&self, lives: &FindingLives) -> bool {
        self.scheduled.iter().any(|id| {
            let is_open = matches!(lives.presence(id), Some(Presence::NotTested(_)));
            let result = self.proof.as_ref().and_then(|proof| proof.result(id));
            is_open && result.is_some_and(|result| result <= ClaimResult::Open)
        })
    }

    pub fn update(&mut self, campaign: &mut CampaignQueue<'_>, lives: &mut FindingLives) {
        if !lives.has_previous {
            return;
        }
        let known = campaign.known.read().clone();
        for listed in &campaign.listed {
            let id = &listed.finding.id;
            if matches!(
                lives.presence(id),
                Some(Presence::Present | Presence::Absent)
            ) || listed.tonight > 0
            {
                self.returns.retain(|(other, _)| other != id);
                self.proof.iter_mut().for_each(|proof| proof.withdraw(id));
                continue;
            }
            self.schedule(listed, campaign, lives);
            if lives.get(id).is_some_and(Investigation::is_fixed) {
                continue;
            }
            let Some(proof) = self
                .proof
                .as_ref()
                .filter(|proof| proof.result(id).is_some())
            else {
                lives.set_presence(id, Presence::NotTested("it has no reproducer".to_owned()));
                continue;
            };
            let mut report = proof.report(id);
            // The team has decided to live with an accepted finding.
            let is_accepted = |id: &str| {
                campaign
                    .listed
                    .iter()
                    .any(|one| one.finding.id == id && !one.is_open())
            };
            report.new.retain(|line| !is_accepted(&line.id));
            report.undecided.retain(|line| !is_accepted(&line.id));
            match report.verdict() {
                (Verdict::Valid, _) => {
                    let entries = known.findings.iter().filter(|entry| entry.id == *id);
                    let acceptances = entries.map(|entry| entry.reason()).collect();
                    lives.mark_fixed(id, proof, acceptances);
                }
                _ if proof.result(id) == Some(ClaimResult::Remains) => {
                    lives.set_presence(id, Presence::Present)
                }
                (_, reason) => lives.set_presence(id, Presence::NotTested(reason)),
            }
        }
    }

    fn schedule(
        &mut self,
        listed: &ListedFinding,
        campaign: &CampaignQueue<'_>,
        lives: &FindingLives,
    ) {
        let id = &listed.finding.id;
        let reproducers = lives.investigations.showing(id);
        if reproducers.is_empty() || !self.scheduled.insert(id.clone()) {
            return;
        }
        let plans = reproducers.iter().map(|one| {
            let mut plan = lives.investigations.plan(one)?;
            campaign.file.adapt(&mut plan);
            Ok((plan, one.frequency))
        });
        // A finding is not fixed while one of its reproducers cannot run.
        for (plan, frequency) in
            or_warn(plans.collect::<anyhow::Result<Vec<_>>>()).unwrap_or_default()
        {
            if lives.get(id).is_some_and(Investigation::is_fixed) {
                let trials = std::iter::repeat_n((id.clone(), plan), enough(frequency) as usize);
                self.returns.splice(..0, trials);
                continue;
            }
            if self.proof.is_none() {
                let totals = campaign.store.totals();
                self.proof =
                    or_warn(RelatedPlans::of(&plan, &self.programs, &self.host)).map(|related| {
                        Proof::new(related, 1, totals, &|row| row.started < campaign.began)
                    });
            }
            if let Some(proof) = &mut self.proof {
                proof.add_claim(id, plan, Some(frequency), 0);
            }
        }
    }
}
