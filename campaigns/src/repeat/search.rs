//! A campaign's search for the reproducer of one finding, starting from one occurrence.
//!
//! It measures the best candidate as soon as that is short, so that most findings have a plan after ten trials. It
//! shrinks that plan further only if it is large or has an entry that the finding does not need. It ends by establishing
//! the needs.
//!
//! On a store with many bugs, another bug often strikes first in every candidate of one occurrence. A search whose first
//! candidates fail therefore takes *leads*: the plans in which other searches have seen its finding. The candidates of
//! other occurrences are no leads, because they nearly always fail too.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::slice::from_ref;
use std::time::Duration;

use keyquake_plan::{Frequency, Plan};
use keyquake_results::RunDir;
use keyquake_trials::TrialRecord;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use super::candidates::candidates;
use super::logged::{LoggedTrial, LoggedTrials, digest};
use super::needs::{establish, needed_entries};
use super::observed::{ObservedRun, Reproduction, typical_progress, with_progress};
use super::rate::Tally;
use super::shrink::{ShrinkEffort, Shrinking};
use crate::findings::investigation::{ReproducerNeeds, SHORT};

/// The number of new trials that measure a plan. Those that led to its choice overestimate its rate.
const MEASURED: u32 = 5;
/// A measurement is abandoned after this many misses without a reproduction.
const MISSES_MAX: u32 = 3;
/// A plan with more entries is shrunk before each of them is tested.
const ENTRIES_MAX: usize = 4;
/// The most leads of one search. Each that fails costs one or two trials.
const LEADS_MAX: usize = 10;
/// A lead must last at most this share of the shortest plan that has shown the finding.
const LEAD_TIME: f64 = 0.75;

#[derive(Serialize, Deserialize)]
pub struct ReproducerSearch {
    /// The ID of the run whose plan is shrunk.
    pub origin: String,
    /// The total duration of the trials.
    pub seconds: u64,
    plan: TomlPlan,
    candidates: Vec<Vec<TomlPlan>>,
    /// The latest comes first.
    leads: Vec<TomlPlan>,
    log: Vec<LoggedTrial>,
    #[serde(skip)]
    running: Vec<u64>,
}

/// A plan that is stored as the text of its file.
struct TomlPlan(Plan);

impl Serialize for TomlPlan {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0.to_toml().map_err(ser::Error::custom)?)
    }
}

impl<'de> Deserialize<'de> for TomlPlan {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let plan = Plan::parse(&String::deserialize(deserializer)?);
        plan.map(TomlPlan).map_err(de::Error::custom)
    }
}

/// A plan that has shown the finding in new trials.
pub struct MeasuredPlan {
    pub plan: Plan,
    pub frequency: Frequency,
    pub needs: Option<ReproducerNeeds>,
    /// See [`Reproducer::companions`](crate::findings::investigation::Reproducer::companions).
    pub companions: BTreeSet<String>,
}

pub struct SearchState {
    pub best: Option<MeasuredPlan>,
    pub is_done: bool,
    /// The plan of the next trial, unless the running ones may be enough.
    pub next: Option<Plan>,
    /// Whether that trial measures a reproducer, and so must run to its end.
    pub is_measuring: bool,
}

impl ReproducerSearch {
    pub fn new(run: &RunDir, finding: &str) -> anyhow::Result<ReproducerSearch> {
        let plan = Plan::parse(&run.read_plan()?)?;
        let observed = ObservedRun::read(run, &plan, finding)?;
        let plan = with_progress(Plan { must: None, ..plan }, observed.progress.as_ref());
        Ok(ReproducerSearch::of(
            run.id(),
            candidates(&plan, &observed),
            plan,
        ))
    }

    fn of(origin: &str, candidates: Vec<Vec<Plan>>, plan: Plan) -> ReproducerSearch {
        ReproducerSearch {
            origin: origin.to_owned(),
            seconds: 0,
            plan: TomlPlan(plan),
            candidates: (candidates.into_iter())
                .map(|tier| tier.into_iter().map(TomlPlan).collect())
                .collect(),
            leads: Vec::new(),
            log: Vec::new(),
            running: Vec::new(),
        }
    }

    /// Adds a plan that has shown the finding in another search, unless this one has a plan that is about as short.
    pub fn offer(&mut self, plan: &Plan) {
        let reproduced = self
            .log
            .iter()
            .filter_map(|one| one.reproduction.as_ref()?.ended_at);
        let shortest = reproduced.fold(self.plan.0.time, Duration::min);
        // Its own candidates have fewer unrelated entries, so they run first.
        let is_stuck =
            self.log.len() >= self.candidates.first().map_or(0, Vec::len) && shortest > SHORT;
        // The plans of another search differ only slightly, so one of them is tried before the next is taken.
        let untried = self.leads.first().filter(|lead| {
            let key = digest(&lead.0);
            self.log.iter().all(|one| one.plan != key)
        });
        let rival = untried.map_or(shortest, |lead| lead.0.time);
        if is_stuck
            && plan.time <= rival.mul_f64(LEAD_TIME)
            && self.leads.len() < LEADS_MAX
            && self.leads.iter().all(|lead| lead.0 != *plan)
        {
            self.leads.insert(0, TomlPlan(plan.clone()));
        }
    }

    pub fn running(&self) -> usize {
        self.running.len()
    }

    pub fn has_just_reproduced(&self) -> bool {
        self.log
            .last()
            .is_some_and(|one| one.reproduction.is_some())
    }

    pub fn start(&mut self, plan: &Plan) {
        self.running.push(digest(plan));
    }

    /// Ends a trial that was started. Unless it was stopped, its result must be logged too.
    pub fn end(&mut self, plan: &Plan) {
        let plan = digest(plan);
        if let Some(at) = self.running.iter().position(|other| *other == plan) {
            self.running.swap_remove(at);
        }
    }

    /// Logs a result. A simplified plan may be unable to start, so a trial without a record is a miss.
    pub fn log(
        &mut self,
        plan: &Plan,
        record: Option<&TrialRecord>,
        reproduction: Option<Reproduction>,
    ) {
        let found = record.into_iter().flat_map(TrialRecord::all_occurrences);
        self.log.push(LoggedTrial {
            plan: digest(plan),
            reproduction,
            found: found.map(|one| one.signature.id()).collect(),
        });
    }

    pub fn state(&self, finding: &str) -> SearchState {
        let trials = LoggedTrials::new(&self.log, &self.running);
        let (mut best, is_measuring) = (None, Cell::new(false));
        // The only error is the end of the log.
        let is_done = self.advance(&trials, &mut best, &is_measuring).is_ok();
        if let Some(best) = &mut best {
            let misses = self.log.iter().filter(|one| one.reproduction.is_none());
            let apart = BTreeSet::from_iter(misses.flat_map(|one| &one.found));
            best.companions
                .retain(|id| id != finding && !apart.contains(id));
        }
        SearchState {
            best,
            is_done,
            next: trials.wanted.take().flatten(),
            is_measuring: is_measuring.get(),
        }
    }

    fn advance(
        &self,
        trials: &LoggedTrials<'_>,
        best: &mut Option<MeasuredPlan>,
        is_measuring: &Cell<bool>,
    ) -> anyhow::Result<()> {
        let mut shrinking = Shrinking {
            trials: &mut { trials },
            plan: self.plan.0.clone(),
            tally: Tally::default(),
            runs: Vec::new(),
            effort: ShrinkEffort::BRIEF,
            is_exact: false,
            on_shrunk: &|_| {},
        };
        let plans = |tier: &Vec<TomlPlan>| Vec::from_iter(tier.iter().map(|one| one.0.clone()));
        if !shrinking.follow(plans(&self.leads))? {
            trials.rewind();
            shrinking.choose_start(self.candidates.iter().map(plans).collect())?;
        }
        if shrinking.tally.shown == 0 {
            return Ok(());
        }
        shrinking.shorten_to(SHORT)?;
        *best = measure(&mut shrinking, trials, is_measuring)?;
        let Some(best) = best else {
            return Ok(());
        };
        let mut plan = shrinking.plan.clone();
        let is_large =
            plan.time > SHORT || plan.faults.len() > ENTRIES_MAX || plan.workloads.len() > 1;
        if is_large || needed_entries(shrinking.trials, &plan, best.frequency)?.contains(&false) {
            trials.rewind();
            shrinking.refine()?;
            if shrinking.plan != plan
                && let Some(smaller) = measure(&mut shrinking, trials, is_measuring)?
                && smaller.frequency.shown() >= best.frequency.shown().min(MEASURED.div_ceil(2))
            {
                (plan, *best) = (shrinking.plan.clone(), smaller);
            }
        }
        trials.rewind();
        best.needs = Some(establish(shrinking.trials, &plan, best.frequency)?);
        Ok(())
    }
}

/// Measures the plan that a search has arrived at. Returns `None` if it does not show the finding.
fn measure(
    shrinking: &mut Shrinking<'_>,
    trials: &LoggedTrials<'_>,
    is_measuring: &Cell<bool>,
) -> anyhow::Result<Option<MeasuredPlan>> {
    let plan = with_progress(shrinking.plan.clone(), typical_progress(&shrinking.runs));
    let needs_more = |tally: Tally, running| {
        tally.trials + running
            < if tally.shown == 0 {
                MISSES_MAX
            } else {
                MEASURED
            }
    };
    is_measuring.set(true);
    shrinking.tally = shrinking.trials.run(from_ref(&plan), &needs_more)?[0];
    is_measuring.set(false);
    let shown = trials
        .used(&plan)
        .into_iter()
        .filter(|one| one.reproduction.is_some());
    let common = shown
        .map(|one| one.found.clone())
        .reduce(|common, found| &common & &found);
    let frequency = shrinking.tally.frequency().filter(|one| one.shown() > 0);
    Ok(frequency.map(|frequency| MeasuredPlan {
        plan,
        frequency,
        needs: None,
        // A frequent bug is in one or two trials by chance.
        companions: common.filter(|_| frequency.shown() > 2).unwrap_or_default(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::findings::tracked::tests::{signature, trial};

    /// Searches a store whose `bug` and `echo` need a kill and keys, and whose `noise` needs only keys. The search is
    /// stored and read again after every trial.
    #[test]
    fn finds_the_needs_and_the_companions_across_restarts() {
        let plan = Plan::parse(
            r#"
            format = 1
            seed = 1
            time = "40s"
            cluster = { system = "reference", nodes = 3, encryption = "raft", snapshot-every = 100 }
            workloads = [{ name = "register" }, { name = "append" }]
            faults = [
              { at = "2s", for = "1s", fault = "pause", target = "n2" },
              { at = "12s", for = "1s", fault = "kill", target = "n1" },
              { at = "30s", fault = "admin", call = "rotate-storage" },
            ]"#,
        )
        .unwrap();
        let (mut search, id) = (
            ReproducerSearch::of("1", Vec::new(), plan),
            signature("bug").id(),
        );
        while let Some(plan) = search.state(&id).next {
            let has_keys = plan.cluster.encryption != keyquake_plan::Encryption::Off;
            let has_bug = has_keys && plan.faults.iter().any(|one| one.kind.name == "kill");
            let found =
                &["noise", "bug", "echo"][..usize::from(has_keys) + 2 * usize::from(has_bug)];
            search.log(
                &plan,
                Some(&trial("2", found)),
                has_bug.then(Reproduction::default),
            );
            search = serde_json::from_str(&serde_json::to_string(&search).unwrap()).unwrap();
            assert!(search.log.len() < 100);
        }
        let state = search.state(&id);
        let best = state.best.unwrap();
        assert!(state.is_done && best.plan.time <= SHORT);
        assert_eq!(best.frequency, Frequency::new(5, 5).unwrap());
        assert_eq!(best.needs.unwrap().text, "kill, with keys; any workload");
        assert_eq!(best.companions, [signature("echo").id()].into());
    }

    fn lasting(seconds: u32) -> Plan {
        let text = format!(
            "format = 1\nseed = 1\ntime = '{seconds}s'\n\
             cluster = {{ system = 'reference', nodes = 3 }}\nworkloads = [{{ name = 'register' }}]"
        );
        Plan::parse(&text).unwrap()
    }

    /// Returns the number of trials to the first reproducer, if only the plan of this duration shows the finding. The
    /// candidates last 7, 8 and then 50 s, and a plan of 12 s is offered after every trial.
    fn trials_to_find(seconds: u32) -> usize {
        let candidates = vec![vec![lasting(7), lasting(8)], vec![lasting(50)]];
        let mut search = ReproducerSearch::of("1", candidates, lasting(60));
        loop {
            let state = search.state("F-bug");
            if let Some(best) = state.best {
                assert_eq!(best.plan, lasting(seconds));
                return search.log.len();
            }
            let plan = state.next.expect("the search continues");
            let reproduction = (plan == lasting(seconds)).then(|| Reproduction {
                ended_at: Some(plan.time),
                ..Reproduction::default()
            });
            search.log(&plan, None, reproduction);
            search.offer(&lasting(12));
        }
    }

    #[test]
    fn follows_a_lead_only_if_its_own_candidates_fail() {
        // One miss, a sample of three and the measurement.
        assert_eq!(trials_to_find(8), 9);
        // Two misses, two confirmations and the measurement.
        assert_eq!(trials_to_find(12), 9);
        assert!(trials_to_find(50) < 16);
    }
}
