//! All runs of a results folder in memory. A run is read again only if its files have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use keyquake_campaigns::findings::store::FOLDER;
use keyquake_judge::{Judgement, Verdict};
use keyquake_results::{RunFolder, RunInfo, Runs};
use keyquake_runner::with_causes;
use keyquake_trials::TrialRecord;
use keyquake_trials::ledger::Ledger;
use keyquake_trials::read::read_trial;
use rayon::prelude::*;
use serde::Deserialize;

use super::facet::Facet;
use super::files::ResultsFolder;

/// The part of a run that lists, filters and findings need.
pub struct IndexedRun {
    pub folder: RunFolder,
    pub verdict: Option<Verdict>,
    /// `None` if `run.json` can't be read.
    pub info: Option<RunInfo>,
    pub has_data: bool,
    pub facets: BTreeSet<(Facet, String)>,
    /// All words about it in lower case.
    pub text: String,
    /// `None` for a run without a verdict, and until it was read.
    pub trial: Option<TrialRecord>,
    /// Why a part of it is not shown.
    pub trouble: Option<String>,
    /// Whether its files lead out of the results folder, so that none is read.
    is_closed: bool,
}

impl IndexedRun {
    pub fn id(&self) -> &str {
        self.folder.id()
    }

    pub fn values(&self, facet: Facet) -> impl Iterator<Item = &str> {
        let own = self.facets.iter().filter(move |(own, _)| *own == facet);
        own.map(|(_, value)| value.as_str())
    }
}

/// The times at which the files of a run were changed. Each file is replaced as a whole, which changes the folder.
type Version = [Option<SystemTime>; 3];

/// A run as it was read last.
struct Known {
    version: Version,
    run: Arc<IndexedRun>,
    /// Whether its trial was looked for.
    is_complete: bool,
}

pub struct RunIndex {
    results: Arc<ResultsFolder>,
    runs: BTreeMap<String, Known>,
    /// The ledger's records, with those of removed folders.
    recorded: BTreeMap<String, TrialRecord>,
}

/// The part of a plan that tells runs apart. Plans of all versions have it.
#[derive(Default, Deserialize)]
struct PlanWords {
    #[serde(default)]
    workloads: Vec<WorkloadWord>,
    #[serde(default)]
    faults: Vec<FaultWord>,
}

#[derive(Deserialize)]
struct WorkloadWord {
    name: String,
}

#[derive(Deserialize)]
struct FaultWord {
    fault: String,
    /// Of a step that sends a call.
    call: Option<String>,
}

impl RunIndex {
    pub fn new(results: Arc<ResultsFolder>) -> RunIndex {
        let ledger = results.path().join(FOLDER).join("ledger.redb");
        let recorded = match ledger.exists() {
            true => Ledger::look(&ledger),
            false => Ok(BTreeMap::new()),
        };
        RunIndex {
            results,
            runs: BTreeMap::new(),
            recorded: recorded.unwrap_or_else(|error| {
                eprintln!("warning: {}; runs are read one by one", with_causes(&error));
                BTreeMap::new()
            }),
        }
    }

    /// The oldest run comes first.
    pub fn runs(&self) -> impl DoubleEndedIterator<Item = &Arc<IndexedRun>> {
        self.runs.values().map(|known| &known.run)
    }

    /// The trials of removed folders.
    pub fn removed(&self) -> impl Iterator<Item = &TrialRecord> {
        let recorded = self.recorded.iter();
        let removed = recorded.filter(|(id, _)| !self.runs.contains_key(*id));
        removed.map(|(_, trial)| trial)
    }

    /// Reads what has changed, without the trials that no ledger has. Says whether anything has.
    pub fn refresh(&mut self) -> anyhow::Result<bool> {
        let folders = Runs::at(self.results.path()).folders()?;
        let versions = folders.into_par_iter().map(|run| (version(&run), run));
        let mut changed: Vec<(Version, RunFolder)> = versions.collect();
        let all: BTreeSet<String> = changed.iter().map(|(_, run)| run.id().to_owned()).collect();
        let before = self.runs.len();
        self.runs.retain(|id, _| all.contains(id));
        let is_less = self.runs.len() < before;
        changed.retain(|(version, run)| {
            let known = self.runs.get(run.id());
            known.is_none_or(|known| known.version != *version)
        });
        let read = changed.into_par_iter().map(|(version, folder)| {
            let run = self.read(folder);
            let is_complete = run.trial.is_some() || run.is_closed;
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

    /// The number of runs that have a trial to be read.
    pub fn incomplete(&self) -> usize {
        let incomplete = self.runs.values().filter(|known| !known.is_complete);
        incomplete.count()
    }

    /// Reads the trials that no ledger has: that takes their histories.
    pub fn complete(&mut self) {
        let incomplete = self.runs.par_iter_mut().map(|(_, known)| known);
        incomplete
            .filter(|known| !known.is_complete)
            .for_each(|known| {
                known.is_complete = true;
                let trial = read_trial(&known.run.folder);
                let trial = trial.map_err(|error| with_causes(&error));
                let run = &known.run;
                known.run = Arc::new(IndexedRun {
                    folder: run.folder.clone(),
                    info: run.info.clone(),
                    facets: run.facets.clone(),
                    text: run.text.clone(),
                    trouble: run.trouble.clone().or(trial.as_ref().err().cloned()),
                    trial: trial.ok().flatten(),
                    ..**run
                });
            });
    }

    fn read(&self, folder: RunFolder) -> IndexedRun {
        let mut trouble = None;
        let mut note = |error: anyhow::Error| {
            trouble.get_or_insert(with_causes(&error));
        };
        if let Err(error) = self.results.check(&folder) {
            note(error);
            return IndexedRun {
                verdict: None,
                info: None,
                has_data: false,
                facets: [(Facet::Verdict, NO_VERDICT.to_owned())].into(),
                text: folder.id().to_lowercase(),
                trial: None,
                trouble,
                is_closed: true,
                folder,
            };
        }
        let info = folder.read_run().map_err(|error| note(error.into())).ok();
        let judgement = match folder.verdict_json().exists() {
            true => folder
                .read_verdict()
                .map_err(|error| note(error.into()))
                .ok(),
            // A run that was not judged is no trouble.
            false => None,
        };
        let plan = folder.read_plan().map_err(anyhow::Error::from);
        let plan = plan.and_then(|text| Ok(toml::from_str::<PlanWords>(&text)?));
        let plan = plan.map_err(&mut note).unwrap_or_default();
        let facets = facets(info.as_ref(), judgement.as_ref(), &plan);
        let known = self.recorded.get(folder.id());
        let has_data = folder.has_data();
        let is_enough = |known: &&TrialRecord| known.names_causes() || !has_data;
        IndexedRun {
            text: text(folder.id(), info.as_ref(), &facets),
            verdict: judgement.map(|judgement| judgement.verdict),
            info,
            has_data,
            facets,
            trial: known.filter(is_enough).cloned(),
            trouble,
            is_closed: false,
            folder,
        }
    }
}

/// The facet of a run that was not judged.
const NO_VERDICT: &str = "no verdict";

fn version(run: &RunFolder) -> Version {
    [
        changed(run.path()),
        changed(&run.run_json()),
        changed(&run.verdict_json()),
    ]
}

/// When a file or folder was changed; `None` if it is not there.
pub fn changed(path: &Path) -> Option<SystemTime> {
    fs::metadata(path).and_then(|data| data.modified()).ok()
}

fn facets(
    info: Option<&RunInfo>,
    judgement: Option<&Judgement>,
    plan: &PlanWords,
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
    let info = info.into_iter();
    let info = info.flat_map(|info| info.bugs.iter().chain([&info.system, &info.runtime]));
    for word in facets.chain(info.map(String::as_str)) {
        text.push(' ');
        text.push_str(&word.to_lowercase());
    }
    text
}
