//! Persists results, so that rerunning a command resumes where it was interrupted. A trial runs again if its plan,
//! the keyquake binary or the store's binaries have changed.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use keyquake_plan::{Plan, Programs};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::binaries::{digests, own_digest};
use super::engine::Trial;
use super::ledger::Ledger;
use super::planned::PlannedTrials;
use super::setup::TrialSetup;

/// The results of trials, by name.
pub struct StoredResults<R> {
    /// The results for the trials of this invocation.
    pub known: BTreeMap<String, R>,
    stored: BTreeMap<String, StoredResult<R>>,
    ledger: Ledger<StoredResult<R>>,
    /// The digests of the keyquake binary and the store's binaries.
    binaries: String,
}

#[derive(Serialize, Deserialize)]
struct StoredResult<R> {
    /// The digest of the binaries and the plan.
    digest: String,
    result: R,
}

impl<R: Clone + Serialize + DeserializeOwned + Send> StoredResults<R> {
    pub fn open(setup: &TrialSetup) -> anyhow::Result<StoredResults<R>> {
        let ledger = Ledger::open(&setup.work_dir.ledger())?;
        Ok(StoredResults {
            known: BTreeMap::new(),
            stored: ledger.all()?,
            ledger,
            binaries: digest(&setup.options.programs)?,
        })
    }

    /// Returns the trials that have no stored result and must run. `name` returns a trial's key in the ledger.
    pub fn missing<T>(
        &mut self,
        trials: impl IntoIterator<Item = Trial<T>>,
        name: impl Fn(&T) -> String,
    ) -> anyhow::Result<PlannedTrials<T>> {
        let mut missing = Vec::new();
        for trial in trials {
            let (name, digest) = (name(&trial.about), self.digest(&trial.plan)?);
            let stored = self.stored.remove(&name);
            match stored.filter(|stored| stored.digest == digest) {
                Some(stored) => drop(self.known.insert(name, stored.result)),
                None => missing.push(trial),
            }
        }
        Ok(PlannedTrials::new(missing))
    }

    /// Stores a result for later invocations.
    pub fn put(&mut self, name: &str, plan: &Plan, result: R) -> anyhow::Result<()> {
        self.known.insert(name.to_owned(), result.clone());
        let digest = self.digest(plan)?;
        self.ledger.put(name, &StoredResult { digest, result })
    }

    fn digest(&self, plan: &Plan) -> anyhow::Result<String> {
        // The hash need not be stable across builds, because a different keyquake binary reruns everything anyway.
        let mut hasher = DefaultHasher::new();
        plan.to_toml()?.hash(&mut hasher);
        Ok(format!("{} {:016x}", self.binaries, hasher.finish()))
    }
}

fn digest(binaries: &Programs) -> anyhow::Result<String> {
    let mut all = digests(binaries)?;
    all.insert(0, own_digest()?);
    Ok(all.join(" "))
}
