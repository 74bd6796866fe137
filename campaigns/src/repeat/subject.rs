//! What replay, shrink and bisect investigate: a finding, the plan that shows it, and the binaries on which it
//! occurred.

use std::path::Path;

use anyhow::{Context, anyhow};
use keyquake_findings::is_timing_related;
use keyquake_invariants::Invariant;
use keyquake_plan::{Must, Plan, Programs};
use keyquake_results::{ExactRun, RunDir, RunInfo, Runs};
use keyquake_trials::read::read_trial;

use super::binaries::binaries_of;
use super::observed::{ObservedRun, with_progress};
use crate::findings::fields::warn_if_malformed;
use crate::findings::find::find;
use crate::findings::tracked::TrackedFinding;

pub struct Subject {
    /// The run, finding or plan, as the user specified it.
    pub name: String,
    pub plan: Plan,
    /// The finding's ID, such as `F-3k9q`.
    pub id: String,
    /// The invariant, the anomaly and the explanation.
    pub what: String,
    /// What the original run observed. It is empty if the user specified a plan file.
    pub observed: ObservedRun,
    /// Whether host load can also cause the finding.
    pub is_timing_related: bool,
    /// The nodes' builds, as release and digest.
    pub builds: Vec<String>,
    /// The number of trials that were running during the original run, including that run itself.
    pub parallel: u32,
    /// The run in which the finding occurred, or `None` if the user specified a plan file.
    run: Option<RunInfo>,
}

impl Subject {
    /// Resolves `name`, which is a run (ID, ID prefix, `latest` or directory), a finding (`F-3k9q`), or a plan with
    /// `[must]`.
    ///
    /// If `name` is a run, `finding` selects one of its findings, and defaults to the first. If `name` is a finding,
    /// its shortest run is used, unless `is_exact` is set and an exact run exists.
    pub fn read(
        results: &Path,
        name: &str,
        finding: Option<&str>,
        is_exact: bool,
    ) -> anyhow::Result<Subject> {
        if name.ends_with(".toml") {
            return Subject::of_plan(Path::new(name));
        }
        if is_finding(name) {
            let tracked = find(results, name)?;
            let exact = is_exact.then(|| exact_run(results, &tracked)).flatten();
            let shortest = || Runs::at(results).find(&tracked.shortest);
            let run = exact.map_or_else(shortest, Ok)?;
            return Subject::of_run(&run, Some(&tracked.id), is_exact);
        }
        let run = Runs::at(results).find(name)?;
        Subject::of_run(&run, finding, is_exact)
            .with_context(|| format!("cannot replay run {}", run.id()))
    }

    fn of_plan(path: &Path) -> anyhow::Result<Subject> {
        Subject::of_kept(path.display().to_string(), Plan::read(path)?)
    }

    /// Creates a `Subject` from a plan whose `[must]` table names a finding.
    pub fn of_kept(name: String, plan: Plan) -> anyhow::Result<Subject> {
        let must = plan.must.clone().with_context(|| {
            format!(
                "{} does not name a finding; add a [must] table with `show = \"F-…\"`, or specify a run instead",
                name
            )
        })?;
        warn_if_malformed(&must.show, &name);
        // `what` starts with the invariant and the anomaly, as in `LIN stale-read: …`.
        let anomaly = must.what.split([' ', ':']).nth(1).unwrap_or_default();
        Ok(Subject {
            name,
            parallel: 1,
            observed: ObservedRun::default(),
            is_timing_related: is_timing_related(anomaly),
            id: must.show,
            what: must.what,
            builds: Vec::new(),
            run: None,
            plan,
        })
    }

    fn of_run(run: &RunDir, wanted: Option<&str>, is_exact: bool) -> anyhow::Result<Subject> {
        let record = read_trial(run)?.context("the run has no verdict")?;
        let shown: Vec<String> = (record.occurrences.iter())
            .map(|one| one.signature.id())
            .collect();
        let occurrence = match wanted {
            Some(wanted) => record.find(wanted),
            None => record.occurrences.first(),
        };
        let occurrence = occurrence.ok_or_else(|| match (wanted, shown.is_empty()) {
            (Some(wanted), false) => anyhow!(
                "the run does not show {wanted}; its findings are {}",
                shown.join(", ")
            ),
            _ => anyhow!("the run has no findings to reproduce"),
        })?;
        let plan = Plan::parse(&run.read_plan()?)?;
        let observed = ObservedRun::read(run, &plan, &occurrence.signature.id())?;
        // The seed of an exact run reproduces it only with an unchanged plan.
        let plan = with_progress(plan, observed.progress.as_ref().filter(|_| !is_exact));
        Ok(Subject {
            name: wanted.unwrap_or(run.id()).to_owned(),
            parallel: record.note.parallel,
            plan,
            id: occurrence.signature.id(),
            what: format!(
                "{} {}: {}",
                occurrence.invariant, occurrence.anomaly, occurrence.explanation
            ),
            observed,
            is_timing_related: occurrence.is_timing_related(),
            builds: record.builds,
            run: Some(run.read_run()?),
        })
    }

    /// Returns the `[must]` table that makes a plan refer to this finding.
    pub fn must(&self, what: &str) -> Must {
        Must {
            show: self.id.clone(),
            what: what.to_owned(),
            on: Vec::new(),
            valid_from: None,
            frequency: None,
        }
    }

    /// Returns a name that is the same on all hosts: the path if the user specified a plan file, and otherwise the
    /// finding's ID.
    pub fn file_name(&self) -> &Path {
        Path::new(match self.run {
            None => &self.name,
            Some(_) => &self.id,
        })
    }

    /// Returns the ID of the violated invariant, unless a plan's `[must]` table does not name it.
    pub fn invariant(&self) -> Option<&'static str> {
        Some(Invariant::parse(self.what.split(' ').next()?)?.as_str())
    }

    /// Returns the invariant and the anomaly.
    pub fn title(&self) -> &str {
        self.what.split(':').next().unwrap_or_default()
    }

    /// Returns the parameters that reproduce the run byte for byte, or `None` if it was not an exact run.
    pub fn exact(&self) -> Option<&ExactRun> {
        self.run.as_ref()?.exact.as_ref()
    }

    /// Returns the binaries of the run, or `None` for a plan without a run. Fails if they have changed.
    pub fn programs(&self) -> anyhow::Result<Option<Programs>> {
        let run = self.run.as_ref();
        let binaries = run.map(|run| binaries_of(run, &self.plan.cluster));
        binaries.transpose()
    }
}

/// Returns whether `name` is a finding ID rather than a run.
pub fn is_finding(name: &str) -> bool {
    let start = name.get(..2);
    start.is_some_and(|start| start.eq_ignore_ascii_case("F-"))
}

/// Returns the newest exact run that shows the finding.
pub fn exact_run(results: &Path, finding: &TrackedFinding) -> Option<RunDir> {
    let mut runs = finding
        .trials
        .iter()
        .rev()
        .filter_map(|id| Runs::at(results).find(id).ok());
    runs.find(|run| run.read_run().is_ok_and(|run| run.exact.is_some()))
}
