//! Computes the record of a trial once, and stores it in its run directory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use keyquake_check::{name_findings, plan_context};
use keyquake_findings::{ID_VERSION, startup_exit};
use keyquake_invariants::Invariant;
use keyquake_judge::{Judgement, Verdict};
use keyquake_plan::Plan;
use keyquake_record::RecordedRun;
use keyquake_results::{RunDir, Runs, write_atomically};
use keyquake_runner::with_relative_paths;
use serde::Deserialize;

use super::disruptions::disruptions;
use super::plan_features::{features, tried};
use crate::{TrialNote, TrialRecord, situations};

/// A trial counts as starved if its nodes were starved of CPU for this share of the plan's time.
const STARVED_SHARE: f64 = 0.25;

/// Computes and stores the record of a trial that has just been checked.
pub fn record_finished(dir: &Path) -> anyhow::Result<TrialRecord> {
    let run = Runs::at("").find(&dir.to_string_lossy())?;
    let record = compute(&run)?.context("the run has no verdict")?;
    write_atomically(&run.record_json(), &serde_json::to_vec(&record)?)?;
    Ok(record)
}

/// Returns the record of a run, or `None` if it was interrupted.
pub fn read_trial(run: &RunDir) -> anyhow::Result<Option<TrialRecord>> {
    read_or_reuse(run, None)
}

/// Like [`read_trial`], but a run that has no record of its own may use the `known` one.
pub fn read_or_reuse(
    run: &RunDir,
    known: Option<&TrialRecord>,
) -> anyhow::Result<Option<TrialRecord>> {
    let json = std::fs::read(run.record_json()).ok();
    let own: Option<TrialRecord> = json.and_then(|json| serde_json::from_slice(&json).ok());
    let is_unchanged =
        |known: &&TrialRecord| known.verdict.is_some() == run.verdict_json().exists();
    let stored = own.or_else(|| known.filter(is_unchanged).cloned());
    // Without the data, a new record would be worse than an outdated one.
    match stored.filter(|record| record.has_current_ids() || !run.has_data()) {
        // Users rename runs, and the note changes when the trial is repeated in isolation.
        Some(record) => Ok(Some(TrialRecord {
            id: run.id().to_owned(),
            note: TrialNote::read(run.path()),
            ..record
        })),
        None => compute(run),
    }
}

fn compute(run_dir: &RunDir) -> anyhow::Result<Option<TrialRecord>> {
    let note = TrialNote::read(run_dir.path());
    let mut check_result = run_dir.read_verdict().ok();
    if check_result.is_none() && note.failed.is_none() {
        return Ok(None);
    }
    let run = run_dir.read_run()?;
    let plan = Plan::parse(&run_dir.read_plan()?)?;
    let phases = run.phases.iter().map(|one| (one.name.clone(), one.ms));
    let binaries = run
        .binaries
        .iter()
        .map(|one| format!("{} {}", one.releases.join("+"), one.digest));
    let images = run
        .given_images()
        .map(|one| format!("{} {}", one.release, one.identity()));
    let versions = (run.binaries.iter().map(|one| (&*one.digest, &one.version)))
        .chain(run.given_images().map(|one| (one.identity(), &one.version)));
    let build_names = BTreeMap::from_iter(versions.filter_map(|(digest, version)| {
        let name = note.build_name.as_ref().or(version.as_ref())?;
        Some((digest.to_owned(), name.clone()))
    }));
    let recorded = check_result
        .as_ref()
        .and_then(|_| RecordedRun::read_timeline(&run_dir.history()).ok());
    let (occurrences, context) = match (&mut check_result, &note.startup_exit) {
        (Some(judgement), _) => name_findings(judgement, run_dir, &plan, recorded.as_ref()),
        (None, exit) => {
            let context = plan_context(&plan);
            let exits = exit.iter().zip(&note.failed);
            let found = exits
                .map(|(exit, reason)| startup_exit(reason, exit.log_line.as_deref(), &context));
            (found.collect(), context)
        }
    };
    let check_ref = check_result.as_ref();
    let unchecked: BTreeMap<String, String> = (check_ref.iter().flat_map(|one| &one.invariants))
        .filter(|one| one.verdict == Verdict::Inconclusive)
        .map(|one| {
            (
                one.id.clone(),
                with_relative_paths(&one.reason, run_dir.path()),
            )
        })
        .collect();
    let formats = audit_formats(run_dir).unwrap_or_default();
    let disruptions = recorded
        .as_ref()
        .map(|_| disruptions(&occurrences, &context, &plan.faults));
    let load = recorded
        .as_ref()
        .and_then(|run| run.evidence.as_ref()?.machine.as_ref());
    let starved = Duration::from_nanos(load.map_or(0, |load| load.starved_ns(0, u64::MAX)));
    Ok(Some(TrialRecord {
        id: run_dir.id().to_owned(),
        started: run.started,
        machine: run.host.kind(),
        system: run.system.clone(),
        builds: binaries.chain(images).collect(),
        build_names,
        verdict: check_ref.map(|check_result| check_result.verdict),
        inconclusive_reason: check_ref.and_then(inconclusive_reason),
        is_incomplete: run.ended_early.is_some()
            || misses_required(&unchecked, &plan.require, &formats.uncheckable),
        unknown_format: formats.unknown_format,
        unchecked,
        exercised: check_ref.map(exercised),
        features: features(&plan),
        tried: recorded
            .as_ref()
            .map(|run| tried(&plan, &run.timeline.effective())),
        situations: recorded
            .map(|run| situations::count(run_dir, &plan, &run))
            .unwrap_or_default(),
        disruptions: disruptions.unwrap_or_default(),
        occurrences,
        id_version: ID_VERSION,
        plan_s: plan.time.as_secs_f64(),
        entries: plan.faults.len(),
        phases: phases.collect(),
        stalled: (run.stalled.iter())
            .filter_map(|at| Some(plan.workloads.get(usize::from(*at))?.label()))
            .collect(),
        was_starved: starved > plan.time.mul_f64(STARVED_SHARE),
        note,
    }))
}

fn exercised(judgement: &Judgement) -> BTreeSet<String> {
    let decided = judgement
        .invariants
        .iter()
        .filter(|one| one.verdict != Verdict::Inconclusive);
    decided
        .filter(|one| !one.is_unexercised())
        .map(|one| one.id.clone())
        .collect()
}

/// The fields of `audit.json` that describe the formats that the audit cannot read.
#[derive(Default, Deserialize)]
#[serde(default)]
struct AuditFormats {
    unknown_format: Option<String>,
    uncheckable: Vec<String>,
}

fn audit_formats(run_dir: &RunDir) -> Option<AuditFormats> {
    serde_json::from_slice(&std::fs::read(run_dir.audit_json()).ok()?).ok()
}

/// Returns whether a required invariant is inconclusive for another reason than an unknown format.
fn misses_required(
    unchecked: &BTreeMap<String, String>,
    required: &[String],
    uncheckable: &[String],
) -> bool {
    unchecked.keys().any(|id| {
        (id == Invariant::SelfNonempty.as_str() || required.contains(id))
            && !uncheckable.contains(id)
    })
}

fn inconclusive_reason(check_result: &Judgement) -> Option<String> {
    let undecided = check_result.verdict == Verdict::Inconclusive;
    let mut invariants = check_result.invariants.iter().filter(|_| undecided);
    let first = invariants.find(|one| one.verdict == Verdict::Inconclusive)?;
    Some(format!("{}: {}", first.id, first.reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_format_does_not_make_a_trial_incomplete() {
        let required = ["ENC-OPEN".to_owned()];
        let mut unchecked = BTreeMap::from([(required[0].clone(), "version 3".to_owned())]);
        assert!(misses_required(&unchecked, &required, &[]));
        assert!(!misses_required(&unchecked, &required, &required));
        unchecked.insert("SELF-NONEMPTY".to_owned(), "too few operations".to_owned());
        assert!(misses_required(&unchecked, &required, &required));
    }
}
