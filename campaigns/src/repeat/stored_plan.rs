//! Reads a plan from a file or from a stored run.

use std::path::Path;

use anyhow::Context;
use keyquake_plan::Plan;
use keyquake_results::{RunInfo, Runs};

pub struct StoredPlan {
    pub plan: Plan,
    /// The run that the plan was read from, or `None` if it was read from a file.
    pub run: Option<RunInfo>,
}

impl StoredPlan {
    /// Reads a plan. `name` is a file, or a run given as an ID, an ID prefix, `latest` or a directory.
    pub fn read(results: &Path, name: &Path) -> anyhow::Result<StoredPlan> {
        let is_file_name = name.extension().is_some_and(|ext| ext == "toml");
        if is_file_name || name.is_file() {
            let plan = Plan::read(name)?;
            return Ok(StoredPlan { plan, run: None });
        }
        let run = Runs::at(results).find(&name.to_string_lossy());
        let run = run.with_context(|| format!("{} is neither a plan nor a run", name.display()))?;
        let plan = Plan::parse(&run.read_plan()?)
            .with_context(|| format!("the plan of run {} is invalid", run.id()))?;
        Ok(StoredPlan {
            plan,
            run: Some(run.read_run()?),
        })
    }
}
