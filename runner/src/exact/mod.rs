//! Exact runs, which execute in an emulated VM so that a seed reproduces them byte for byte.
//!
//! The VM executes the run (see [`inside`]). The run directory is then copied to the host and checked like any other.

pub mod inside;
mod messages;
mod order;
mod packets;
mod taken;
mod tools;
mod vms;

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use keyquake_check::{JudgedRun, StoredRun};
use keyquake_emulator::{Halt, Order, Screen};
use keyquake_plan::Plan;
use keyquake_results::{ExactRun, ExactSeed, digest};

use self::order::Program;
use self::vms::{Machines, programs};
use crate::observer::RunState;
use crate::{RunBackend, RunError, RunOptions};

/// The time that a run may take in addition to the plan's duration, measured on the VM's clock.
const EXTRA_TIME: Duration = Duration::from_secs(300);

/// Executes runs in emulated VMs.
pub struct ExactRuns {
    vms: Machines,
    /// The seeds to use, one per run.
    seeds: Mutex<Box<dyn Iterator<Item = ExactSeed> + Send>>,
}

impl ExactRuns {
    /// Creates a backend that uses one of these seeds for each run.
    ///
    /// # Errors
    /// Returns an error if the cache directory for VMs can't be determined.
    pub fn new(
        seeds: impl Iterator<Item = ExactSeed> + Send + 'static,
    ) -> anyhow::Result<ExactRuns> {
        Ok(ExactRuns {
            vms: Machines::new()?,
            seeds: Mutex::new(Box::new(seeds)),
        })
    }

    /// Replays a run up to the time `at` and opens a debug shell on this process's terminal. `before` contains
    /// commands that the shell executes at startup.
    ///
    /// # Errors
    /// Returns an error if this host can't execute the run, or if the run finishes before that time.
    pub fn look(
        plan: &Plan,
        run: &ExactRun,
        at: Duration,
        before: &str,
        options: &RunOptions,
    ) -> anyhow::Result<()> {
        let binaries = programs(plan, options)?;
        let vms = Machines::new()?;
        let vm = vms.open(&binaries, options)?;
        if vm.key() != run.machine {
            options.observer.warn(&anyhow!(
                "this replay will differ from the original run, because keyquake, the store, their libraries, the \
                 kernel or QEMU has changed since then"
            ));
        }
        let tools = tools::pack(before)?;
        let job = order::text(plan, binaries)?;
        let order = Order {
            seed: run.seed.first,
            job: &job,
            halt: Some((at, Halt::Shell(&tools))),
        };
        let mut keep_on = |_| !options.stop.is_stopped_or_expired();
        vm.run(&order, Screen::Terminal, &mut keep_on)?;
        Ok(())
    }
}

impl RunBackend for ExactRuns {
    /// Runs the plan with the next seed.
    fn run(&self, plan: &Plan, options: &RunOptions) -> Result<JudgedRun, RunError> {
        plan.check().map_err(RunError::plan)?;
        let binaries = programs(plan, options).map_err(RunError::plan)?;
        let mut seeds = self.seeds.lock().unwrap_or_else(PoisonError::into_inner);
        let seed = seeds
            .next()
            .context("there are no seeds left for another exact run")?;
        drop(seeds);
        self.make(seed, plan, &binaries, options)
    }
}

impl ExactRuns {
    /// Executes a run and checks it.
    fn make(
        &self,
        seed: ExactSeed,
        plan: &Plan,
        binaries: &[Program],
        options: &RunOptions,
    ) -> Result<JudgedRun, RunError> {
        let vm = self.vms.open(binaries, options)?;
        let job = order::text(plan, binaries.to_vec())?;
        let order = Order {
            seed: seed.first,
            job: &job,
            halt: None,
        };
        let (mut last, limit) = (Duration::ZERO, plan.time + EXTRA_TIME);
        let mut watch = |elapsed: Duration| {
            if std::mem::replace(&mut last, elapsed) != elapsed {
                options.observer.progress(Some(&RunState::at(elapsed)));
            }
            !options.stop.is_stopped_or_expired() && elapsed <= limit
        };
        let outcome = match seed.then {
            None => vm.run(&order, Screen::None, &mut watch),
            Some((at, then)) => {
                let later = self.vms.later(&vm, &order, at, &mut watch);
                later.and_then(|later| later.branch(&order, then, &mut watch))
            }
        };
        options.observer.progress(None);
        let outcome = match outcome {
            Err(_) if options.stop.is_stopped_or_expired() => return Err(RunError::stopped()),
            Err(_) if last > limit => {
                let seconds = limit.as_secs();
                return Err(anyhow!(
                    "the exact run did not finish within {seconds} s of virtual time"
                )
                .into());
            }
            outcome => outcome?,
        };
        let since = Instant::now();
        let result = outcome.result()?;
        let exact = ExactRun {
            seed,
            machine: vm.key().to_owned(),
            digest: digest(result).context("failed to read the run")?,
        };
        let (dir, info) = taken::take(result, plan, exact, binaries, options)?;
        let _in_use = dir.mark_in_use();
        options.observer.judging();
        let path = dir.path().to_owned();
        let check = || StoredRun::new(dir, plan.clone())?.judge_and_store(info, Some(since));
        check().map_err(|error| RunError::of(&path, error))
    }
}
