//! Runs `on-new` once for each group of findings, as soon as it has a reproducer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use keyquake_trials::clock;

use super::life::FindingLives;
use crate::campaign::nightly::CampaignQueue;
use crate::findings::investigation::Notification;
use crate::findings::listed::{ListedFinding, ListedGroup, without_duplicates};

/// How long a notification waits for a reproducer.
const WAIT_MAX: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub(super) struct Notifications {
    /// When this campaign announced each finding.
    since: BTreeMap<String, Instant>,
}

impl Notifications {
    /// Stores that a notification is due for each newly announced finding. If the campaign is killed, the next one
    /// sends it.
    pub fn collect(&mut self, campaign: &CampaignQueue<'_>, lives: &mut FindingLives) {
        for id in campaign.new_findings.to_notify() {
            if !self.since.contains_key(id) {
                self.since.insert(id.clone(), clock::now());
                lives.update(id, |one| one.notification = Notification::Waiting);
            }
        }
    }

    pub fn overdue(&self) -> BTreeSet<String> {
        let late = self
            .since
            .iter()
            .filter(|(_, since)| clock::now() - **since >= WAIT_MAX);
        late.map(|(id, _)| id.clone()).collect()
    }

    /// Notifies of each group whose main finding `is_ready`. The other members keep waiting, because experiments may
    /// yet separate them from it.
    pub fn send(
        campaign: &CampaignQueue<'_>,
        lives: &mut FindingLives,
        is_ready: impl Fn(&ListedFinding) -> bool,
    ) {
        let open = campaign
            .listed
            .iter()
            .filter(|one| one.is_open() && !one.is_fixed());
        for ListedGroup { members } in ListedGroup::all(without_duplicates(open)) {
            let has = |state| {
                members.iter().any(|one| {
                    lives
                        .get(&one.finding.id)
                        .is_some_and(|one| one.notification == state)
                })
            };
            let is_main = |one: &&&ListedFinding| {
                one.group
                    .as_ref()
                    .is_some_and(|group| group.id == one.finding.id)
            };
            let main = members.iter().find(is_main).unwrap_or(&members[0]);
            if has(Notification::Waiting)
                && !has(Notification::Sent)
                && is_ready(main)
                && campaign
                    .new_findings
                    .notify(main, &members, campaign.results)
            {
                lives.update(&main.finding.id, |one| {
                    one.notification = Notification::Sent
                });
            }
        }
    }
}
