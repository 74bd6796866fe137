//! Compares a model with its literal definition on random histories, and checks that false certificates are rejected.

use std::collections::{BTreeMap, BTreeSet};

use elle_rs::certificate::{Certificate, CertifiedPart, FORMAT, Proof};
use elle_rs::txn::Decision;
use elle_rs::verify::verify;
use elle_rs::workloads::{KIND, Options};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::timed::{Timed, edn};
use super::{checked, reader, reasons, verdict};

fn rounds() -> u32 {
    crate::common::rounds::rounds(4_000)
}

/// Compares the checker's verdicts on generated histories with those of a reference definition. Each verdict must be
/// frequent, and each pattern must occur.
pub fn compare(
    options: &Options,
    patterns: &[&str],
    generate: impl Fn(&mut ChaCha8Rng) -> Vec<Timed>,
    defined: impl Fn(&[Timed]) -> &'static str,
) {
    compare_generated(options, patterns, &[None], generate, Timed::clone, defined);
}

/// Like [`compare`], for definitions that need more data than the operations, and for findings with keys.
pub fn compare_generated<T>(
    options: &Options,
    patterns: &[&str],
    keys: &[Option<&str>],
    generate: impl Fn(&mut ChaCha8Rng) -> Vec<T>,
    timed: impl Fn(&T) -> Timed,
    defined: impl Fn(&[T]) -> &'static str,
) {
    let mut rng = ChaCha8Rng::seed_from_u64(7);
    let mut verdicts: BTreeMap<&str, u32> = BTreeMap::new();
    let mut anomalies: BTreeSet<String> = BTreeSet::new();
    for _ in 0..rounds() {
        let generated = generate(&mut rng);
        let operations: Vec<Timed> = generated.iter().map(&timed).collect();
        let text = edn(&operations);
        let report = checked(&text, options);
        let expected = defined(&generated);
        let actual = verdict(&report);
        assert_eq!(
            actual,
            expected,
            "{}\n{}\n{text}",
            options.model,
            reasons(&report)
        );
        *verdicts.entry(actual).or_default() += 1;
        assert_rejects_false_certificates(&mut rng, &text, options, (patterns, keys), actual);
        if let Decision::Violated { findings } = report.decision {
            anomalies.extend(findings.into_iter().map(|finding| finding.anomaly));
        }
    }
    for pattern in patterns {
        assert!(
            anomalies.contains(*pattern),
            "{pattern} is not among {anomalies:?}"
        );
    }
    for actual in ["valid", "violated", "undecided"] {
        let count = verdicts.get(actual).copied().unwrap_or(0);
        assert!(count > rounds() / 50, "{}: {verdicts:?}", options.model);
    }
}

/// Checks that only a valid history can be certified as valid, and that no pattern verifies unless the history is
/// violated.
fn assert_rejects_false_certificates(
    rng: &mut ChaCha8Rng,
    text: &str,
    options: &Options,
    (patterns, keys): (&[&str], &[Option<&str>]),
    actual: &str,
) {
    let mut claim = Certificate {
        format: FORMAT,
        kind: KIND.to_owned(),
        model: options.model.to_string(),
        initial: Some(options.initial),
        entries: text.lines().count() as u64,
        verdict: "valid".to_owned(),
        ..Certificate::default()
    };
    assert_eq!(
        verify(&claim, reader(text)).is_ok(),
        actual == "valid",
        "{actual}, and certified as valid:\n{text}"
    );
    if actual == "violated" {
        return;
    }
    "violated".clone_into(&mut claim.verdict);
    let invoked = (0..)
        .zip(text.lines())
        .filter(|(_, line)| line.contains(":invoke"));
    let positions: Vec<u64> = invoked.map(|(position, _)| position).collect();
    for _ in 0..10 {
        let pattern = patterns[rng.random_range(0..patterns.len())].to_owned();
        let mut ops = Vec::new();
        for _ in 0..rng.random_range(1..=4) {
            let position = positions[rng.random_range(0..positions.len())];
            ops.push(rng.random_bool(0.95).then_some(position));
        }
        claim.parts = vec![CertifiedPart {
            key: keys[rng.random_range(0..keys.len())].map(str::to_owned),
            witness: None,
            proof: Some(Proof { pattern, ops }),
        }];
        let verified = verify(&claim, reader(text));
        assert!(
            verified.is_err(),
            "{actual}:\n{text}{claim:#?}\n{verified:?}"
        );
    }
}
