//! `keyquake check --model list-append --level serializable`: checks transactions from any tool against an isolation
//! level.

use std::path::Path;

use anyhow::anyhow;
use elle_rs::history::stream::Format;
use elle_rs::levels::{Level, UnknownLevel};
use elle_rs::transactions::{self, Model, Options};
use elle_rs::txn::TransactionsError;
use keyquake_judge::by_model;
use keyquake_plan::names::unknown;
use serde_json::json;

use super::check_output;
use super::open_history::open;
use crate::cli::HistoryArgs;
use crate::exit::{Done, Failure, input};

/// Checks a history file at `--level`, which defaults to strict serializability.
pub fn check(
    path: &Path,
    model: Model,
    format: Option<Format>,
    args: &HistoryArgs,
    as_json: bool,
) -> Result<Done, Failure> {
    let options = options(model, args)?;
    let reader = open(path, format, args)?;
    let source = check_output::HistorySource::of(&reader);
    let checked = transactions::diagnose(reader, &options, args.initial.as_deref());
    let report = checked.map_err(|error| match error {
        TransactionsError::Read(error) => input(error),
        error => input(anyhow!("{}: {error}", path.display())),
    })?;
    let verdict = by_model::of_transactions(&report);
    let certified = match (&report.vacuous, &report.certificate) {
        (Some(reason), _) => Err(reason.as_str()),
        (None, Some(certificate)) => Ok(certificate),
        (None, None) => Err(report.uncertified.as_deref().unwrap_or_default()),
    };
    let written = check_output::write_files(path, format, args, certified)?;
    let ruled = &report.outcome.ruled;
    let more = json!({
        "model": model.to_string(),
        "level": options.level.name(),
        "not": ruled.not,
        "also_not": ruled.also_not,
        "may_hold": ruled.may_hold,
    });
    let more = more.as_object().cloned().unwrap_or_default();
    let mut lines = Vec::new();
    if !ruled.not.is_empty() {
        lines.push(format!("ruled out: {}", ruled.not.join(", ")));
        if !ruled.may_hold.is_empty() {
            lines.push(format!("may still hold: {}", ruled.may_hold.join(", ")));
        }
    }
    let has_unwritten_read = verdict
        .findings
        .iter()
        .any(|finding| finding.anomaly == "thin-air");
    if has_unwritten_read && has_initial(model) && args.initial.is_none() {
        lines.push("if all keys held a value before the test, pass it with --initial".to_owned());
    }
    check_output::print_verdict(
        verdict,
        &report.keys,
        &written,
        more,
        &lines,
        &source,
        as_json,
    )
}

fn has_initial(model: Model) -> bool {
    matches!(model, Model::RwRegister | Model::Rmw | Model::LongFork)
}

fn parse_level(name: &str) -> anyhow::Result<Level> {
    name.parse().map_err(|error| match error {
        // This error names the nearest level even if it is not similar.
        UnknownLevel::Misspelt { .. } => {
            let names = Vec::from_iter(Level::all().map(Level::name));
            let message = format!(
                "unknown isolation level {name:?}; expected one of {}",
                names.join(", ")
            );
            unknown(message, name, &names)
        }
        other => other.into(),
    })
}

fn options(model: Model, args: &HistoryArgs) -> Result<Options, Failure> {
    if let Some(levels) = args.level.as_ref().filter(|level| level.contains(',')) {
        return Err(input(anyhow!(
            "cannot check several levels ({levels}) together; pass the strongest, and the output lists the weaker \
             levels that are ruled out"
        )));
    }
    let level = args
        .level
        .as_deref()
        .map(parse_level)
        .transpose()
        .map_err(input)?
        .unwrap_or(Level::StrictSerializable);
    if args.initial.is_some() && !has_initial(model) {
        return Err(input(anyhow!(
            "{model} is a transaction model without --initial; only rw-register, rmw and long-fork accept it"
        )));
    }
    if model != Model::Bank {
        reject_bank_options(args, &model.to_string())?;
    }
    Ok(Options {
        budget: args.budget.unwrap_or(Options::BUDGET),
        total: args.total_amount,
        allow_negative: args.allow_negative_balances,
        ..Options::new(model, level)
    })
}

/// Rejects the options that apply only to the bank model.
pub fn reject_bank_options(args: &HistoryArgs, model: &str) -> Result<(), Failure> {
    let name = match (args.total_amount, args.allow_negative_balances) {
        (Some(_), _) => "--total-amount",
        (None, true) => "--allow-negative-balances",
        (None, false) => return Ok(()),
    };
    Err(input(anyhow!(
        "{name} applies only to --model bank, not to {model}"
    )))
}
