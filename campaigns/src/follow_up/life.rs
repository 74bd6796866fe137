//! Records in the investigations whether each finding is present, fixed or back.

use std::collections::BTreeSet;

use keyquake_trials::progress::{print_timestamped, warn};
use keyquake_trials::{TrialRecord, clock};

use super::or_warn;
use crate::campaign::build_change::BuildChange;
use crate::campaign::nightly::CampaignQueue;
use crate::findings::class::reproduction;
use crate::findings::investigation::{
    BuildCheck, Investigation, Investigations, NamedBuild, Presence, ProvenFix,
};
use crate::proof::Proof;
use crate::regressions::builds::KeptBuilds;

pub(super) struct FindingLives {
    pub investigations: Investigations,
    pub build: NamedBuild,
    /// Whether there is a different previous build.
    pub has_previous: bool,
    /// Whether an equal key implies an equal build.
    is_identified: bool,
    digests: BTreeSet<String>,
    has_changes: bool,
}

impl FindingLives {
    pub fn open(
        campaign: &CampaignQueue<'_>,
        builds: &KeptBuilds,
        name: Option<&str>,
    ) -> FindingLives {
        let investigations =
            Investigations::of_results(campaign.results, campaign.file.system.as_str());
        for error in &investigations.damaged {
            warn(format_args!(
                "{error}; its finding counts as open, and is shrunk again"
            ));
        }
        FindingLives {
            investigations,
            build: builds.named(name),
            has_previous: builds.previous.is_some(),
            is_identified: builds.change != BuildChange::Unknown,
            digests: builds.digests().map(str::to_owned).collect(),
            has_changes: false,
        }
    }

    pub fn get(&self, id: &str) -> Option<&Investigation> {
        self.investigations.all.get(id)
    }

    pub fn update(&mut self, id: &str, edit: impl FnOnce(&mut Investigation)) {
        self.has_changes |= or_warn(self.investigations.update(id, edit)) == Some(true);
    }

    pub fn take_changes(&mut self) -> bool {
        std::mem::take(&mut self.has_changes)
    }

    /// Returns what is known about a finding on the current build.
    pub fn presence(&self, id: &str) -> Option<&Presence> {
        let check = self.get(id)?.check.as_ref()?;
        (check.build.key == self.build.key).then_some(&check.result)
    }

    pub fn set_presence(&mut self, id: &str, result: Presence) {
        let check = BuildCheck {
            build: self.build.clone(),
            result,
        };
        self.update(id, |one| one.check = Some(check));
    }

    /// Records the findings that the campaign's trials show.
    pub fn observe(&mut self, campaign: &CampaignQueue<'_>) {
        for listed in &campaign.listed {
            let id = &listed.finding.id;
            let fix = self.get(id).and_then(|one| one.fix.as_ref());
            let shows = |trial: &TrialRecord| {
                let is_other =
                    |digest: &str| fix.is_some_and(|fix| fix.other_builds.contains(digest));
                trial.note.counts
                    && reproduction(trial, id).is_some()
                    && !trial.digests().any(is_other)
            };
            if self.presence(id) == Some(&Presence::Present) || !campaign.trials.values().any(shows)
            {
                continue;
            }
            if let Some(fix) = fix.filter(|fix| fix.returned.is_none()) {
                let is_refuted = fix.build.key == self.build.key && self.is_identified;
                let returned = Some((self.build.name.clone(), clock::timestamp()));
                if is_refuted {
                    print_timestamped(format_args!(
                        "{id} is not fixed after all: it has occurred on the same build"
                    ));
                }
                self.update(id, |one| {
                    one.fix = one
                        .fix
                        .take()
                        .filter(|_| !is_refuted)
                        .map(|fix| ProvenFix { returned, ..fix });
                });
            }
            // A finding that is new in this campaign is not "still" present.
            if self.has_previous && !listed.is_new
                || self.get(id).is_some_and(|one| one.check.is_some())
            {
                self.set_presence(id, Presence::Present);
            }
        }
    }

    pub fn mark_fixed(&mut self, id: &str, proof: &Proof, acceptances: BTreeSet<String>) {
        let tested = BTreeSet::from_iter(proof.candidate_digests());
        let others = self
            .digests
            .iter()
            .filter(|digest| !tested.contains(digest.as_str()));
        let fix = ProvenFix {
            build: self.build.clone(),
            at: clock::timestamp(),
            other_builds: others.cloned().collect(),
            acceptances,
            is_conclusive: proof.is_conclusive(id),
            returned: None,
        };
        print_timestamped(format_args!("{id} is fixed in {}", self.build.name));
        self.update(id, |one| one.fix = Some(fix));
        self.set_presence(id, Presence::Absent);
    }
}
