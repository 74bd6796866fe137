//! An in-memory index of the runs in a results directory. A run is loaded when a page first needs it, and reloaded only
//! when its files change.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use keyquake_judge::{Judgement, Verdict};
use keyquake_results::{RunDir, RunInfo, Runs};
use keyquake_runner::with_causes;
use keyquake_trials::read::read_trial;
use keyquake_trials::{TrialNote, TrialRecord};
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
    /// The error of a trial that failed to run.
    pub failure: Option<String>,
    /// The error that prevented part of the run from being read.
    pub problem: Option<String>,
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
#[derive(Clone)]
struct Known {
    version: Version,
    run: Arc<IndexedRun>,
}

pub struct RunIndex {
    results: Arc<ResultsDir>,
    runs: BTreeMap<String, Known>,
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
        RunIndex {
            results,
            runs: BTreeMap::new(),
        }
    }

    /// Returns all runs, newest first.
    pub fn all(&mut self) -> anyhow::Result<Vec<Arc<IndexedRun>>> {
        let dirs = Runs::at(self.results.path()).dirs()?.into_par_iter();
        self.runs = dirs
            .map(|dir| (dir.id().to_owned(), self.current(dir)))
            .collect();
        Ok(self
            .runs
            .values()
            .rev()
            .map(|known| known.run.clone())
            .collect())
    }

    pub fn get(&mut self, id: &str) -> Option<Arc<IndexedRun>> {
        // The ID comes from a URL, and must not be a path.
        let dir = RunDir::open(&self.results.path().join(id)).filter(|dir| dir.id() == id)?;
        let known = self.current(dir);
        self.runs.insert(id.to_owned(), known.clone());
        Some(known.run)
    }

    fn current(&self, dir: RunDir) -> Known {
        let version = version(&dir);
        let known = self
            .runs
            .get(dir.id())
            .filter(|known| known.version == version);
        known.cloned().unwrap_or_else(|| Known {
            version,
            run: Arc::new(self.read(dir)),
        })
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
                failure: None,
                problem,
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
        let mut facets = facets(info.as_ref(), judgement.as_ref(), &plan);
        let note = TrialNote::read(dir.path());
        // The verdict of an earlier release lacks the IDs, or has outdated ones. Whatever keeps the record from being
        // read is already the run's problem.
        let is_valid = (judgement.as_ref()).is_some_and(|one| one.verdict == Verdict::Valid);
        let record = (!is_valid)
            .then(|| read_trial(&dir).ok().flatten())
            .flatten();
        let found = Vec::from_iter(record.iter().flat_map(TrialRecord::all_occurrences));
        facets.extend(found.iter().map(|one| (Facet::Finding, one.signature.id())));
        let mut text = text(dir.id(), info.as_ref(), &facets);
        for term in (found.iter().map(|one| &one.title))
            .chain(&note.kind)
            .chain(&note.plan)
        {
            text += &format!(" {}", term.to_lowercase());
        }
        IndexedRun {
            text,
            verdict: judgement.map(|judgement| judgement.verdict),
            info,
            has_data: dir.has_data(),
            facets,
            failure: note.failed,
            problem,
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
