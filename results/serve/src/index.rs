//! An in-memory index of all runs in a results directory. A run is reloaded only when its files change.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use keyquake_campaigns::findings::store::WORK_DIR;
use keyquake_judge::{Judgement, Verdict};
use keyquake_results::{RunDir, RunInfo, Runs};
use keyquake_runner::with_causes;
use keyquake_trials::TrialRecord;
use keyquake_trials::ledger::Ledger;
use keyquake_trials::read::read_trial;
use rayon::prelude::*;
use serde::Deserialize;

use super::facet::Facet;
use super::files::ResultsDir;

/// The data about a run that is needed for lists, filters and findings.
pub struct IndexedRun {
    pub dir: RunDir,
    pub verdict: Option<Verdict>,
    /// `None` if `run.json` can't be read.
    pub info: Option<RunInfo>,
    pub has_data: bool,
    pub facets: BTreeSet<(Facet, String)>,
    /// The searchable text, in lowercase.
    pub text: String,
    /// `None` if the run has no verdict, or its trial record has not been loaded yet.
    pub trial: Option<TrialRecord>,
    /// The error that prevented part of the run from being read.
    pub problem: Option<String>,
    /// Whether the run contains a symbolic link to a location outside the results directory. If so, none of its files
    /// are read.
    has_unsafe_link: bool,
}

impl IndexedRun {
    pub fn id(&self) -> &str {
        self.dir.id()
    }

    pub fn values(&self, facet: Facet) -> impl Iterator<Item = &str> {
        let own = self.facets.iter().filter(move |(own, _)| *own == facet);
        own.map(|(_, value)| value.as_str())
    }
}

/// The modification times of a run's directory and files. Files are replaced by renaming, which also updates the
/// directory's modification time.
type Version = [Option<SystemTime>; 3];

/// A cached run.
struct Known {
    version: Version,
    run: Arc<IndexedRun>,
    /// Whether an attempt to load the run's trial record has finished, so that it is not repeated.
    is_complete: bool,
}

pub struct RunIndex {
    results: Arc<ResultsDir>,
    runs: BTreeMap<String, Known>,
    /// The trial records in the ledger, including those of deleted runs.
    recorded: BTreeMap<String, TrialRecord>,
}

/// The fields of a plan that runs are filtered by. They exist in every version of the plan format.
#[derive(Default, Deserialize)]
struct PlanFacets {
    #[serde(default)]
    workloads: Vec<WorkloadFacet>,
    #[serde(default)]
    faults: Vec<FaultFacet>,
}

#[derive(Deserialize)]
struct WorkloadFacet {
    name: String,
}

#[derive(Deserialize)]
struct FaultFacet {
    fault: String,
    /// The name of the admin request, if this is an operator step that sends one.
    call: Option<String>,
}

impl RunIndex {
    pub fn new(results: Arc<ResultsDir>) -> RunIndex {
        let ledger = results.path().join(WORK_DIR).join("ledger.redb");
        let recorded = if ledger.exists() {
            Ledger::read_unlocked(&ledger)
        } else {
            Ok(BTreeMap::new())
        };
        RunIndex {
            results,
            runs: BTreeMap::new(),
            recorded: recorded.unwrap_or_else(|error| {
                eprintln!(
                    "warning: {}; reading each run individually instead",
                    with_causes(&error)
                );
                BTreeMap::new()
            }),
        }
    }

    /// Returns the runs, oldest first.
    pub fn runs(&self) -> impl DoubleEndedIterator<Item = &Arc<IndexedRun>> {
        self.runs.values().map(|known| &known.run)
    }

    /// Returns the ledger's records of deleted runs.
    pub fn removed(&self) -> impl Iterator<Item = &TrialRecord> {
        let recorded = self.recorded.iter();
        let removed = recorded.filter(|(id, _)| !self.runs.contains_key(*id));
        removed.map(|(_, trial)| trial)
    }

    /// Reloads the runs that have changed, and returns whether there were any changes. Trial records that are not in
    /// the ledger are loaded later by [`Self::complete`].
    pub fn refresh(&mut self) -> anyhow::Result<bool> {
        let dirs = Runs::at(self.results.path()).dirs()?;
        let versions = dirs.into_par_iter().map(|run| (version(&run), run));
        let mut changed: Vec<(Version, RunDir)> = versions.collect();
        let all: BTreeSet<String> = changed.iter().map(|(_, run)| run.id().to_owned()).collect();
        let before = self.runs.len();
        self.runs.retain(|id, _| all.contains(id));
        let is_less = self.runs.len() < before;
        changed.retain(|(version, run)| {
            let known = self.runs.get(run.id());
            known.is_none_or(|known| known.version != *version)
        });
        let read = changed.into_par_iter().map(|(version, dir)| {
            let run = self.read(dir);
            let is_complete = run.trial.is_some() || run.has_unsafe_link;
            let run = Arc::new(run);
            Known {
                version,
                run,
                is_complete,
            }
        });
        let read: Vec<Known> = read.collect();
        let is_changed = is_less || !read.is_empty();
        let read = read
            .into_iter()
            .map(|known| (known.run.id().to_owned(), known));
        self.runs.extend(read);
        Ok(is_changed)
    }

    /// Returns the number of runs whose trial record has not been loaded yet.
    pub fn incomplete(&self) -> usize {
        let incomplete = self.runs.values().filter(|known| !known.is_complete);
        incomplete.count()
    }

    /// Loads the trial records that are not in the ledger, which requires reading their histories.
    pub fn complete(&mut self) {
        let incomplete = self.runs.par_iter_mut().map(|(_, known)| known);
        incomplete
            .filter(|known| !known.is_complete)
            .for_each(|known| {
                known.is_complete = true;
                let trial = read_trial(&known.run.dir).map_err(|error| with_causes(&error));
                let run = &known.run;
                known.run = Arc::new(IndexedRun {
                    dir: run.dir.clone(),
                    info: run.info.clone(),
                    facets: run.facets.clone(),
                    text: run.text.clone(),
                    problem: run.problem.clone().or(trial.as_ref().err().cloned()),
                    trial: trial.ok().flatten(),
                    ..**run
                });
            });
    }

    fn read(&self, dir: RunDir) -> IndexedRun {
        let mut problem = None;
        let mut note = |error: anyhow::Error| {
            problem.get_or_insert(with_causes(&error));
        };
        if let Err(error) = self.results.check(&dir) {
            note(error);
            return IndexedRun {
                verdict: None,
                info: None,
                has_data: false,
                facets: [(Facet::Verdict, NO_VERDICT.to_owned())].into(),
                text: dir.id().to_lowercase(),
                trial: None,
                problem,
                has_unsafe_link: true,
                dir,
            };
        }
        let info = dir.read_run().map_err(|error| note(error.into())).ok();
        let judgement = if dir.verdict_json().exists() {
            dir.read_verdict().map_err(|error| note(error.into())).ok()
        } else {
            // A missing verdict is not an error.
            None
        };
        let plan = dir
            .read_plan()
            .map_err(anyhow::Error::from)
            .and_then(|text| Ok(toml::from_str::<PlanFacets>(&text)?))
            .map_err(&mut note)
            .unwrap_or_default();
        let facets = facets(info.as_ref(), judgement.as_ref(), &plan);
        let known = self.recorded.get(dir.id());
        let has_data = dir.has_data();
        let is_enough = |known: &&TrialRecord| known.has_current_ids() || !has_data;
        IndexedRun {
            text: text(dir.id(), info.as_ref(), &facets),
            verdict: judgement.map(|judgement| judgement.verdict),
            info,
            has_data,
            facets,
            trial: known.filter(is_enough).cloned(),
            problem,
            has_unsafe_link: false,
            dir,
        }
    }
}

/// The value of the verdict facet for a run that has not been checked.
const NO_VERDICT: &str = "no verdict";

fn version(run: &RunDir) -> Version {
    [
        changed(run.path()),
        changed(&run.run_json()),
        changed(&run.verdict_json()),
    ]
}

/// Returns the modification time of a file or directory, or `None` if it does not exist.
pub fn changed(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).and_then(|data| data.modified()).ok()
}

fn facets(
    info: Option<&RunInfo>,
    judgement: Option<&Judgement>,
    plan: &PlanFacets,
) -> BTreeSet<(Facet, String)> {
    let mut all = BTreeSet::new();
    let mut add = |facet, value: &str| {
        all.insert((facet, value.to_owned()));
    };
    let verdict = judgement.map(|judgement| judgement.verdict);
    add(Facet::Verdict, verdict.map_or(NO_VERDICT, Verdict::as_str));
    for one in judgement.iter().flat_map(|judgement| &judgement.invariants) {
        if one.verdict == Verdict::Violated {
            add(Facet::Invariant, &one.id);
        }
    }
    for node in info.iter().flat_map(|info| &info.nodes) {
        add(Facet::Release, &node.release);
    }
    for workload in &plan.workloads {
        add(Facet::Workload, &workload.name);
    }
    for fault in &plan.faults {
        add(Facet::Fault, fault.call.as_ref().unwrap_or(&fault.fault));
    }
    all
}

fn text(id: &str, info: Option<&RunInfo>, facets: &BTreeSet<(Facet, String)>) -> String {
    let mut text = id.to_lowercase();
    let facets = facets.iter().map(|(_, value)| value.as_str());
    let info = info.into_iter().flat_map(|info| {
        info.bugs
            .iter()
            .chain(&info.variant)
            .chain([&info.system, &info.runtime])
    });
    for term in facets.chain(info.map(String::as_str)) {
        text.push(' ');
        text.push_str(&term.to_lowercase());
    }
    text
}
