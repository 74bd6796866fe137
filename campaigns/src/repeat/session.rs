//! The state of a replay, shrink or bisect: the finding, its trials and their binaries.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use keyquake_cluster::NetworkMode;
use keyquake_plan::{Plan, Programs};
use keyquake_results::ExactSeed;
use keyquake_runner::{ExactRuns, with_causes};
use keyquake_trials::clock;
use keyquake_trials::progress::warn;
use keyquake_trials::setup::TrialSetup;
use keyquake_trials::width::Width;
use keyquake_trials::work_dir::{DirInUse, WorkDir, keep, ledger_below};

use super::frequencies::{self, WORK_DIR};
use super::rate::Tally;
use super::subject::Subject;
use super::trials::Trials;

/// A time limit that is long enough to never be reached.
pub const NO_LIMIT: Duration = Duration::from_secs(365 * 24 * 3600);

pub struct Session {
    pub subject: Subject,
    pub trials: Trials,
    pub work_dir: WorkDir,
    pub results: PathBuf,
}

impl Session {
    /// Prepares at most `trials` trials, which must start within `time`. If `exact` is set, they run in emulated VMs.
    pub fn open(
        subject: Subject,
        results: PathBuf,
        exact: bool,
        parallel: Option<u32>,
        trials: u32,
        time: Duration,
    ) -> anyhow::Result<Session> {
        // An emulated VM has its own network and disks, and containers get them from the engine.
        let network = if exact || !subject.plan.cluster.runtime.is_process() {
            NetworkMode::Loopback
        } else {
            subject.plan.cluster.network
        };
        let mut setup = free_setup(&results, network)?;
        let mounts_disks = subject.plan.mounts_disks() && !exact;
        setup.prepare(
            mounts_disks,
            "stopping early and reporting the results so far",
        )?;
        // Host load can also cause timing-related findings, so run the trials for such a finding one at a time.
        let alone = (subject.is_timing_related && !exact).then_some(1);
        // An emulated VM needs a full CPU.
        let cpus = thread::available_parallelism().map_or(1, |all| all.get() as u32);
        let alone = alone.or(exact.then_some(cpus));
        if exact {
            let seeds = (1..).map(ExactSeed::from);
            setup.options.elsewhere = Some(Arc::new(ExactRuns::new(seeds)?));
        }
        let trials = Trials {
            wanted: subject.id.clone(),
            invariant: None,
            unchecked_reason: None,
            width: Width::given_or_light(parallel.or(alone)),
            options: setup.options,
            progress: Arc::new(setup.progress),
            until_found: false,
            until: clock::now() + time,
            cancels_late_trials: false,
            original: None,
            left: trials,
            done: 0,
            found: 0,
            shown: None,
            reproductions: Vec::new(),
            first_miss: None,
            share: None,
        };
        Ok(Session {
            subject,
            trials,
            work_dir: setup.work_dir,
            results,
        })
    }

    /// Records how often a plan showed the finding on the build that has the bug. A failure only prints a warning.
    pub fn remember(&self, plan: &Plan, tally: Tally) {
        let Some(frequency) = tally.frequency() else {
            return;
        };
        let added = frequencies::add(
            &ledger_below(&self.results, WORK_DIR),
            &self.subject.id,
            plan,
            frequency,
        );
        if let Err(error) = added {
            warn(with_causes(&error));
        }
    }

    /// Returns a directory for temporary files.
    pub fn scratch(&self) -> PathBuf {
        self.work_dir.results().join("programs")
    }

    /// Deletes all runs. If `keeps_last` is set, keeps the last run that showed the finding and returns its path.
    pub fn close(self, keeps_last: bool) -> anyhow::Result<Option<PathBuf>> {
        let last = self.trials.shown.filter(|_| keeps_last);
        let kept = last.map(|run| keep(&run, &self.results)).transpose()?;
        self.work_dir.end();
        Ok(kept.map(|run| run.path().to_owned()))
    }
}

/// Locks the first work directory that no other replay, shrink or bisect is using.
pub fn free_setup(results: &Path, network: NetworkMode) -> anyhow::Result<TrialSetup> {
    let (mut name, mut number) = (WORK_DIR.to_owned(), 1);
    loop {
        match TrialSetup::open(results, (&name, "replay"), network, Programs::default()) {
            Err(error) if error.is::<DirInUse>() => number += 1,
            opened => return opened,
        }
        name = format!("{WORK_DIR}-{number}");
    }
}
