//! `keyquake check --model` for the Jepsen workloads that have their own checker.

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

/// The names of the models on the command line.
pub const NAMES: [&str; Model::ALL.len()] = {
    let mut names = [""; Model::ALL.len()];
    let mut at = 0;
    while at < names.len() {
        names[at] = Model::ALL[at].name();
        at += 1;
    }
    names
};

/// The maximum number of examples printed per category. JSON output has all stored examples.
const EXAMPLES_SHOWN: usize = 8;

/// Checks a history against one of the models in [`NAMES`].
pub fn check(
    path: &Path,
    model: &str,
    format: Option<Format>,
    args: &HistoryArgs,
    as_json: bool,
) -> Result<Done, Failure> {
    let options = options(model.parse().map_err(input)?, args)?;
    let reader = open(path, format, args)?;
    let source = check_output::HistorySource::of(&reader);
    let report = elle_rs::workloads::check(reader, &options).map_err(|error| match error {
        WorkloadError::Read(error) => input(error),
        error => input(anyhow!("{}: {error}; the model is {model}", path.display())),
    })?;
    let certified = report
        .certificate
        .as_ref()
        .ok_or("the check was inconclusive");
    let written = check_output::write_files(path, format, args, certified)?;
    let more = json!({
        "model": model,
        "operations": report.operations,
        "counts": counts(&report.tallies),
    });
    let more = more.as_object().cloned().unwrap_or_default();
    let lines: Vec<String> = report.tallies.iter().filter_map(line).collect();
    let verdict = to_verdict(&report);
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

fn options(model: Model, args: &HistoryArgs) -> Result<Options, Failure> {
    let options = Options::new(model);
    transactions::reject_bank_options(args, model.name())?;
    if let Some(level) = &args.level {
        return Err(input(anyhow!(
            "--level {level} applies only to transaction models; {model} defines its own rules"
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
            "invalid --initial {initial}: {model} requires an integer"
        ))),
        Some(_) => Err(input(anyhow!(
            "--initial applies only to registers and counters, not to {model}"
        ))),
    }
}

fn to_verdict(report: &Report) -> InvariantVerdict {
    let counts: Vec<String> = report
        .tallies
        .iter()
        .filter(|(_, tally)| tally.count > 0)
        .map(|(kind, tally)| match *kind {
            "additions" | "attempts" | "keys" | "reads" | "writes" if tally.count == 1 => {
                format!("1 {}", kind.trim_end_matches('s'))
            }
            _ => format!("{} {kind}", tally.count),
        })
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
            format!("no violation of {model} in {rests_on}"),
        ),
        Decision::Undecided { reason } => (
            Verdict::Inconclusive,
            format!("undecided: {reason}; checked {rests_on}"),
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
        exercised: Some(report.operations),
        unchecked: Vec::new(),
    }
}

fn counts(tallies: &BTreeMap<&'static str, Tally>) -> Value {
    let count = |(kind, tally): (&&str, &Tally)| {
        let count = json!({"count": tally.count, "examples": tally.examples});
        ((*kind).to_owned(), count)
    };
    Value::Object(tallies.iter().map(count).collect())
}

/// Formats a category with its first examples, or returns `None` if it has none.
fn line((kind, tally): (&&'static str, &Tally)) -> Option<String> {
    let examples = &tally.examples[..tally.examples.len().min(EXAMPLES_SHOWN)];
    let more = match tally.count - examples.len() as u64 {
        _ if examples.is_empty() => return None,
        0 => String::new(),
        more => format!(", and {more} more"),
    };
    Some(format!("{kind}: {}{more}", examples.join(", ")))
}
