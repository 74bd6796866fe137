//! Checks a history against a model of any family, and verifies the certificate.

use elle_rs::certificate::Certificate;
use elle_rs::levels::Level;
use elle_rs::verify::verify;
use elle_rs::{coordination, linear, transactions, workloads};

use super::reader;

/// Returns the certificate, which an inconclusive check lacks, and a dump of the report.
pub fn check(
    model: &str,
    text: &str,
) -> Result<(Option<Certificate>, String), Box<dyn std::error::Error>> {
    let history = reader(text, None)?;
    Ok(
        if let Some(&model) = linear::ModelName::ALL
            .iter()
            .find(|one| one.name() == model)
        {
            let report = linear::check(history, &linear::Options::new(model))?;
            (report.certificate(), format!("{report:?}"))
        } else if let Some(&model) = workloads::Model::ALL.iter().find(|one| one.name() == model) {
            let report = workloads::check(history, &workloads::Options::new(model))?;
            (report.certificate, format!("{:?}", report.decision))
        } else if let Some(&model) = coordination::Model::ALL
            .iter()
            .find(|one| one.name() == model)
        {
            let mut options = coordination::Options::new(model);
            options.permits = (model.name() == "semaphore").then_some(1);
            let report = coordination::check(history, &options)?;
            (report.certificate(), format!("{:?}", report.parts))
        } else {
            let report = transactions::check_with(
                history,
                &transactions::Options::new(model.parse()?, Level::StrictSerializable),
            )?;
            (report.certificate, format!("{:?}", report.outcome))
        },
    )
}

/// Returns `valid`, `violated` or `inconclusive`.
pub fn verdict(model: &str, text: &str) -> String {
    match check(model, text).unwrap_or_else(|error| panic!("{model}: {error}\n{text}")) {
        (None, _) => "inconclusive".to_owned(),
        (Some(certificate), _) => {
            let verified = verify(&certificate, reader(text, None).unwrap());
            verified
                .unwrap_or_else(|error| panic!("{model}: {error}\n{text}"))
                .verdict
        }
    }
}

/// Writes sequential operations as `history.txt`. Each has the form `process|f|request|type|response`, optionally
/// followed by `|error`.
pub fn history_txt(operations: &[&str]) -> String {
    let lines = operations.iter().map(|operation| {
        let [process, f, request, kind, rest] = Vec::from_iter(operation.splitn(5, '|'))[..] else {
            return format!("{operation}\n");
        };
        let rest = rest.replace('|', "\t");
        format!("{process}\t:invoke\t:{f}\t{request}\n{process}\t:{kind}\t:{f}\t{rest}\n")
    });
    lines.collect()
}
