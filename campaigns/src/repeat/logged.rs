//! Lets a search that blocks on its trials run between the trials of a campaign, and continue on another night.
//!
//! The search is deterministic. It is therefore restarted after each trial, and gets the logged results again. Where the
//! log ends, [`LoggedTrials`] fails, and remembers which plans were wanted.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use keyquake_findings::stable_hash;
use keyquake_plan::Plan;
use serde::{Deserialize, Serialize};

use super::observed::Reproduction;
use super::rate::Tally;
use super::trials::{NeedsMore, PlanRunner};

#[derive(Serialize, Deserialize)]
pub(super) struct LoggedTrial {
    /// The [`digest`] of the plan.
    pub plan: u64,
    /// `None` if the trial did not show the finding.
    pub reproduction: Option<Reproduction>,
    /// The IDs of all findings that it showed.
    pub found: BTreeSet<String>,
}

pub(super) struct LoggedTrials<'a> {
    log: &'a [LoggedTrial],
    /// The plans of the trials that are not in the log yet.
    running: &'a [u64],
    /// How many trials of each plan the search has seen.
    used: RefCell<BTreeMap<u64, usize>>,
    /// Set once the log has ended. It is `Some(None)` if the running trials may be enough.
    pub wanted: Cell<Option<Option<Plan>>>,
}

pub(super) fn digest(plan: &Plan) -> u64 {
    stable_hash(plan.to_toml().unwrap_or_default().as_bytes())
}

impl<'a> LoggedTrials<'a> {
    pub fn new(log: &'a [LoggedTrial], running: &'a [u64]) -> Self {
        LoggedTrials {
            log,
            running,
            used: RefCell::default(),
            wanted: Cell::default(),
        }
    }

    /// Lets the search use the earlier trials of each plan again.
    pub fn rewind(&self) {
        self.used.take();
    }

    /// Returns the trials of a plan that the search has seen.
    pub fn used(&self, plan: &Plan) -> Vec<&'a LoggedTrial> {
        let plan = digest(plan);
        let count = self.used.borrow().get(&plan).copied().unwrap_or(0);
        Vec::from_iter(self.of(plan).take(count))
    }

    fn of(&self, plan: u64) -> impl Iterator<Item = &'a LoggedTrial> {
        self.log.iter().filter(move |one| one.plan == plan)
    }
}

impl PlanRunner for &LoggedTrials<'_> {
    fn run(&mut self, plans: &[Plan], needs_more: &NeedsMore) -> anyhow::Result<Vec<Tally>> {
        let (mut tallies, mut open) = (Vec::new(), Vec::new());
        for plan in plans {
            let (key, mut used) = (digest(plan), self.used.borrow_mut());
            let used = used.entry(key).or_default();
            let (mut tally, mut left) = (Tally::default(), self.of(key).skip(*used));
            while needs_more(tally, 0) {
                let Some(trial) = left.next() else {
                    let running = self.running.iter().filter(|other| **other == key).count() as u32;
                    open.push((plan, tally, running));
                    break;
                };
                *used += 1;
                tally.trials += 1;
                tally.shown += u32::from(trial.reproduction.is_some());
            }
            tallies.push(tally);
        }
        let due = open
            .iter()
            .filter(|(_, tally, running)| needs_more(*tally, *running));
        let next = due.min_by_key(|(_, tally, running)| tally.trials + running);
        self.wanted
            .set((!open.is_empty()).then(|| next.map(|(plan, ..)| (*plan).clone())));
        ensure!(open.is_empty(), "the search needs more trials");
        Ok(tallies)
    }

    fn is_exhausted(&self) -> bool {
        false
    }

    fn reproductions(&self, plan: &Plan) -> Vec<Reproduction> {
        let used = self.used(plan).into_iter();
        used.filter_map(|one| one.reproduction.clone()).collect()
    }
}
