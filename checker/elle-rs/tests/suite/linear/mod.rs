//! Tests of the named linearizability models and their certificates.

mod appends;
mod budget;
mod drains;
mod exact;
mod keys;
mod minimal;
mod names;
mod random;
mod registers;
mod responses;
mod textbook;
mod verifier;

use std::io::Cursor;
use std::path::Path;

use elle_rs::certificate::Certificate;
use elle_rs::history::stream::{Format, Reader};
use elle_rs::linear::{ModelName, Options, Outcome, Report, check};
use elle_rs::verify::{Verified, VerifyError, verify};
use textbook::{Timed, observes_state};

fn reader(edn: &str) -> Reader {
    let input = Cursor::new(edn.as_bytes().to_vec());
    Reader::from_read(input, Path::new("h"), Some(Format::Edn)).unwrap()
}

fn checked(edn: &str, model: ModelName) -> Report {
    check(reader(edn), &Options::new(model)).unwrap()
}

/// Returns whether the history is valid. Panics if a part is undecided.
fn is_valid(report: &Report) -> bool {
    report.parts.iter().all(|part| match &part.outcome {
        Outcome::Valid { .. } => true,
        Outcome::Violated { .. } => false,
        Outcome::Undecided { reason } => panic!("{reason}"),
    })
}

/// Returns whether a history is undecided because it is vacuous.
fn is_silent(report: &Report) -> bool {
    let [part] = &report.parts[..] else {
        return false;
    };
    let Outcome::Undecided { reason } = &part.outcome else {
        return false;
    };
    let reasons = [
        "nothing was read",
        "all reads returned the initial state",
        "no operation was acknowledged",
        "has no operations from clients",
    ];
    report.certificate().is_none() && reasons.iter().any(|message| reason.contains(message))
}

/// Compares the verdict on a history with `expected`, and verifies its certificate. If the history is vacuous, checks
/// that it is reported as such and returns `false`.
fn confirmed(report: &Report, operations: &[Timed], text: &str, expected: bool) -> bool {
    if expected && !observes_state(operations) {
        assert!(is_silent(report), "{text}{report:#?}");
        return false;
    }
    assert_eq!(is_valid(report), expected, "{text}{report:#?}");
    let certificate = report.certificate().unwrap();
    let result = verified(&certificate, text)
        .unwrap_or_else(|error| panic!("{error}\n{text}{certificate:#?}"));
    assert_eq!(result.verdict == "valid", expected);
    true
}

/// Builds a history from (process, kind, function, value).
fn entries(lines: &[(u32, &str, &str, &str)]) -> String {
    let spelled = lines.iter().map(|(process, kind, f, value)| {
        format!("{{:process {process}, :type :{kind}, :f :{f}, :value {value}}}\n")
    });
    spelled.collect()
}

fn verified(certificate: &Certificate, edn: &str) -> Result<Verified, VerifyError> {
    verify(certificate, reader(edn))
}
