//! Downloads runs from the share into the local results directory.

use std::path::Path;

use anyhow::Context;
use keyquake_results::{RunDir, Runs};
use keyquake_trials::work_dir::{WorkDir, keep};

use super::archive::{RunPart, unpack};
use super::store::ShareStore;

/// Downloads the parts of a run that are missing locally. Returns the run if anything was downloaded. `object`
/// returns the object name for each part.
pub fn fetch_run(
    share_store: &ShareStore,
    object: impl Fn(RunPart) -> String,
    id: &str,
    work_dir: &WorkDir,
    results: &Path,
) -> anyhow::Result<Option<RunDir>> {
    let dir = results.join(id);
    let mut is_new = false;
    if !dir.join("run.json").is_file() {
        let archive = share_store
            .get(&object(RunPart::Results))?
            .context("the run is not in the shared results location")?;
        let unpacked = work_dir.results().join(id);
        unpack(&*archive, &unpacked)?;
        keep(&unpacked, results)?;
        is_new = true;
    }
    let run = Runs::at(results).find(id)?;
    if !run.has_data()
        && let Some(archive) = share_store.get(&object(RunPart::Data))?
    {
        unpack(&*archive, &dir)?;
        is_new = true;
    }
    Ok(is_new.then_some(run))
}
