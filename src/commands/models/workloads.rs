//! `keyquake check --model`: workloads of Jepsen with a checker of their own.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::anyhow;
use elle_rs::history::stream::Format;
use elle_rs::txn::Decision;
use elle_rs::workloads::{Model, Options, Report, Tally, WorkloadError};
use keyquake_judge::{InvariantVerdict, Verdict};
use keyquake_results::counted;
use serde_json::{Value, json};

use crate::cli::HistoryArgs;
use crate::commands::open_history::open;
use crate::commands::{check_output, transactions};
use crate::exit::{Done, Failure, input};

/// The models, by their names on the command line.
pub const NAMES: [&str; Model::ALL.len()] = {
    let mut names = [""; Model::ALL.len()];
    let mut at = 0;
    while at < names.len() {
        names[at] = Model::ALL[at].name();
        at += 1;
    }
    names
};

/// Examples told of each kind; JSON has all that are kept.
const EXAMPLES_TOLD: usize = 8;

/// Checks a history by a model in [`NAMES`].
pub fn check(
    path: &Path,
    model: &str,
    format: Option<Format>,
    args: &HistoryArgs,
    as_json: bool,
) -> Result<Done, Failure> {
    let options = options(model.parse().map_err(input)?, args)?;
    let reader = open(path, format, args)?;
    let report = elle_rs::workloads::check(reader, &options).map_err(|error| match error {
        WorkloadError::Read(error) => input(error),
        error => input(anyhow!("{}: {error}; the model is {model}", path.display())),
    })?;
    let certified = report.certificate.as_ref().ok_or("nothing was decided");
    let written = check_output::write_files(path, format, args, certified)?;
    let more = json!({
        "model": model,
        "operations": report.operations,
        "counts": counts(&report.tallies),
    });
    let more = more.as_object().cloned().unwrap_or_default();
    let lines: Vec<String> = report.tallies.iter().filter_map(line).collect();
    let judged = judged(&report);
    check_output::print_verdict(&judged, &report.keys, &written, more, &lines, as_json)
}

fn options(model: Model, args: &HistoryArgs) -> Result<Options, Failure> {
    let options = Options::new(model);
    transactions::refuse_bank_options(args, model.name())?;
    if let Some(level) = &args.level {
        return Err(input(anyhow!(
            "--level {level} is for models of transactions; {model} has a definition of its own"
        )));
    }
    match args
        .initial
        .as_deref()
        .map(|initial| (initial, initial.parse()))
    {
        None => Ok(options),
        Some((_, Ok(initial))) if model.has_initial() => Ok(options.starting_at(initial)),
        Some((initial, Err(_))) if model.has_initial() => Err(input(anyhow!(
            "--initial {initial}: of {model} it must be a whole number"
        ))),
        Some(_) => Err(input(anyhow!(
            "--initial is for registers and counters, not for {model}"
        ))),
    }
}

fn judged(report: &Report) -> InvariantVerdict {
    let counts = report.tallies.iter().filter(|(_, tally)| tally.count > 0);
    let counts: Vec<String> = counts
        .map(|(kind, tally)| format!("{} {kind}", tally.count))
        .collect();
    let rests_on = format!(
        "{}: {}",
        counted(report.operations, "operation"),
        match &counts[..] {
            [] => "nothing counted".to_owned(),
            counts => counts.join(", "),
        }
    );
    let model = report.model;
    let (verdict, reason) = match &report.decision {
        Decision::Valid => (
            Verdict::Valid,
            format!("nothing that {model} forbids in {rests_on}"),
        ),
        Decision::Undecided { reason } => (
            Verdict::Inconclusive,
            format!("undecided: {reason}; looked at {rests_on}"),
        ),
        Decision::Violated { .. } => (
            Verdict::Violated,
            format!("the history violates {model}; checked {rests_on}"),
        ),
    };
    let findings = match &report.decision {
        Decision::Violated { findings } => findings.iter().cloned().map(Into::into).collect(),
        _ => Vec::new(),
    };
    InvariantVerdict {
        id: model.name().to_owned(),
        verdict,
        reason,
        findings,
    }
}

fn counts(tallies: &BTreeMap<&'static str, Tally>) -> Value {
    let count = |(kind, tally): (&&str, &Tally)| {
        let count = json!({"count": tally.count, "examples": tally.examples});
        ((*kind).to_owned(), count)
    };
    Value::Object(tallies.iter().map(count).collect())
}

/// A kind with its first examples.
fn line((kind, tally): (&&'static str, &Tally)) -> Option<String> {
    let told = &tally.examples[..tally.examples.len().min(EXAMPLES_TOLD)];
    let more = match tally.count - told.len() as u64 {
        _ if told.is_empty() => return None,
        0 => String::new(),
        more => format!(", and {more} more"),
    };
    Some(format!("{kind}: {}{more}", told.join(", ")))
}
