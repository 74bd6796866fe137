//! Checks one cell of the table against its control, which has the same seed, launcher and proxy, but no failure.

use std::fs::{self, File};
use std::path::Path;

use anyhow::ensure;
use keyquake_test_support::{ATTEMPTS, retry};

use crate::run::{Outcome, Run};
use crate::store::Store;
use crate::table::Failure;

/// The environment variable that names a new directory, in which the tests' processes share the controls' outcomes.
const CONTROLS: &str = "KEYQUAKE_TEST_CONTROLS";

pub fn check(store: Store, failure: Failure) -> anyhow::Result<()> {
    let run = Run::first_for(store, failure)?;
    let expected = failure.violates(store);
    let broken = retry(ATTEMPTS, || match run.execute(Some(failure)) {
        Ok(outcome) if is_starved(&outcome, expected) => Err("CPU starvation".to_owned()),
        other => Ok(other),
    })?;
    let control = control(&run)?;

    ensure!(broken.is_triggered, "the failure never occurred");
    ensure!(!control.is_triggered, "a failure occurred in the control");
    // elastickv has known bugs, and Redis replicas serve stale reads.
    ensure!(
        control.findings.is_empty() || matches!(store, Store::Elastickv | Store::Redis),
        "the control is {control}"
    );
    let is_found = broken.findings.iter().any(|finding| {
        expected.contains(&finding.invariant.as_str())
            && control.findings.iter().all(|old| old.id != finding.id)
    });
    ensure!(
        broken.verdict == "violated" && is_found,
        "expected a new finding of {}\nthe broken store is {broken}\nthe control is {control}",
        expected.join(" or ")
    );
    Ok(())
}

/// Returns whether an overloaded host kept the expected invariants from having a finding. Any other inconclusive
/// verdict is a miss, and is not retried.
fn is_starved(outcome: &Outcome, expected: &[&str]) -> bool {
    let is_expected = |id: &str| expected.contains(&id);
    let mut inconclusive = outcome.inconclusive.iter();
    !outcome
        .findings
        .iter()
        .any(|one| is_expected(&one.invariant))
        && inconclusive.any(|(id, why)| is_expected(id) && why.contains("the host was overloaded"))
}

/// Runs the control, unless another cell with the same options has done so.
fn control(run: &Run) -> anyhow::Result<Outcome> {
    let Some(dir) = std::env::var_os(CONTROLS) else {
        return run.execute(None);
    };
    fs::create_dir_all(&dir)?;
    let path = Path::new(&dir).join(&run.label);
    let lock = File::create(path.with_extension("lock"))?;
    lock.lock()?;
    if !path.exists() {
        fs::write(&path, serde_json::to_vec(&run.execute(None)?)?)?;
    }
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}
