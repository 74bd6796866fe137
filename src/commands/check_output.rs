//! The output of `keyquake check --model`: the requested files and the verdict.

use std::path::Path;

use anyhow::{Context, anyhow};
use elle_rs::certificate::Certificate;
use elle_rs::history::stream::{FailureLookup, Format, LineCounter, LineCounts, Reader};
use elle_rs::picture::{self, PictureError};
use keyquake_judge::InvariantVerdict;
use keyquake_results::counted;
use serde_json::{Map, Value, json};

use super::{history_failures, history_violations};
use crate::cli::HistoryArgs;
use crate::exit::{Done, Failure, input};

/// Provides details of a history after a checker has consumed its reader.
pub struct HistorySource {
    counter: LineCounter,
    failures: FailureLookup,
}

impl HistorySource {
    pub fn of(reader: &Reader) -> Self {
        HistorySource {
            counter: reader.line_counter(),
            failures: FailureLookup::new(reader),
        }
    }
}

/// The requested files that were written.
pub struct WrittenFiles<'a> {
    certificate: Option<&'a Path>,
    picture: Option<&'a Path>,
    /// The reasons why other requested files were not written.
    without: Vec<String>,
}

/// Writes the certificate and the diagram, if they were requested.
pub fn write_files<'a>(
    path: &Path,
    format: Option<Format>,
    args: &'a HistoryArgs,
    certificate: Result<&Certificate, &str>,
) -> Result<WrittenFiles<'a>, Failure> {
    let mut written = WrittenFiles {
        certificate: None,
        picture: None,
        without: Vec::new(),
    };
    let certificate = match certificate {
        Ok(certificate) => certificate,
        Err(reason) => {
            let missing = [
                args.certificate.as_ref().map(|_| "certificate"),
                args.picture.as_ref().map(|_| "diagram"),
            ];
            let missing: Vec<&str> = missing.into_iter().flatten().collect();
            if !missing.is_empty() {
                let missing = missing.join(" and no ");
                written.without.push(format!("no {missing}: {reason}"));
            }
            return Ok(written);
        }
    };
    if let Some(file) = &args.certificate {
        std::fs::write(file, certificate.text())
            .with_context(|| format!("failed to write the certificate {}", file.display()))?;
        written.certificate = Some(file);
    }
    if let Some(file) = &args.picture {
        match render_svg(path, format, certificate)? {
            Ok(diagram) => {
                std::fs::write(file, diagram)
                    .with_context(|| format!("failed to write the diagram {}", file.display()))?;
                written.picture = Some(file);
            }
            Err(reason) => written.without.push(format!("no diagram: {reason}")),
        }
    }
    Ok(written)
}

/// Renders the counterexample as SVG. Returns `Ok(Err(reason))` if the certificate has no counterexample.
fn render_svg(
    path: &Path,
    format: Option<Format>,
    certificate: &Certificate,
) -> Result<Result<String, String>, Failure> {
    let reader = Reader::open(path, format).map_err(input)?;
    match picture::draw(certificate, reader) {
        Ok(diagram) => Ok(Ok(diagram)),
        Err(PictureError::Nothing { verdict }) => Ok(Err(format!(
            "the verdict is {verdict}, so there is no counterexample"
        ))),
        Err(PictureError::Read(error)) => Err(input(error)),
        Err(error) => Err(input(anyhow!("{}: {error}", path.display()))),
    }
}

/// Prints a verdict. `more` holds extra fields for the JSON output, and `lines` holds extra lines to print below the
/// findings in the text output. `keys` gives each finding's key as EDN, because [`Violation`](keyquake_judge::Violation)
/// can hold only numeric keys.
pub fn print_verdict(
    mut verdict: InvariantVerdict,
    keys: &[Option<String>],
    written: &WrittenFiles<'_>,
    more: Map<String, Value>,
    lines: &[String],
    source: &HistorySource,
    as_json: bool,
) -> Result<Done, Failure> {
    let HistorySource { counter, failures } = source;
    let completions = failures.completions().map_err(input)?;
    history_failures::quote_errors(&mut verdict.findings, failures);
    if as_json {
        let mut output = json!({
        "verdict": verdict.verdict,
        "certificate": written.certificate,
        "picture": written.picture,
        "without": written.without,
        "completions": completions,
        });
        if let Some(output) = output.as_object_mut() {
            // `json!` would copy the findings.
            output.insert(
                "invariants".to_owned(),
                Value::Array(vec![with_keys(&verdict, keys)?]),
            );
            output.extend(more);
            output.extend(
                counter
                    .counts()
                    .map(|counts| ("lines".to_owned(), json!(counts))),
            );
        }
        println!("{}", serde_json::to_string_pretty(&output)?);
        return Ok(Done::Judged(verdict.verdict));
    }
    let mut output = vec![verdict.to_string()];
    output.extend(history_violations::lines(&verdict.findings, keys));
    output.extend_from_slice(lines);
    output.extend(history_failures::summary(&completions, &verdict));
    output.extend(counter.counts().map(describe_lines));
    for (what, file) in [
        ("certificate", written.certificate),
        ("diagram", written.picture),
    ] {
        if let Some(file) = file {
            output.push(format!("{what}: {}", file.display()));
        }
    }
    output.extend_from_slice(&written.without);
    // Print everything in a single write, which is noticeably faster when checking many short histories.
    println!("{}\n{}", output.join("\n"), verdict.verdict);
    Ok(Done::Judged(verdict.verdict))
}

/// Says how much of a text history was read.
pub fn describe_lines(counts: LineCounts) -> String {
    format!(
        "read {} from {}, and skipped {}",
        counted(counts.operations, "operation"),
        counted(counts.read, "line"),
        counted(counts.skipped, "other line")
    )
}

/// Converts the verdict to JSON. Keys that are not integers are written as EDN strings.
fn with_keys(verdict: &InvariantVerdict, keys: &[Option<String>]) -> Result<Value, Failure> {
    let mut output = serde_json::to_value(verdict)?;
    let findings = output.get_mut("findings").and_then(Value::as_array_mut);
    for (finding, key) in findings.into_iter().flatten().zip(keys) {
        let (Some(key), Some(shown)) = (key, finding.get_mut("key")) else {
            continue;
        };
        if shown.is_null() {
            *shown = key.parse::<i64>().map_or(json!(key), Value::from);
        }
    }
    Ok(output)
}
