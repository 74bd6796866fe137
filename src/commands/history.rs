//! `keyquake check --model`: checks a history from any tool for linearizability. Transaction models are in
//! [`super::transactions`], and locks and Jepsen workloads are in [`super::models`].

use std::path::Path;

use anyhow::anyhow;
use elle_rs::coordination;
use elle_rs::history::stream::Format;
use elle_rs::linear::{self, CheckError, Counterexample, ModelName, Options, Outcome, Report};
use keyquake_judge::by_model;
use serde_json::json;

use super::export::export;
use super::open_history::{format, open};
use super::{check_output, models, outputs, transactions};
use crate::cli::HistoryArgs;
use crate::cli::model_names::{canonical, unknown_model};
use crate::exit::{Done, Failure, input};

/// The value of `--model`. It is parsed once instead of once per history, because looking up a name in the wrong model
/// family computes spelling suggestions, which is slow.
pub struct ModelArg<'a> {
    name: &'a str,
    family: Family,
}

#[derive(Clone, Copy)]
enum Family {
    Transactions(elle_rs::transactions::Model),
    Coordination(coordination::Model),
    Workload,
    Linear(ModelName),
}

impl ModelArg<'_> {
    pub fn parse(name: &str) -> Result<ModelArg<'_>, Failure> {
        let name = canonical(name);
        let family = if let Ok(model) = name.parse() {
            Family::Transactions(model)
        } else if let Ok(model) = name.parse() {
            Family::Coordination(model)
        } else if models::workloads::NAMES.contains(&name) {
            Family::Workload
        } else {
            Family::Linear(name.parse().map_err(|_| input(unknown_model(name)))?)
        };
        Ok(ModelArg { name, family })
    }
}

/// Checks a history file against a model.
pub fn check(
    path: &Path,
    model: &ModelArg<'_>,
    args: &HistoryArgs,
    as_json: bool,
) -> Result<Done, Failure> {
    let format = format(args.format.as_deref())?;
    outputs::check(path, args)?;
    if args.permits.is_some() && !matches!(model.family, Family::Coordination(_)) {
        return Err(input(anyhow!(
            "--permits applies only to semaphores and reentrant locks, not to {}",
            model.name
        )));
    }
    let done = match model.family {
        Family::Transactions(model) => transactions::check(path, model, format, args, as_json)?,
        Family::Coordination(model) => {
            models::coordination::check(path, model, format, args, as_json)?
        }
        Family::Workload => models::workloads::check(path, model.name, format, args, as_json)?,
        Family::Linear(model) => return check_linear(path, model, format, args, as_json),
    };
    if let Some(file) = &args.export {
        export(path, format, None, file)?;
    }
    Ok(done)
}

fn check_linear(
    path: &Path,
    model: ModelName,
    format: Option<Format>,
    args: &HistoryArgs,
    as_json: bool,
) -> Result<Done, Failure> {
    transactions::reject_bank_options(args, model.name())?;
    if let Some(level) = &args.level {
        return Err(input(anyhow!(
            "--level {level} applies only to transaction models; {} is checked for linearizability",
            model.name()
        )));
    }
    let holds_values = matches!(
        model,
        ModelName::Register | ModelName::CasRegister | ModelName::MultiRegister | ModelName::KvMap
    );
    if let Some(initial) = args.initial.as_ref().filter(|_| !holds_values) {
        return Err(input(anyhow!(
            "--initial {initial} applies only to registers and maps; a {model} starts empty"
        )));
    }
    let options = Options {
        budget: args.budget.unwrap_or(Options::BUDGET),
        ..Options::new(model)
    };
    let reader = open(path, format, args)?;
    let source = check_output::HistorySource::of(&reader);
    // Minimize the counterexample only if a certificate or diagram was requested, because no other output shows it.
    let wants_proof = args.certificate.is_some() || args.picture.is_some();
    let counterexample = if wants_proof {
        Counterexample::Minimal
    } else {
        Counterexample::Any
    };
    let report = linear::check_with(reader, &options, args.initial.as_deref(), counterexample)
        .map_err(|error| match error {
            CheckError::Read(error) => input(error),
            error => input(anyhow!("{}: {error}", path.display())),
        })?;
    let verdict = by_model::of_operations(&report);
    let certificate = wants_proof.then(|| report.certificate()).flatten();
    let certified = certificate.as_ref().ok_or("the check was inconclusive");
    let written = check_output::write_files(path, format, args, certified)?;
    if let Some(file) = &args.export {
        export(path, format, Some(model), file)?;
    }
    let more = json!({"model": model.name(), "operations": report.read});
    let more = more.as_object().cloned().unwrap_or_default();
    check_output::print_verdict(
        verdict,
        &keys(&report),
        &written,
        more,
        &[],
        &source,
        as_json,
    )
}

/// Returns the key of each finding, as written in the history. For an element of a set or queue, this is the key of
/// the whole object.
fn keys(report: &Report) -> Vec<Option<String>> {
    let violated = |part: &&linear::PartReport| matches!(part.outcome, Outcome::Violated { .. });
    let parts = report.parts.iter().filter(violated);
    parts.map(|part| part.object.clone()).collect()
}
