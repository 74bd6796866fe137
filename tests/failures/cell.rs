//! Checks one cell of the table against its control, which has the same seed, launcher and proxy, but no failure.
//!
//! A cell with a minor finding has a few stale reads before its failure. Those and a milder form of the failure are
//! accepted, which must neither hide the failure nor change its severity.

use std::fs::{self, File};
use std::path::Path;

use anyhow::ensure;
use keyquake_test_support::{ATTEMPTS, retry};

use crate::run::{Finding, Outcome, Run};
use crate::store::Store;
use crate::table::{Anomaly, Failure, known_findings};

/// The environment variable that names a new directory, in which the tests' processes share the controls' outcomes.
const CONTROLS: &str = "KEYQUAKE_TEST_CONTROLS";

pub fn check(store: Store, failure: Failure, has_minor_finding: bool) -> anyhow::Result<()> {
    let run = Run::first_for(store, failure, has_minor_finding)?;
    let expected = failure.expected(store);
    let known = |findings: &[Finding]| {
        let entries = findings
            .iter()
            .filter(|_| has_minor_finding)
            .filter_map(|one| {
                let is_minor = one.severity == "consistency";
                let extent = if is_minor { u32::MAX } else { 1 };
                let entry = format!(
                    "[[finding]]\nid = '{}'\nid-version = 2\nextent = {extent}\nbecause = 'mild'\n",
                    one.id
                );
                (is_minor || failure.has_milder_form() && is_expected(one, expected))
                    .then_some(entry)
            });
        String::from_iter(entries)
    };
    let broken = retry(ATTEMPTS, || match run.execute(Some(failure), known) {
        Ok(outcome) if is_starved(&outcome, expected) => Err("CPU starvation".to_owned()),
        other => Ok(other),
    })?;
    let control = control(&run)?;

    ensure!(broken.is_triggered, "the failure never occurred");
    ensure!(!control.is_triggered, "a failure occurred in the control");
    let is_known = |finding: &Finding| known_findings(store).contains(&finding.id.as_str());
    // elastickv and Redis violate their promises in too many ways to list.
    ensure!(
        if has_minor_finding {
            control
                .findings
                .iter()
                .any(|one| one.severity == "consistency")
        } else {
            control.findings.iter().all(is_known)
                || matches!(store, Store::Elastickv | Store::Redis)
        },
        "the control is {control}"
    );
    let is_found = broken.findings.iter().any(|finding| {
        is_expected(finding, expected)
            && finding.severity == failure.severity()
            && !finding.is_accepted
            && !is_known(finding)
            && control.findings.iter().all(|old| old.id != finding.id)
    });
    ensure!(
        broken.verdict == "violated" && is_found,
        "expected a new finding among {expected:?}\nthe broken store is {broken}\nthe control is {control}"
    );
    Ok(())
}

fn is_expected(finding: &Finding, expected: &[Anomaly]) -> bool {
    expected.contains(&(&finding.invariant, &finding.anomaly))
}

/// Returns whether an overloaded host prevented the failure, or a finding of the expected invariants. Any other
/// inconclusive verdict is a miss, and is not retried.
fn is_starved(outcome: &Outcome, expected: &[Anomaly]) -> bool {
    let is_found = outcome
        .findings
        .iter()
        .any(|one| is_expected(one, expected));
    !is_found
        && outcome.inconclusive.iter().any(|(id, reason)| {
            let is_relevant = !outcome.is_triggered
                || id == "SELF-NONEMPTY"
                || expected.iter().any(|(invariant, _)| invariant == id);
            is_relevant && reason.contains("the host was overloaded")
        })
}

/// Runs the control, unless another cell with the same options has done so.
fn control(run: &Run) -> anyhow::Result<Outcome> {
    let Some(dir) = std::env::var_os(CONTROLS) else {
        return run.execute(None, |_| String::new());
    };
    fs::create_dir_all(&dir)?;
    let path = Path::new(&dir).join(&run.label);
    let lock = File::create(path.with_extension("lock"))?;
    lock.lock()?;
    if !path.exists() {
        fs::write(
            &path,
            serde_json::to_vec(&run.execute(None, |_| String::new())?)?,
        )?;
    }
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}
