//! Builds a run's report from its histories and its verdict. The verdict may be one that was stored earlier.

use std::fs;
use std::path::Path;

use anyhow::Context;
use elle_rs::history::Event;
use elle_rs::history::file::Reader;
use keyquake_findings::{Background, FindingContext};
use keyquake_invariants::Invariant;
use keyquake_judge::Judgement;
use keyquake_nemesis::{PlannedFault, RESTART};
use keyquake_operator::{CallRequest, Member, MemberChange, ROTATE_KEY, Roll};
use keyquake_plan::Plan;
use keyquake_results::{PlannedEffect, Report, ReportSources, RunDir, RunInfo, Summary};

use super::{History, JudgedRun, StoredRun, object_histories, read_verdict, with_store, written};

/// The invariants whose verdicts have certificates.
const CERTIFIED: [Invariant; 2] = [Invariant::Lin, Invariant::Sser];

impl JudgedRun {
    /// Reads a run and its stored verdict, and regenerates the report. The run is only checked again if the verdict
    /// or its certificates are missing. A failure to write a file does not prevent the result from being returned.
    ///
    /// # Errors
    /// Returns an error if there is no verdict and the data that is needed to check the run is incomplete.
    pub fn stored(dir: RunDir) -> anyhow::Result<JudgedRun> {
        let info = dir.read_run()?;
        let verdict = read_verdict(&dir);
        if !dir.has_data() {
            let judgement = verdict?;
            let summary = Summary::of_verdict(&info, &judgement);
            return Ok(JudgedRun::shown(dir, info, judgement, summary));
        }
        let is_certified = |judgement: &Judgement| {
            let mut certified = CERTIFIED.iter();
            let is_due = certified.any(|id| judgement.invariant(id).is_some());
            let is_there = |all: Vec<_>| !all.is_empty();
            !is_due || dir.read_certificates().is_ok_and(is_there)
        };
        let Some(judgement) = verdict.ok().filter(is_certified) else {
            return StoredRun::read(dir)?.judge_and_store(info, None);
        };
        let StoredRun {
            dir, plan, history, ..
        } = StoredRun::read(dir)?;
        let report = build(&dir, &info, history, &plan, &judgement)?;
        let summary = report.summary.clone();
        let mut unwritten = Vec::new();
        if !holds(&dir.junit_xml(), &report.junit) {
            written(dir.write_junit(&report), &mut unwritten);
        }
        if !holds(&dir.report_html(), &report.html) {
            written(dir.write_page(&report), &mut unwritten);
        }
        Ok(JudgedRun {
            unwritten,
            ..JudgedRun::shown(dir, info, judgement, summary)
        })
    }

    /// Creates a `JudgedRun` from a stored verdict and the existing report, if there is one.
    fn shown(dir: RunDir, info: RunInfo, judgement: Judgement, summary: Summary) -> JudgedRun {
        let page = Some(dir.report_html()).filter(|page| page.is_file());
        let summary = match &page {
            Some(page) => summary.with_report(page),
            None => summary,
        };
        JudgedRun {
            folder: dir,
            info,
            judgement,
            occurrences: None,
            summary: Some(summary),
            page,
            is_stored: true,
            unwritten: Vec::new(),
            uncertified: Vec::new(),
        }
    }
}

/// Returns whether the file already contains exactly `text`, so that the write can be skipped.
fn holds(path: &Path, text: &str) -> bool {
    fs::read(path).is_ok_and(|bytes| bytes == text.as_bytes())
}

/// Builds a run's report from its files on disk.
pub fn build(
    dir: &RunDir,
    info: &RunInfo,
    mut history: History,
    plan: &Plan,
    judgement: &Judgement,
) -> anyhow::Result<Report> {
    let plan_toml = dir
        .read_plan()
        .context("failed to read the plan for the report")?;
    let system = keyquake_systems::facts(plan.cluster.configured_system());
    let rotates_online = system.rotates_online();
    let sources = ReportSources {
        backgrounds: backgrounds(dir, &history, plan, judgement).unwrap_or_default(),
        objects: object_histories(dir, plan),
        // The verdict already reports unreadable evidence, and the rest of the report is still useful.
        evidence: history.0.evidence.take().unwrap_or_default(),
        facts: history.facts.clone(),
        effects: plan
            .faults
            .iter()
            .map(|planned| effect(planned, rotates_online))
            .collect(),
        spares: plan.cluster.spares,
    };
    let build = |events: &mut dyn Iterator<Item = Event>| {
        Report::build_with(info, &plan_toml, events, judgement, &sources)
    };
    if history.is_whole {
        return Ok(build(&mut history.0.events.into_iter()));
    }
    let mut failed = None;
    let mut reader = Reader::open(&history.path)?;
    let report = build(&mut std::iter::from_fn(|| match reader.next()? {
        Ok(event) => Some(event),
        Err(error) => {
            failed = Some(error);
            None
        }
    }));
    match failed {
        Some(error) => Err(error.into()),
        None => Ok(report),
    }
}

/// Returns the background of the violation that represents each cause.
fn backgrounds(
    dir: &RunDir,
    history: &History,
    plan: &Plan,
    judgement: &Judgement,
) -> Option<Vec<Vec<String>>> {
    if judgement.causes.is_empty() {
        return None;
    }
    let findings = Vec::from_iter(judgement.causes.iter().map(|cause| {
        let all = &judgement.invariant(&cause.invariant)?.findings;
        all.iter().find(|one| one.explanation == cause.explanation)
    }));
    let context = with_store(
        FindingContext::of(history, findings.iter().copied().flatten())?,
        plan,
    );
    let background = Background::read(history, &context, Some(&dir.logs()));
    Some(
        findings
            .into_iter()
            .map(|one| one.map(|one| background.describe(one)).unwrap_or_default())
            .collect(),
    )
}

/// Classifies an entry of the schedule for the report's timeline.
fn effect(planned: &PlannedFault, rotates_online: bool) -> PlannedEffect {
    let start = |Roll { release, .. }| PlannedEffect::Start { release };
    // A duplicate of an earlier request changes no key.
    if let Some(request) = CallRequest::of(planned).filter(|request| !request.send.is_earlier()) {
        return PlannedEffect::Call(request.call);
    }
    if let Some(member) = Member::of(planned) {
        return match member.change {
            MemberChange::Remove => PlannedEffect::Remove,
            MemberChange::Promote => PlannedEffect::OtherStep,
            _ => start(member.roll),
        };
    }
    match planned.kind {
        kind if *kind == ROTATE_KEY && rotates_online => PlannedEffect::OnlineRotation,
        kind if *kind == ROTATE_KEY => PlannedEffect::NextKey,
        kind if kind.step => Roll::of(planned).map_or(PlannedEffect::OtherStep, start),
        kind if *kind == RESTART => PlannedEffect::Shutdown,
        kind if kind.terminates_nodes => PlannedEffect::Kill,
        _ => PlannedEffect::OtherFault,
    }
}
