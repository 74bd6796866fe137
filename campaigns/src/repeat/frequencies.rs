//! Stores how often replays of a plan reproduced a finding. `findings pin` writes this rate into the plan that it saves
//! as a regression test.

use std::fs;
use std::path::Path;

use anyhow::Context;
use keyquake_plan::{Frequency, Plan};
use keyquake_trials::ledger::Ledger;
use keyquake_trials::work_dir::ledger_below;

use super::observed::without_progress;

/// The work directory of replay, shrink and bisect.
pub const WORK_DIR: &str = ".repeat";

/// Separates the plan from the job name in a key. No plan contains such a line.
const JOB: &str = "\njob ";

/// Returns the ledger key, which consists of the finding and the plan without its `[must]` table and progress.
fn key(finding: &str, plan: &Plan) -> anyhow::Result<String> {
    let plan = Plan {
        must: None,
        ..without_progress(plan.clone())
    };
    Ok(format!("{finding}\n{}", plan.to_toml()?))
}

/// Adds new trial counts to the stored reproduction rate of a plan. The trials must have run on a build that has the
/// bug.
pub fn add(ledger: &Path, finding: &str, plan: &Plan, more: Frequency) -> anyhow::Result<()> {
    let ledger = Ledger::<Frequency>::open(ledger)?;
    let key = key(finding, plan)?;
    let before = ledger.all()?.get(&key).copied();
    let (shown, trials) = before.map_or((0, 0), |before| (before.shown(), before.trials()));
    let all = Frequency::new(shown + more.shown(), trials + more.trials());
    ledger.put(&key, &all.unwrap_or(more))
}

/// Stores the results of a sharded job, replacing any earlier results of the same job.
pub fn put_job(
    results: &Path,
    job: &str,
    finding: &str,
    plan: &Plan,
    all: Frequency,
) -> anyhow::Result<()> {
    let path = ledger_below(results, WORK_DIR);
    let dir = path.parent().unwrap_or(results);
    fs::create_dir_all(dir).with_context(|| format!("failed to create {}", dir.display()))?;
    let key = key(finding, plan)? + JOB + job;
    Ledger::<Frequency>::open(&path)?.put(&key, &all)
}

/// Returns how often a plan reproduced the finding, summed over all replays in this results directory.
pub fn of(results: &Path, finding: &str, plan: &Plan) -> anyhow::Result<Option<Frequency>> {
    let path = ledger_below(results, WORK_DIR);
    if !path.is_file() {
        return Ok(None);
    }
    let key = key(finding, plan)?;
    let all = Ledger::<Frequency>::open(&path)?.all()?;
    let is_of_plan = |entry: &&String| {
        let rest = entry.strip_prefix(&key);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(JOB))
    };
    let of_plan = all.iter().filter(|(entry, _)| is_of_plan(entry));
    let (shown, trials) = of_plan.fold((0, 0), |(shown, trials), (_, one)| {
        (shown + one.shown(), trials + one.trials())
    });
    Ok(Frequency::new(shown, trials))
}
