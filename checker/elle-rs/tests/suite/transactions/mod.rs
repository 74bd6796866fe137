//! Tests of transaction histories written by other tools, with arbitrary function names and keys, and with data that
//! is recorded only once or omitted.

use std::io::Cursor;
use std::path::Path;

use elle_rs::history::stream::{Format, Reader};
use elle_rs::transactions::{Options, Report, check_with};
use elle_rs::txn::{Decision, TransactionsError};
use elle_rs::verify::verify;

mod banks;
mod counters;
mod keys;
mod objects;
mod reading;
mod witnesses;

fn reader(text: &str) -> Reader {
    let bytes = Cursor::new(text.as_bytes().to_vec());
    Reader::from_read(bytes, Path::new("test.edn"), Some(Format::Edn)).unwrap()
}

/// Builds EDN events from lines of `process kind function value`.
fn events(lines: &str) -> String {
    let lines = lines.lines().map(str::trim);
    let events = lines.filter(|line| !line.is_empty()).map(|line| {
        let mut tokens = line.splitn(4, ' ');
        let [process, kind, function, value] = [(); 4].map(|()| tokens.next().unwrap());
        format!("{{:process {process}, :type :{kind}, :f :{function}, :value {value}}}\n")
    });
    events.collect()
}

/// Checks a history, and verifies its certificate if there is one.
fn check(text: &str, options: &Options) -> Result<Report, TransactionsError> {
    let report = check_with(reader(text), options)?;
    if let Some(certificate) = &report.certificate {
        verify(certificate, reader(text)).unwrap_or_else(|error| panic!("{error}\n{text}"));
    }
    Ok(report)
}

fn verdict(report: &Report) -> &'static str {
    match &report.outcome.decision {
        Decision::Valid => "valid",
        Decision::Violated { .. } => "violated",
        Decision::Undecided { .. } => "undecided",
    }
}

/// Returns the reason why the history is violated or undecided.
fn reasons(report: &Report) -> String {
    match &report.outcome.decision {
        Decision::Valid => String::new(),
        Decision::Undecided { reason } => reason.clone(),
        Decision::Violated { findings } => {
            let explanations = findings.iter().map(|f| f.explanation.as_str());
            explanations.collect::<Vec<_>>().join("\n")
        }
    }
}
