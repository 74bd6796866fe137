//! Runs the trials of one proof, for `keyquake replay` with a previous build.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use keyquake_plan::Programs;
use keyquake_trials::engine::{FinishedTrial, NextTrial, Trial, TrialQueue};
use keyquake_trials::examine::ExaminedTrial;
use keyquake_trials::plan_features::features;
use keyquake_trials::progress::log;
use keyquake_trials::title::title;
use keyquake_trials::work_dir::{discard, keep};
use keyquake_trials::{TrialNote, TrialOrigin};

use super::report::ProofReport;
use super::{Proof, ProofSample, ProofTrial};
use crate::compare::samples::BuildSide;
use crate::gate::builds::GateBuilds;
use crate::gate::examine::{examine, outcome};

pub struct ProofQueue<'a> {
    proof: Proof,
    builds: &'a GateBuilds,
    /// The directories of the candidate's runs that a report may refer to, by ID.
    runs: BTreeMap<String, PathBuf>,
    done: usize,
}

impl<'a> ProofQueue<'a> {
    pub fn new(proof: Proof, builds: &'a GateBuilds) -> Self {
        ProofQueue {
            proof,
            builds,
            runs: BTreeMap::new(),
            done: 0,
        }
    }

    /// Returns the report, and stores the runs that keep the fix from being proven.
    pub fn end(self, id: &str, results: &Path) -> anyhow::Result<ProofReport> {
        let report = self.proof.report(id);
        let needed = BTreeSet::from_iter(report.objections().filter_map(|line| line.run.as_ref()));
        for dir in needed.into_iter().filter_map(|run| self.runs.get(run)) {
            keep(dir, results)?;
        }
        Ok(report)
    }
}

impl TrialQueue for ProofQueue<'_> {
    type About = (ProofTrial, Programs);
    type Result = ExaminedTrial;

    fn next(&mut self) -> anyhow::Result<NextTrial<Self::About>> {
        let Some((next, plan)) = self.proof.next(|_| true) else {
            return Ok(NextTrial::Nothing);
        };
        let about = (next, self.builds.programs(&plan, next.side));
        Ok(NextTrial::new(Trial { plan, about }, next.needs_isolation))
    }

    fn take_back(&mut self, trial: Trial<Self::About>) {
        self.proof.record(trial.about.0, None);
    }

    fn binaries(trial: &Trial<Self::About>) -> Option<&Programs> {
        Some(&trial.about.1)
    }

    fn examine(trial: &Trial<Self::About>, finished: FinishedTrial) -> ExaminedTrial {
        let note = TrialNote {
            origin: TrialOrigin::User,
            ..TrialNote::default()
        };
        examine(&trial.plan, finished, note).0
    }

    fn name(trial: &Trial<Self::About>) -> String {
        format!(
            "{}{}",
            title(&features(&trial.plan)),
            suffix(trial.about.0.side)
        )
    }

    fn results(&self) -> String {
        format!("{} done", self.done)
    }

    fn done(&mut self, trial: Trial<Self::About>, examined: ExaminedTrial) -> anyhow::Result<()> {
        let (about, name) = (
            trial.about.0,
            &self.proof.evidence.plans()[trial.about.0.plan].samples.name,
        );
        self.done += 1;
        if let Ok(Some((record, _))) = &examined {
            log(format_args!(
                "{name}{} {}",
                suffix(about.side),
                outcome(record)
            ));
        }
        let sample = examined.transpose().map(|examined| {
            let (record, dir) = examined?;
            let sample = ProofSample::read(&trial.plan, record, &dir);
            let record = &sample.record;
            if about.side == BuildSide::Candidate
                && record.verdict != Some(keyquake_judge::Verdict::Valid)
            {
                self.runs.insert(record.id.clone(), dir);
            } else {
                discard(&dir);
            }
            Ok(sample)
        });
        self.proof.record(about, sample);
        Ok(())
    }
}

fn suffix(side: BuildSide) -> &'static str {
    match side {
        BuildSide::Candidate => "",
        BuildSide::Previous => " on the previous build",
    }
}
