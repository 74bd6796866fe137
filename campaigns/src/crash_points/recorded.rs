//! Reads the operation, the crash and the node's disk steps from a recorded run.

use anyhow::Context;
use elle_rs::history::FaultStep;
use keyquake_check::JudgedRun;
use keyquake_cluster::DiskStep;
use keyquake_nemesis::KILL;
use keyquake_record::{FaultInterval, RecordedRun};
use keyquake_runner::{RunErrorKind, RunOptions};
use keyquake_trials::progress::print_timestamped;
use keyquake_trials::setup::TrialSetup;
use keyquake_trials::work_dir::remove;

use super::operation::CrashedOperation;
use super::steps::{ListedDiskStep, TimedStep, is_hit, listed, was_written};

/// The maximum number of runs for recording the operation's disk steps. A run is repeated if clients wrote during the
/// operation, because their writes add unrelated disk steps.
const LISTINGS: u32 = 3;
/// The time that followers may need to finish the operation after the leader has responded.
const FOLLOWERS_NS: u64 = 500_000_000;

/// The parts of a run that concern the crashing node.
#[derive(Default)]
pub struct CrashRecording {
    run: RecordedRun,
    steps: Vec<TimedStep>,
}

/// Runs the operation without a crash, and returns the node's disk steps.
pub fn list(
    operation: &CrashedOperation,
    setup: &TrialSetup,
) -> anyhow::Result<Vec<ListedDiskStep>> {
    let shown = setup.progress.add_trial("without a crash".to_owned());
    let options = RunOptions {
        observer: shown.clone(),
        ..setup.options.clone()
    };
    let steps = steps_of_runs(operation, &options);
    setup.progress.end(&shown);
    steps
}

fn steps_of_runs(
    operation: &CrashedOperation,
    options: &RunOptions,
) -> anyhow::Result<Vec<ListedDiskStep>> {
    let mut steps = Vec::new();
    for _ in 0..LISTINGS {
        let plan = operation.listing()?;
        keyquake_trials::notices::print(&plan);
        let run = match keyquake_runner::run(&plan, options) {
            Err(error) if error.kind == RunErrorKind::Stopped => return Ok(Vec::new()),
            run => run?,
        };
        let recorded = CrashRecording::read(&run, &operation.node)?;
        remove(run.folder.path())?;
        let number = operation.number();
        let started = recorded
            .start_ns(number)
            .context("the operation under test did not start")?;
        let finished = recorded
            .entry(number)
            .and_then(|entry| entry.events.last())
            .context("the operation under test did not finish")?
            .time_ns
            + FOLLOWERS_NS;
        steps = listed(&recorded.steps, finished);
        let mut taken = recorded.steps.iter().map(|(time_ns, _)| *time_ns);
        let first = taken.find(|time_ns| *time_ns >= started);
        if !first.is_some_and(|first| was_written(&recorded.run.events, first, finished)) {
            return Ok(steps);
        }
        let name = &operation.name;
        print_timestamped(format_args!(
            "the host is busy, so client writes overlapped {name} and may have added unrelated disk steps"
        ));
    }
    Ok(steps)
}

impl CrashRecording {
    pub fn read(run: &JudgedRun, node: &str) -> anyhow::Result<CrashRecording> {
        let steps = run.folder.read_disk_steps()?.unwrap_or_default().steps;
        let of_node = steps.into_iter().filter(|step| step.node == node);
        let steps = of_node.filter_map(|step| {
            let (event, file) = (step.event.parse().ok()?, step.file);
            Some((step.time_ns, DiskStep { event, file }))
        });
        Ok(CrashRecording {
            run: RecordedRun::read(&run.folder.history())?,
            steps: steps.collect(),
        })
    }

    fn entry(&self, position: usize) -> Option<&FaultInterval> {
        self.run.timeline.faults.get(&(position as u32))
    }

    /// Returns when the operation started to affect the node. For a restart, this is when the node went down.
    fn start_ns(&self, operation: usize) -> Option<u64> {
        let entry = self.entry(operation)?;
        if entry.facts.kind == KILL.name {
            return entry.time_of(FaultStep::Effective);
        }
        Some(entry.start_ns())
    }

    /// Returns whether the node crashed at the step `wanted`. `crash` is the index of the crash among the plan's
    /// entries. The operation is the entry before it.
    pub fn is_hit(&self, wanted: &ListedDiskStep, crash: usize) -> bool {
        let crashed = self
            .entry(crash)
            .and_then(|fault| fault.time_of(FaultStep::Effective));
        let times = (self.start_ns(crash - 1)).zip(crashed);
        times.is_some_and(|times| is_hit(wanted, &self.steps, &self.run.events, times))
    }

    /// Returns where the node crashed, and how its restart went.
    pub fn crash_and_start(&self, crash: usize) -> (String, String) {
        let Some(fault) = self.entry(crash) else {
            return Default::default();
        };
        let evidence = |step| fault.at(step).map(|event| event.evidence.clone());
        let at = evidence(FaultStep::Ineffective).or_else(|| fault.facts.held_at.clone());
        let restart = (fault.facts.recovery.clone()).or_else(|| evidence(FaultStep::Healed));
        (at.unwrap_or_default(), restart.unwrap_or_default())
    }
}
