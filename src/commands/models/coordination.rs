//! `keyquake check --model` for owner-aware locks, semaphores and versioned registers.

use std::path::Path;

use anyhow::anyhow;
use elle_rs::coordination::{self, CheckError, Model, Options};
use elle_rs::history::stream::Format;
use elle_rs::linear::Outcome;
use keyquake_invariants::Invariant;
use keyquake_judge::{InvariantVerdict, Verdict};
use keyquake_results::counted;
use serde_json::json;

use crate::cli::HistoryArgs;
use crate::commands::open_history::open;
use crate::commands::{check_output, transactions};
use crate::exit::{Done, Failure, input};

/// Checks a history for linearizability.
pub fn check(
    path: &Path,
    model: Model,
    format: Option<Format>,
    args: &HistoryArgs,
    as_json: bool,
) -> Result<Done, Failure> {
    transactions::reject_bank_options(args, model.name())?;
    if args.level.is_some() || args.initial.is_some() {
        return Err(input(anyhow!(
            "{model} is checked for linearizability, starting from an empty object; remove --level and --initial"
        )));
    }
    let mut options = Options::new(model);
    options.permits = args.permits;
    options.budget = args.budget.unwrap_or(options.budget);
    let reader = open(path, format, args)?;
    let source = check_output::HistorySource::of(&reader);
    let report = coordination::check(reader, &options).map_err(|error| match error {
        CheckError::Read(error) => input(error),
        CheckError::NoPermits => input(anyhow!(
            "--model semaphore requires --permits N, the number of permits"
        )),
        error => input(anyhow!("{}: {error}", path.display())),
    })?;
    let certificate = report.certificate();
    let certified = certificate.as_ref().ok_or("the check was inconclusive");
    let written = check_output::write_files(path, format, args, certified)?;
    let more = json!({"model": model.name(), "operations": report.read});
    let more = more.as_object().cloned().unwrap_or_default();
    let verdict = to_verdict(&report);
    let violated =
        |part: &&elle_rs::linear::PartReport| matches!(part.outcome, Outcome::Violated { .. });
    let keys: Vec<_> = report
        .parts
        .iter()
        .filter(violated)
        .map(|part| part.key.clone())
        .collect();
    check_output::print_verdict(verdict, &keys, &written, more, &[], &source, as_json)
}

fn to_verdict(report: &coordination::Report) -> InvariantVerdict {
    let mut findings = Vec::new();
    let mut undecided = None;
    for part in &report.parts {
        match &part.outcome {
            Outcome::Valid { .. } => {}
            Outcome::Violated { finding, .. } => findings.push(finding.clone().into()),
            Outcome::Undecided { reason } => undecided = undecided.or(Some(reason)),
        }
    }
    let objects = report.parts.len();
    let summary = format!(
        "{} on {} ({})",
        counted(report.read, "operation"),
        counted(objects as u64, "object"),
        report.options.model
    );
    let (verdict, reason) = match (findings.len(), undecided, &report.torn) {
        (broken @ 1.., ..) => (
            Verdict::Violated,
            format!("not linearizable: {broken} of {objects} objects; checked {summary}"),
        ),
        (0, Some(reason), _) => (Verdict::Inconclusive, format!("undecided: {reason}")),
        (0, None, Some(torn)) => (
            Verdict::Inconclusive,
            format!("{torn}; the rest of the history is linearizable"),
        ),
        (0, None, None) if objects == 0 => (
            Verdict::Inconclusive,
            "the history has no operation that took effect".to_owned(),
        ),
        (0, None, None) => (Verdict::Valid, format!("linearizable: {summary}")),
    };
    InvariantVerdict {
        id: Invariant::Lin.into(),
        verdict,
        reason,
        findings,
        unchecked: Vec::new(),
        exercised: Some(
            report
                .parts
                .iter()
                .map(|part| part.operations - part.pending)
                .sum(),
        ),
    }
}
