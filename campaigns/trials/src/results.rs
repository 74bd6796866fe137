//! Results that outlast the process: the same command goes on where an earlier one was ended. A trial runs again once
//! its plan, this program or the store's programs have changed.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use anyhow::Context;
use keyquake_plan::{Plan, Programs};
use keyquake_results::digest_file;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::engine::Trial;
use super::ledger::{Ledger, LedgerEntry};
use super::planned::PlannedTrials;
use super::programs::digests;
use super::setup::TrialSetup;

/// Results of trials by name.
pub struct StoredResults<R> {
    /// Those of this call's trials.
    pub known: BTreeMap<String, R>,
    stored: BTreeMap<String, StoredResult<R>>,
    ledger: Ledger<StoredResult<R>>,
    /// Digests of this program and the store's.
    programs: String,
}

#[derive(Serialize, Deserialize)]
struct StoredResult<R> {
    /// Of programs and plan.
    digest: String,
    result: R,
}

impl<R: Serialize + DeserializeOwned + Send> LedgerEntry for StoredResult<R> {}

impl<R: Clone + Serialize + DeserializeOwned + Send> StoredResults<R> {
    pub fn open(setup: &TrialSetup) -> anyhow::Result<StoredResults<R>> {
        let ledger = Ledger::open(&setup.work_dir.ledger())?;
        Ok(StoredResults {
            known: BTreeMap::new(),
            stored: ledger.all()?,
            ledger,
            programs: digest(&setup.options.programs)?,
        })
    }

    /// The trials without a result, which have to run; `name` gives the name in the ledger.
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

    /// Stores a result for later calls.
    pub fn put(&mut self, name: &str, plan: &Plan, result: R) -> anyhow::Result<()> {
        self.known.insert(name.to_owned(), result.clone());
        let digest = self.digest(plan)?;
        self.ledger.put(name, &StoredResult { digest, result })
    }

    fn digest(&self, plan: &Plan) -> anyhow::Result<String> {
        // Another program may hash in another way, and runs everything again.
        let mut hasher = DefaultHasher::new();
        plan.to_toml()?.hash(&mut hasher);
        Ok(format!("{} {:016x}", self.programs, hasher.finish()))
    }
}

fn digest(programs: &Programs) -> anyhow::Result<String> {
    let own = std::env::current_exe().context("failed to find this program")?;
    let mut all = digests(programs)?;
    all.insert(0, digest_file(&own)?);
    Ok(all.join(" "))
}
