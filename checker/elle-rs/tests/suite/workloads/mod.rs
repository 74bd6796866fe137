//! Tests of the Jepsen workloads. On small random histories, each checker is compared with a literal definition that
//! tries all orders, and every certificate is verified.

mod by_hand;
mod causes;
mod claims;
mod conventions;
mod counters;
mod ids;
mod jepsen;
mod logs;
mod queues;
mod rows;
mod sets;
mod timed;

use std::io::Cursor;
use std::path::Path;

use elle_rs::history::stream::Reader;
use elle_rs::txn::Decision;
use elle_rs::verify::verify;
use elle_rs::workloads::{Model, Options, Report, check};

fn reader(text: &str) -> Reader {
    let bytes = Cursor::new(text.as_bytes().to_vec());
    Reader::from_read(bytes, Path::new("h"), None).unwrap()
}

/// Checks a history, and verifies its certificate if there is one.
fn checked(text: &str, options: &Options) -> Report {
    let report = check(reader(text), options).unwrap_or_else(|error| panic!("{error}\n{text}"));
    assert_eq!(
        report.certificate.is_none(),
        verdict(&report) == "undecided"
    );
    if let Some(certificate) = &report.certificate {
        let verified = verify(certificate, reader(text))
            .unwrap_or_else(|error| panic!("{error}\n{text}{certificate:#?}"));
        assert_eq!(verified.verdict, verdict(&report));
    }
    report
}

fn checked_as(text: &str, model: Model) -> Report {
    checked(text, &Options::new(model))
}

fn verdict(report: &Report) -> &'static str {
    match report.decision {
        Decision::Valid => "valid",
        Decision::Violated { .. } => "violated",
        Decision::Undecided { .. } => "undecided",
    }
}

/// Returns the anomalies found, or the reason why the history is undecided.
fn reasons(report: &Report) -> String {
    match &report.decision {
        Decision::Valid => String::new(),
        Decision::Undecided { reason } => reason.clone(),
        Decision::Violated { findings } => {
            let explanations = findings
                .iter()
                .map(|f| format!("{}: {}", f.anomaly, f.explanation));
            explanations.collect::<Vec<_>>().join("\n")
        }
    }
}
