//! Decides which finding to shrink next, and stores the results as reproducers.
//!
//! The worst findings get the most time, but each gets less the more it has had. A rare race therefore cannot keep the
//! others from getting their reproducers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use keyquake_plan::{Must, Plan};
use keyquake_results::{RunDir, write_atomically};
use keyquake_trials::examine::ExaminedTrial;
use keyquake_trials::progress::print_timestamped;
use keyquake_trials::{TrialOrigin, TrialRecord};

use super::life::FindingLives;
use super::{Purpose, Request, or_warn};
use crate::campaign::nightly::{CampaignQueue, TRIAL_OVERHEAD};
use crate::compare::samples::BuildSide;
use crate::findings::catch_up::WORK_DIR;
use crate::findings::class::reproduction;
use crate::findings::investigation::{Investigation, Presence, Reproducer};
use crate::findings::listed::{ListedFinding, without_duplicates};
use crate::findings::usage::KeptFiles;
use crate::repeat::kept_plan::as_comment;
use crate::repeat::needs::conditions;
use crate::repeat::observed::ObservedRun;
use crate::repeat::search::{MeasuredPlan, ReproducerSearch};

/// The time for shrinking, as a multiple of the time of the random trials. It grows from the first value to the second
/// as [`DRY_TRIALS`] of those pass without a new finding.
const SHARES: (f64, f64) = (1.0, 3.0);
const DRY_TRIALS: u32 = 20;
/// The seconds that a typical trial of a search takes.
const CREDIT_MIN: f64 = 25.0;
/// The seconds of trials that a typical search takes until it has a reproducer.
const TYPICAL_S: f64 = 300.0;
/// A finding at this position of the list gets half as much time as the first. Users read about that far, so the share
/// falls slowly before it, and quickly after it.
const HALF_RANK: f64 = 14.0;
/// The number of occurrences whose plans are compared with a finding's reproducers.
const OCCURRENCES: usize = 20;

pub(super) struct SearchTrial {
    pub id: String,
    pub may_end_early: bool,
    is_measuring: bool,
    /// The plan as the search knows it, before it was adapted to this campaign.
    plan: Plan,
    /// The invariant and the anomaly.
    what: String,
}

pub(super) struct Searches {
    /// The directory of the unfinished searches. They are a cache.
    dir: PathBuf,
    active: BTreeMap<String, ReproducerSearch>,
    /// The findings that had no occurrence left to start from, each with its number of occurrences then.
    exhausted: BTreeMap<String, usize>,
    /// The reproducers of which this campaign has stored a run.
    stored: Vec<Plan>,
    /// The seconds of trials that searches may still start.
    credit: f64,
    dry_trials: u32,
}

impl Searches {
    pub fn new(campaign: &CampaignQueue<'_>, lives: &FindingLives) -> Searches {
        let store = lives.investigations.dir.file_name().unwrap_or_default();
        let dir = campaign.results.join(WORK_DIR).join("searches").join(store);
        let read = |file: fs::DirEntry| {
            let id = file.file_name().to_str()?.strip_suffix(".json")?.to_owned();
            Some((
                id,
                serde_json::from_slice(&fs::read(file.path()).ok()?).ok()?,
            ))
        };
        Searches {
            active: fs::read_dir(&dir)
                .into_iter()
                .flatten()
                .flatten()
                .filter_map(read)
                .collect(),
            dir,
            exhausted: BTreeMap::new(),
            stored: Vec::new(),
            credit: 0.0,
            dry_trials: 0,
        }
    }

    /// Adds the share of a random trial that `took` this long.
    pub fn earn(&mut self, took: Duration, has_new_finding: bool) {
        self.dry_trials = if has_new_finding {
            0
        } else {
            DRY_TRIALS.min(self.dry_trials + 1)
        };
        let dryness = f64::from(self.dry_trials) / f64::from(DRY_TRIALS);
        self.credit += took.as_secs_f64() * (SHARES.0 + dryness * (SHARES.1 - SHARES.0));
    }

    /// Returns whether waiting longer would not improve a finding's first report.
    pub fn has_result(&self, listed: &ListedFinding) -> bool {
        self.exhausted.contains_key(&listed.finding.id)
            || listed.reproducer().is_some_and(|one| one.needs.is_some())
    }

    pub fn next(
        &mut self,
        campaign: &CampaignQueue<'_>,
        lives: &mut FindingLives,
        fits: impl Fn(&Plan) -> bool,
    ) -> Option<Request> {
        if self.credit < CREDIT_MIN {
            return None;
        }
        let mut ranked = without_duplicates(campaign.listed.iter().filter(|one| !one.is_fixed()));
        // The reproducer of a group's main finding serves the others too.
        ranked.retain(|one| {
            one.group
                .as_ref()
                .is_none_or(|group| group.id == one.finding.id)
                || one.reproducer().is_some()
        });
        ranked.sort_by_cached_key(|one| (!one.is_regression(), !one.is_open(), one.finding.rank()));
        let mut due = Vec::from_iter(
            (0..)
                .zip(ranked)
                .map(|(rank, one)| (self.cost(one, rank), one)),
        );
        due.sort_by(|(one, _), (other, _)| one.total_cmp(other));
        due.into_iter().find_map(|(_, listed)| {
            let (id, occurrence) = (&listed.finding.id, &listed.finding.occurrence);
            let side = side(listed, lives)?;
            let search = self.open(listed, campaign, lives)?;
            let state = search.state(id);
            let plan = state.next.filter(&fits)?;
            search.start(&plan);
            self.credit -= estimate(&plan);
            let trial = SearchTrial {
                id: id.clone(),
                // Only the final check can tell an outage from host load.
                may_end_early: !state.is_measuring && !occurrence.is_timing_related(),
                is_measuring: state.is_measuring,
                plan: plan.clone(),
                what: format!("{} {}", occurrence.invariant, occurrence.anomaly),
            };
            Some(Request {
                plan,
                purpose: Purpose::Search(Box::new(trial)),
                side,
                needs_isolation: false,
            })
        })
    }

    /// Returns the key by which findings take turns, lowest first.
    fn cost(&self, listed: &ListedFinding, rank: u32) -> f64 {
        let active = self.active.get(&listed.finding.id);
        let running = active.map_or(0, ReproducerSearch::running) as u64 * TRIAL_OVERHEAD.as_secs();
        let spent = listed.investigation.searched_s + active.map_or(0, |one| one.seconds) + running;
        let progress = match listed.reproducer() {
            // It is a few trials from a result, which may also make the searches of its group unnecessary.
            None if active.is_some_and(ReproducerSearch::has_just_reproduced) => 0.25,
            None => 1.0,
            Some(one) if !one.is_good() => 1.5,
            Some(one) if one.needs.is_none() => 3.0,
            Some(_) => 6.0,
        };
        (TYPICAL_S + spent as f64) * (1.0 + (f64::from(rank) / HALF_RANK).powi(4)) * progress
    }

    /// Returns the search of a finding, and starts one if an occurrence is left that no reproducer explains.
    fn open(
        &mut self,
        listed: &ListedFinding,
        campaign: &CampaignQueue<'_>,
        lives: &mut FindingLives,
    ) -> Option<&mut ReproducerSearch> {
        let (id, count) = (&listed.finding.id, listed.finding.count);
        if !self.active.contains_key(id) && self.exhausted.get(id) != Some(&count) {
            let investigation = lives.get(id).cloned().unwrap_or_default();
            match unexplained(listed, &investigation, campaign) {
                None => drop(self.exhausted.insert(id.clone(), count)),
                Some(run) => match or_warn(ReproducerSearch::new(&run, id)) {
                    Some(search) => drop(self.active.insert(id.clone(), search)),
                    None => lives.update(id, |one| _ = one.searched.insert(run.id().to_owned())),
                },
            }
        }
        self.active.get_mut(id)
    }

    /// Offers a plan to the searches for the other findings that its trial showed.
    fn share(&mut self, trial: &SearchTrial, record: &TrialRecord, lives: &FindingLives) {
        for (id, search) in &mut self.active {
            // A further search of a finding is for another cause, but the plan may show the known one.
            let is_first = !lives
                .investigations
                .reproducers(id)
                .iter()
                .any(Reproducer::is_good);
            if *id != trial.id && is_first && reproduction(record, id).is_some() {
                search.offer(&trial.plan);
            }
        }
    }

    /// Logs a trial. Returns the finding's ID if its run should be stored as that of a reproducer.
    pub fn done(
        &mut self,
        trial: SearchTrial,
        examined: &ExaminedTrial,
        took: Duration,
        lives: &mut FindingLives,
    ) -> Option<String> {
        let SearchTrial { id, plan, .. } = &trial;
        self.credit += estimate(plan) - took.as_secs_f64();
        let finished = examined.iter().flatten().next();
        if let Some((record, _)) = finished {
            self.share(&trial, record, lives);
        }
        let search = self.active.get_mut(id)?;
        search.end(plan);
        if matches!(examined, Ok(None)) {
            return None;
        }
        let shown = finished
            .filter(|(record, _)| reproduction(record, id).is_some())
            .map(|(_, dir)| {
                let observed =
                    RunDir::open(dir).and_then(|run| ObservedRun::read(&run, plan, id).ok());
                observed.unwrap_or_default().into_reproduction(plan)
            });
        let is_stored = shown.is_some() && trial.is_measuring && !self.stored.contains(plan);
        search.log(plan, finished.map(|(record, _)| record), shown);
        search.seconds += took.as_secs();
        let (state, path) = (search.state(id), self.dir.join(format!("{id}.json")));
        if let Some(best) = state.best {
            or_warn(publish(&trial, &search.origin, best, lives));
        }
        if state.is_done && search.running() == 0 {
            lives.update(id, |one| {
                one.searched.insert(search.origin.clone());
                one.searched_s += search.seconds;
            });
            drop_redundant(id, lives);
            self.active.remove(id);
            // A search that is left behind only ends again.
            _ = fs::remove_file(path);
        } else {
            let store = || {
                fs::create_dir_all(&self.dir)?;
                Ok(write_atomically(&path, &serde_json::to_vec(search)?)?)
            };
            or_warn(store());
        }
        self.stored.extend(is_stored.then(|| plan.clone()));
        is_stored.then_some(trial.id)
    }
}

fn estimate(plan: &Plan) -> f64 {
    (plan.time + TRIAL_OVERHEAD).as_secs_f64()
}

/// Returns the build on which to shrink a finding. Misses on a build that has fixed it would mislead the search.
fn side(listed: &ListedFinding, lives: &FindingLives) -> Option<BuildSide> {
    let is_present =
        listed.tonight > 0 || lives.presence(&listed.finding.id) == Some(&Presence::Present);
    if is_present || !lives.has_previous {
        return Some(BuildSide::Candidate);
    }
    listed.reproducer().is_none().then_some(BuildSide::Previous)
}

/// Returns the shortest run of a campaign that shows a finding, but lacks what each of its good reproducers needs.
fn unexplained(
    listed: &ListedFinding,
    investigation: &Investigation,
    campaign: &CampaignQueue<'_>,
) -> Option<RunDir> {
    let (finding, totals) = (&listed.finding, campaign.store.totals());
    // A finding that resists shrinking gets another attempt whenever its occurrences have doubled.
    if investigation.searched.len() > 1 + finding.count.max(1).ilog2() as usize {
        return None;
    }
    let rows = totals.rows.iter().rev().filter_map(|(id, row)| {
        let own = row
            .sightings
            .iter()
            .find(|one| *totals.classes.signature(one) == finding.signature)?;
        let key = totals.key(row);
        let is_usable = row.counts
            && (key.origin, &key.system) == (TrialOrigin::Campaign, &finding.system)
            && row
                .usage
                .is_some_and(|usage| usage.kept != KeptFiles::Report)
            && !investigation.searched.contains(id);
        is_usable.then(|| (row.plan, id, totals.classes.of(own).workload.as_deref()))
    });
    let mut rows = Vec::from_iter(rows.take(OCCURRENCES));
    rows.sort();
    let good = investigation.reproducers.iter().filter(|one| one.is_good());
    let needs = Vec::from_iter(good.filter_map(|one| one.needs.as_ref()));
    rows.into_iter().find_map(|(_, id, workload)| {
        let run = campaign.store.run(id)?;
        let has = conditions(&Plan::parse(&run.read_plan().ok()?).ok()?, workload);
        needs
            .iter()
            .all(|one| !one.conditions.is_subset(&has))
            .then_some(run)
    })
}

/// Stores the best plan of a search as a reproducer, in place of its earlier one.
fn publish(
    trial: &SearchTrial,
    origin: &str,
    best: MeasuredPlan,
    lives: &mut FindingLives,
) -> anyhow::Result<()> {
    let (id, mut plan) = (&trial.id, best.plan);
    let known = lives.investigations.reproducers(id);
    let earlier = known.iter().find(|one| one.origin == origin);
    let mut names = std::iter::once(format!("{id}.toml"))
        .chain((2..).map(|number| format!("{id}-{number}.toml")));
    let free = || names.find(|name| known.iter().all(|one| one.file != *name));
    let reproducer = Reproducer {
        file: earlier
            .map(|one| one.file.clone())
            .or_else(free)
            .unwrap_or_default(),
        origin: origin.to_owned(),
        time_s: plan.time.as_secs_f64(),
        frequency: best.frequency,
        needs: best.needs,
        companions: best.companions,
    };
    if earlier == Some(&reproducer) {
        return Ok(());
    }
    plan.must = Some(Must {
        show: id.clone(),
        what: trial.what.clone(),
        on: Vec::new(),
        valid_from: None,
        frequency: Some(best.frequency),
    });
    let comment = as_comment(&format!(
        "Reproduces {id}. Needs: {}.",
        reproducer.needs_text()
    ));
    lives
        .investigations
        .write(&reproducer.file, &format!("{comment}\n{}", plan.to_toml()?))?;
    match &reproducer.needs {
        Some(needs) => print_timestamped(format_args!("{id} needs {}", needs.text)),
        None if earlier.map(Reproducer::summary) == Some(reproducer.summary()) => {}
        None => print_timestamped(format_args!(
            "{id} has a reproducer ({})",
            reproducer.summary()
        )),
    }
    lives.update(id, |one| {
        one.reproducers.retain(|other| other.origin != origin);
        one.reproducers.push(reproducer);
        (one.reproducers).sort_by_key(|one| {
            (
                !one.is_good(),
                Reverse(one.frequency.shown()),
                one.time_s as u64,
            )
        });
    });
    Ok(())
}

/// Deletes each reproducer that needs everything that a better one needs.
fn drop_redundant(id: &str, lives: &mut FindingLives) {
    let all = lives.investigations.reproducers(id);
    let is_redundant = |(at, one): &(usize, &Reproducer)| {
        let mut better = all[..*at].iter().filter_map(|other| other.needs.as_ref());
        better.any(|other| {
            one.needs
                .as_ref()
                .is_none_or(|own| other.conditions.is_subset(&own.conditions))
        })
    };
    let files = BTreeSet::from_iter(
        all.iter()
            .enumerate()
            .filter(is_redundant)
            .map(|(_, one)| one.file.clone()),
    );
    lives.update(id, |one| {
        one.reproducers.retain(|one| !files.contains(&one.file))
    });
    for file in files {
        or_warn(fs::remove_file(lives.investigations.dir.join(file)).map_err(Into::into));
    }
}
