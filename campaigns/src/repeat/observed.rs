//! What one run observed of a finding and its circumstances.

use std::time::Duration;

use keyquake_check::name_findings;
use keyquake_findings::Involvement;
use keyquake_nemesis::StoreProgress;
use keyquake_plan::Plan;
use keyquake_record::{RecordedRun, Timeline};
use keyquake_results::{RunDir, RunProgress};
use serde::{Deserialize, Serialize};

/// Each part is empty if the run predates it, or if its data was deleted.
#[derive(Clone, Debug, Default)]
pub struct ObservedRun {
    pub timeline: Timeline,
    pub progress: Option<RunProgress>,
    pub involvement: Involvement,
}

/// What shrinking needs to know about a trial that showed the finding.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Reproduction {
    /// The times in the plan at which the violation occurred, and at which the workloads ended.
    pub seen_at: Option<Duration>,
    pub ended_at: Option<Duration>,
    pub progress: Option<RunProgress>,
}

impl ObservedRun {
    pub fn read(run: &RunDir, plan: &Plan, finding: &str) -> anyhow::Result<ObservedRun> {
        let recorded = RecordedRun::read_timeline(&run.history()).ok();
        let involvement = run.read_verdict().ok().and_then(|mut judgement| {
            let (_, context) = name_findings(&mut judgement, run, plan, recorded.as_ref());
            Involvement::of(&judgement, &context, finding)
        });
        Ok(ObservedRun {
            timeline: recorded.map(|run| run.timeline).unwrap_or_default(),
            progress: run.read_run()?.progress,
            involvement: involvement.unwrap_or_default(),
        })
    }

    /// Returns the time of the violation in the plan.
    pub fn seen_at(&self, plan: &Plan) -> Option<Duration> {
        self.planned_time(plan, *self.involvement.period_ns.as_ref()?.end())
    }

    pub fn into_reproduction(self, plan: &Plan) -> Reproduction {
        Reproduction {
            seen_at: self.seen_at(plan),
            ended_at: (self.timeline.final_ns).and_then(|ns| self.planned_time(plan, ns)),
            progress: self.progress,
        }
    }

    /// Converts a time in the history to one in the plan, which excludes the delays of earlier entries.
    fn planned_time(&self, plan: &Plan, time_ns: u64) -> Option<Duration> {
        let entries = (0..)
            .zip(&plan.faults)
            .filter(|(_, entry)| entry.when.is_none());
        let mut time = Duration::from_nanos(time_ns.saturating_sub(self.timeline.main_ns?));
        for (number, entry) in entries {
            let interval = self.timeline.faults.get(&number);
            match interval.and_then(|one| time_ns.checked_sub(one.start_ns())) {
                Some(since_ns) => time = entry.at + Duration::from_nanos(since_ns),
                None => {
                    return Some(time.min(entry.at.saturating_sub(Duration::from_millis(1))));
                }
            }
        }
        Some(time)
    }
}

/// Returns the progress of the run with the median number of writes.
pub fn typical_progress(runs: &[Reproduction]) -> Option<&RunProgress> {
    let mut recorded = Vec::from_iter(runs.iter().filter_map(|run| run.progress.as_ref()));
    recorded.sort_by_key(|progress| progress.writes);
    recorded.get(recorded.len() / 2).copied()
}

/// Returns a plan that waits for the recorded progress of one of its runs.
pub fn with_progress(mut plan: Plan, recorded: Option<&RunProgress>) -> Plan {
    if let Some(recorded) = recorded {
        for (entry, progress) in plan.faults.iter_mut().zip(&recorded.faults) {
            // Keep a wait that the run gave up on.
            let snapshots = progress.snapshots.max(entry.progress.snapshots);
            entry.progress = StoreProgress {
                snapshots,
                ..*progress
            };
        }
        // A run that ended early would have continued at the same rate.
        let planned_ms = (plan.time.as_millis() as u64).max(recorded.ms);
        plan.writes = (recorded.writes * planned_ms).checked_div(recorded.ms);
    }
    plan
}

/// Returns a plan that depends only on its times.
pub fn without_progress(mut plan: Plan) -> Plan {
    plan.writes = None;
    for entry in &mut plan.faults {
        entry.progress = StoreProgress::default();
    }
    plan
}
