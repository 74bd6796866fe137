//! Finds the missing and damaged files of a run directory, so that they never improve its verdict.
//!
//! A [`Manifest`] shows exactly which files changed. Runs of earlier versions have none, so their files are compared
//! with each other, and their new verdict with the stored one.

use std::collections::BTreeMap;
use std::{fs, io};

use elle_rs::history::Event;
use keyquake_cluster::node_name;
use keyquake_invariants::Invariant;
use keyquake_judge::{InvariantVerdict, Judgement, Verdict};
use keyquake_plan::Plan;
use keyquake_record::{EVIDENCE_FILE, REVISION_LOG, RecordedRun, counted};
use keyquake_results::RunDir;
use keyquake_workloads::HISTORIES;

use crate::manifest::{MANIFEST_FILE, Manifest, unreadable};
use crate::upgrade::{NAMED_MAX, unverified_pass};

const FACTS_FILE: &str = "history.facts.jsonl";

#[derive(Default)]
pub struct Integrity {
    /// Maps the relative path of each damaged file to a phrase that describes the damage.
    damaged: BTreeMap<String, String>,
    /// The stored verdict of a run that has no manifest.
    stored: Option<Judgement>,
}

impl Integrity {
    /// `info_error` is the error from reading `run.json`, if any.
    pub fn of(dir: &RunDir, plan: &Plan, run: &RecordedRun, info_error: Option<&str>) -> Integrity {
        let mut integrity = Integrity::default();
        match Manifest::read(dir) {
            Ok(manifest) => integrity.damaged = manifest.differences(dir),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                integrity.stored = dir.read_verdict().ok()
            }
            Err(error) => integrity.add(MANIFEST_FILE, unreadable(&error)),
        }
        if let Some(error) = &run.evidence_error {
            integrity.add(EVIDENCE_FILE, unreadable(error));
        }
        if let Some(error) = info_error {
            integrity.add("run.json", format!("is unreadable ({error})"));
        }
        // An interrupted run never wrote some of its files, and is inconclusive anyway.
        if run.timeline.read_back_ns.is_some() {
            integrity.find_missing(dir, plan, run);
            integrity.find_truncated(dir, plan, run);
        }
        integrity
    }

    fn add(&mut self, file: &str, problem: impl Into<String>) {
        self.damaged
            .entry(file.to_owned())
            .or_insert(problem.into());
    }

    /// Finds the files that must exist according to other files of the run.
    fn find_missing(&mut self, dir: &RunDir, plan: &Plan, run: &RecordedRun) {
        let logs = Vec::from_iter(member_logs(plan));
        let mut expected = Vec::from_iter(logs.iter().map(String::as_str));
        // Every version that has a probe writes facts, and every version that writes facts writes an evidence index.
        if run.observations.probes.is_some() {
            expected.push(FACTS_FILE);
        }
        if dir.path().join(FACTS_FILE).exists() || dir.evidence().exists() {
            expected.push(EVIDENCE_FILE);
        }
        if self
            .stored
            .as_ref()
            .is_some_and(|stored| stored.invariant(Invariant::Rev).is_some())
        {
            expected.push(REVISION_LOG);
        }
        if let Some(evidence) = &run.evidence {
            expected.extend(
                evidence
                    .sidecars
                    .iter()
                    .filter_map(|copy| copy.file.as_deref()),
            );
            expected.extend(evidence.copies().map(|copy| copy.folder.as_str()));
        }
        for file in expected {
            if let Err(error) = fs::metadata(dir.path().join(file)) {
                self.add(file, unreadable(&error));
            }
        }
    }

    /// Finds the files that can still be parsed, but lack something that the history proves they had.
    fn find_truncated(&mut self, dir: &RunDir, plan: &Plan, run: &RecordedRun) {
        let lacks_facts = |event: &Event| {
            matches!(event, Event::Fault(_) | Event::Outcome(_) | Event::Exit(_))
                && !run.facts.contains(event.index())
        };
        if dir.path().join(FACTS_FILE).exists() && run.events.iter().any(lacks_facts) {
            self.add(FACTS_FILE, "is truncated");
        }
        if run
            .timeline
            .faults
            .keys()
            .any(|position| *position as usize >= plan.faults.len())
        {
            self.add("plan.toml", "has fewer faults than the history");
        }
        for log in member_logs(plan) {
            if fs::metadata(dir.path().join(&log)).is_ok_and(|metadata| metadata.len() == 0) {
                self.add(&log, "is empty");
            }
        }
    }

    /// Returns one message for each damaged file.
    pub fn messages(&self) -> impl Iterator<Item = String> {
        self.damaged
            .iter()
            .map(|(file, problem)| format!("{file} {problem}"))
    }

    /// Makes the run and the invariants that depend on a damaged file inconclusive, unless they are violated. Returns
    /// the reason, if there is one.
    pub fn apply(&self, judgement: &mut Judgement) -> Option<String> {
        for one in judgement
            .invariants
            .iter_mut()
            .filter(|one| one.verdict == Verdict::Valid && one.id != Invariant::SelfHistory)
        {
            if let Some((file, problem)) = self
                .damaged
                .iter()
                .find(|(file, _)| depends_on(&one.id, file))
            {
                (one.verdict, one.reason) = (Verdict::Inconclusive, format!("{file} {problem}"));
            }
        }
        let reason = self
            .summary()
            .or_else(|| unverified_pass(self.stored.as_ref()?, judgement))?;
        judgement.merge_history(InvariantVerdict {
            id: Invariant::SelfHistory.into(),
            verdict: Verdict::Inconclusive,
            reason: reason.clone(),
            findings: Vec::new(),
            exercised: Some(0),
            unchecked: Vec::new(),
        });
        Some(reason)
    }

    fn summary(&self) -> Option<String> {
        let mut named = Vec::from_iter(self.messages().take(NAMED_MAX));
        let others = self.damaged.len() - named.len();
        named.extend((others > 0).then(|| format!("and {}", counted(others, "more file"))));
        (!named.is_empty()).then(|| {
            format!(
                "The run directory is damaged: {}. Restore it from a copy, or repeat the run",
                named.join(", ")
            )
        })
    }
}

fn member_logs(plan: &Plan) -> impl Iterator<Item = String> {
    (0..plan.cluster.nodes).map(|node| format!("logs/{}.log", node_name(node)))
}

/// Returns whether the check of an invariant on the histories may depend on a file. The audit does not need this,
/// because it treats every damaged file as a gap.
fn depends_on(invariant: &str, file: &str) -> bool {
    match file {
        EVIDENCE_FILE => Invariant::is_among(invariant, &[Invariant::Avail, Invariant::RolRestart]),
        "plan.toml" | "history.kqh" | FACTS_FILE => true,
        _ => file.starts_with(HISTORIES),
    }
}
