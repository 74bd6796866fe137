//! A session of replay, shrink or bisect: the finding, its trials, and their programs.

use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use keyquake::{ExactRuns, Plan, Programs, with_causes};
use keyquake_cluster::NetworkMode;
use keyquake_results::ExactSeed;
use rayon::ThreadPoolBuilder;

use super::frequencies::{self, FOLDER};
use super::rate::Tally;
use super::subject::Subject;
use super::trials::Trials;
use crate::cli::RepeatArgs;
use crate::clock;
use crate::exit::{Failure, input};
use crate::trials::setup::TrialSetup;
use crate::trials::width::Width;
use crate::trials::work_dir::{WorkDir, keep};

/// Longer than any session.
pub const NO_LIMIT: Duration = Duration::from_secs(365 * 24 * 3600);

/// Lets this thread alone do what is done by many threads elsewhere, such as reading a ledger: a process with threads can't
/// have networks of its own.
fn without_threads<T: Send>(read: impl FnOnce() -> T + Send) -> anyhow::Result<T> {
    let this_thread = ThreadPoolBuilder::new().num_threads(1).use_current_thread();
    Ok(this_thread.build()?.install(read))
}

pub struct Session {
    pub subject: Subject,
    pub trials: Trials,
    work_dir: WorkDir,
    results: PathBuf,
}

impl Session {
    /// Reads the finding, and allows this many trials in this time.
    pub fn open(args: &RepeatArgs, trials: u32, time: Duration) -> Result<Session, Failure> {
        let results = args.results.root.clone();
        let finding = args.finding.as_deref();
        let read = || Subject::read(&results, &args.subject, finding, args.exact);
        let subject = without_threads(read)?.map_err(input)?;
        let folder = (FOLDER, "replay, shrink or bisect");
        // Emulated machines have networks and disks of their own.
        let network = match args.exact {
            true => NetworkMode::Loopback,
            false => subject.plan.cluster.network,
        };
        let mut setup = TrialSetup::open(&results, folder, network, Programs::default())?;
        let mounts_disks = subject.plan.mounts_disks() && !args.exact;
        setup.begin(mounts_disks, "ending early, with what is known by now")?;
        // A busy machine is slow as well: such a finding needs the machine for itself.
        let alone = (subject.is_about_time && !args.exact).then_some(1);
        // An emulated machine needs a whole processor.
        let processors = thread::available_parallelism().map_or(1, |all| all.get() as u32);
        let alone = alone.or(args.exact.then_some(processors));
        if args.exact {
            let seeds = (1..).map(ExactSeed::from);
            setup.options.elsewhere = Some(Arc::new(ExactRuns::new(seeds)?));
        }
        let trials = Trials {
            wanted: subject.id.clone(),
            side_by_side: Width::fixed(args.side_by_side.or(alone)).now as u32,
            options: setup.options,
            progress: Arc::new(setup.progress),
            until_found: false,
            until: clock::now() + time,
            left: trials,
            done: 0,
            found: 0,
            shown: None,
            share: None,
        };
        Ok(Session {
            subject,
            trials,
            work_dir: setup.work_dir,
            results,
        })
    }

    /// Uses the programs that were given, or else those of the run, or those of the repository for a saved plan.
    pub fn use_programs(&mut self, args: &RepeatArgs) -> Result<(), Failure> {
        let cluster = &self.subject.plan.cluster;
        let of_run = match args.programs.is_empty() {
            true => self.subject.programs().map_err(input)?,
            false => None,
        };
        let given = || args.programs.for_store(cluster.system, cluster.runtime);
        self.trials.options.programs = of_run.map_or_else(given, Ok).map_err(input)?;
        Ok(())
    }

    /// Stores how often a plan showed the finding on the store that has the bug. A failure is only a warning.
    pub fn remember(&self, plan: &Plan, tally: Tally) {
        let Some(frequency) = tally.frequency() else {
            return;
        };
        let added = frequencies::add(&self.work_dir.ledger(), &self.subject.id, plan, frequency);
        if let Err(error) = added {
            eprintln!("warning: {}", with_causes(&error));
        }
    }

    /// A folder for temporary files.
    pub fn scratch(&self) -> PathBuf {
        self.work_dir.results().join("programs")
    }

    /// Removes all runs, but for the last one that showed the finding if `keeps_last` is set.
    pub fn close(self, keeps_last: bool) -> anyhow::Result<Option<PathBuf>> {
        let last = self.trials.shown.filter(|_| keeps_last);
        let kept = last.map(|run| keep(&run, &self.results)).transpose()?;
        self.work_dir.end();
        Ok(kept.map(|run| run.path().to_owned()))
    }
}
