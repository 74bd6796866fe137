//! The subject of replay, shrink and bisect: a finding, the plan that shows it, and the programs that it was seen with.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, anyhow};
use keyquake_findings::is_about_time;
use keyquake_plan::{Must, Plan, Programs};
use keyquake_results::{ExactRun, RunFolder, RunInfo, Runs};
use keyquake_trials::read::read_trial;

use super::programs::programs_of;
use crate::findings::find::find;
use crate::findings::tracked::TrackedFinding;

pub struct Subject {
    /// The run, finding or plan as it was named.
    pub name: String,
    pub plan: Plan,
    /// `F-3k9q`.
    pub id: String,
    /// Invariant, anomaly and explanation.
    pub what: String,
    /// Time of the finding in the run, if it has one.
    pub seen_at: Option<Duration>,
    /// Whether a busy machine can cause it too.
    pub is_about_time: bool,
    /// Nodes by release and digest.
    pub builds: Vec<String>,
    /// The number of trials that ran at the same time as the one that shows it, itself included.
    pub side_by_side: u32,
    /// `None` for a plan without a run.
    run: Option<RunInfo>,
}

impl Subject {
    /// `name` is a run (id, prefix, `latest`, folder), a finding (`F-3k9q`), or a plan with `[must]`. `finding` chooses
    /// one of a run with several; else it is the first. A finding has the shortest run, or an exact one if `exact` is set
    /// and there is one.
    pub fn read(
        results: &Path,
        name: &str,
        finding: Option<&str>,
        exact: bool,
    ) -> anyhow::Result<Subject> {
        if name.ends_with(".toml") {
            return Subject::of_plan(Path::new(name));
        }
        if is_finding(name) {
            let tracked = find(results, name)?;
            let exact = exact.then(|| exact_run(results, &tracked)).flatten();
            let shortest = || Runs::at(results).find(&tracked.shortest);
            let run = exact.map_or_else(shortest, Ok)?;
            return Subject::of_run(&run, Some(&tracked.id));
        }
        let run = Runs::at(results).find(name)?;
        Subject::of_run(&run, finding).with_context(|| format!("{} can't be repeated", run.id()))
    }

    fn of_plan(path: &Path) -> anyhow::Result<Subject> {
        Subject::of_kept(path.display().to_string(), Plan::read(path)?)
    }

    /// The subject of a plan that names its finding in `[must]`.
    pub fn of_kept(name: String, plan: Plan) -> anyhow::Result<Subject> {
        let must = plan.must.clone().with_context(|| {
            format!(
                "{} says nothing of a finding: write [must] with `show = \"F-…\"` into it, or name a run",
                name
            )
        })?;
        // `what` starts with two keys: `LIN stale-read: …`.
        let anomaly = must.what.split([' ', ':']).nth(1).unwrap_or_default();
        Ok(Subject {
            name,
            side_by_side: 1,
            seen_at: None,
            is_about_time: is_about_time(anomaly),
            id: must.show,
            what: must.what,
            builds: Vec::new(),
            run: None,
            plan,
        })
    }

    fn of_run(run: &RunFolder, wanted: Option<&str>) -> anyhow::Result<Subject> {
        let record = read_trial(run)?.context("it has no verdict")?;
        let shown: Vec<String> = (record.sightings.iter())
            .map(|one| one.signature.id())
            .collect();
        let sighting = match wanted {
            Some(wanted) => record.find(wanted),
            None => record.sightings.first(),
        };
        let sighting = sighting.ok_or_else(|| match (wanted, shown.is_empty()) {
            (Some(wanted), false) => anyhow!("it does not show {wanted}, but {}", shown.join(", ")),
            _ => anyhow!("it found nothing, so there is nothing to look for"),
        })?;
        Ok(Subject {
            name: wanted.unwrap_or(run.id()).to_owned(),
            side_by_side: record.note.side_by_side,
            plan: Plan::parse(&run.read_plan()?)?,
            id: sighting.signature.id(),
            what: format!(
                "{} {}: {}",
                sighting.invariant, sighting.anomaly, sighting.explanation
            ),
            seen_at: sighting.time_ns.map(Duration::from_nanos),
            is_about_time: sighting.is_about_time(),
            builds: record.builds,
            run: Some(run.read_run()?),
        })
    }

    /// What a plan has to say of the finding to be its subject.
    pub fn must(&self, what: &str) -> Must {
        Must {
            show: self.id.clone(),
            what: what.to_owned(),
            on: Vec::new(),
            valid_from: None,
            frequency: None,
        }
    }

    /// The plan's file, or the finding's name: what is the same on all machines.
    pub fn file_name(&self) -> &Path {
        Path::new(match self.run {
            None => &self.name,
            Some(_) => &self.id,
        })
    }

    /// The invariant and the anomaly.
    pub fn title(&self) -> &str {
        self.what.split(':').next().unwrap_or_default()
    }

    /// What repeats the run byte for byte; `None` if it was made on a real machine.
    pub fn exact(&self) -> Option<&ExactRun> {
        self.run.as_ref()?.exact.as_ref()
    }

    /// The programs of the run; an error if they have changed. `None` for a plan without a run.
    pub fn programs(&self) -> anyhow::Result<Option<Programs>> {
        let run = self.run.as_ref();
        let programs = run.map(|run| programs_of(run, &self.plan.cluster));
        programs.transpose()
    }
}

/// Whether this names a finding, and no run.
pub fn is_finding(name: &str) -> bool {
    let start = name.get(..2);
    start.is_some_and(|start| start.eq_ignore_ascii_case("F-"))
}

/// The newest exact run that shows the finding.
pub fn exact_run(results: &Path, finding: &TrackedFinding) -> Option<RunFolder> {
    let runs = finding.trials.iter().rev();
    let mut runs = runs.filter_map(|id| Runs::at(results).find(id).ok());
    runs.find(|run| run.read_run().is_ok_and(|run| run.exact.is_some()))
}
