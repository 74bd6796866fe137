//! Checks the public linearizability corpora through the streaming reader and the named models.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

use elle_rs::history::stream::Reader;
use elle_rs::linear::{Method, ModelName, Options, Outcome, check};
use elle_rs::verify::verify;

use crate::{corpora, files};

/// Returns whether a history file is linearizable. A history without any response counts as linearizable.
fn linearizable(path: &Path, options: &Options) -> bool {
    let started = Instant::now();
    let reader = Reader::open(path, None).unwrap();
    let report = check(reader, options).unwrap();
    let searched = |part: &&elle_rs::linear::PartReport| part.method == Method::Search;
    println!(
        "{}: {} operations, {} of {} parts searched, {:?}",
        path.display(),
        report.read,
        report.parts.iter().filter(searched).count(),
        report.parts.len(),
        started.elapsed()
    );
    assert_eq!(report.torn, None, "{}", path.display());
    if let [part] = &report.parts[..]
        && let Outcome::Undecided { reason } = &part.outcome
        && reason.starts_with("no operation was acknowledged")
    {
        return true;
    }
    let certificate = report.certificate().unwrap();
    let started = Instant::now();
    let verified = verify(&certificate, Reader::open(path, None).unwrap())
        .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    println!(
        "    {}: {}, {:?}",
        verified.verdict,
        verified.rests_on,
        started.elapsed()
    );
    let mut valid = true;
    for part in &report.parts {
        match &part.outcome {
            Outcome::Valid { witness } => {
                let acknowledged = part.operations - part.pending;
                assert!(witness.len() as u64 >= acknowledged, "{}", path.display());
            }
            Outcome::Violated { finding, .. } => {
                println!("    {}: {}", finding.anomaly, finding.explanation);
                valid = false;
            }
            Outcome::Undecided { reason } => panic!("{}: {reason}", path.display()),
        }
    }
    valid
}

#[test]
fn porcupine() {
    let corpora = corpora();
    let expected = std::fs::read_to_string(corpora.join("porcupine/expected.json")).unwrap();
    let expected: BTreeMap<String, bool> = serde_json::from_str(&expected).unwrap();
    let mut checked = 0;
    for (name, expected) in &expected {
        let model = if name.starts_with("jepsen/") {
            ModelName::CasRegister
        } else {
            ModelName::KvMap
        };
        let path = corpora.join("porcupine").join(name);
        assert_eq!(
            linearizable(&path, &Options::new(model)),
            *expected,
            "{name}"
        );
        checked += 1;
    }
    assert_eq!(checked, 102 + 6);
}

#[test]
fn knossos() {
    let corpora = corpora();
    let mut checked = 0;
    for (model, initial) in [
        (ModelName::CasRegister, None),
        // The corpus has one multi-register history, whose header comment gives 0 as the initial value.
        (ModelName::MultiRegister, Some(0)),
        (ModelName::Mutex, None),
    ] {
        for (dir, expected) in [("good", true), ("bad", false)] {
            let dir = corpora.join("knossos").join(model.name()).join(dir);
            if !dir.is_dir() {
                continue;
            }
            for path in files(&dir) {
                let options = Options {
                    initial,
                    ..Options::new(model)
                };
                assert_eq!(
                    linearizable(&path, &options),
                    expected,
                    "{}",
                    path.display()
                );
                checked += 1;
            }
        }
    }
    assert_eq!(checked, 63);
}
