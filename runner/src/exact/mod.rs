//! Exact runs: in an emulated machine, where a seed repeats them byte for byte.
//!
//! The machine makes the run ([`inside`]). Its folder comes out, and is judged here as any other.

pub mod inside;
mod machines;
mod messages;
mod order;
mod packets;
mod taken;
mod tools;

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow};
use keyquake_check::{JudgedRun, StoredRun};
use keyquake_emulator::{Halt, Order, Screen};
use keyquake_plan::Plan;
use keyquake_results::{ExactRun, ExactSeed, digest};

use self::machines::{Machines, programs};
use self::order::Program;
use crate::observer::RunState;
use crate::{RunBackend, RunError, RunOptions};

/// A run has ended this long after its workloads, on its own clock.
const AFTERWARDS: Duration = Duration::from_secs(300);

/// Makes runs in emulated machines.
pub struct ExactRuns {
    machines: Machines,
    /// Each run takes the next one.
    seeds: Mutex<Box<dyn Iterator<Item = ExactSeed> + Send>>,
}

impl ExactRuns {
    /// # Errors
    /// Without a folder for the machines.
    pub fn new(
        seeds: impl Iterator<Item = ExactSeed> + Send + 'static,
    ) -> anyhow::Result<ExactRuns> {
        Ok(ExactRuns {
            machines: Machines::new()?,
            seeds: Mutex::new(Box::new(seeds)),
        })
    }

    /// Makes a run again up to a moment, and opens a shell there on this process's terminal. `before` are commands for
    /// the beginning of the shell.
    ///
    /// # Errors
    /// If this machine can't make the run, or it ended before that moment.
    pub fn look(
        plan: &Plan,
        run: &ExactRun,
        at: Duration,
        before: &str,
        options: &RunOptions,
    ) -> anyhow::Result<()> {
        let programs = programs(plan, options)?;
        let machines = Machines::new()?;
        let machine = machines.open(&programs, options)?;
        if machine.key() != run.machine {
            options.observer.warn(&anyhow!(
                "keyquake, the store, their libraries, the kernel or QEMU are not those that made the run, so this is \
                 another one"
            ));
        }
        let tools = tools::pack(before)?;
        let job = order::text(plan, programs)?;
        let order = Order {
            seed: run.seed.first,
            job: &job,
            halt: Some((at, Halt::Shell(&tools))),
        };
        let mut keep_on = |_| !options.stop.is_stopped();
        machine.run(&order, Screen::Terminal, &mut keep_on)?;
        Ok(())
    }
}

impl RunBackend for ExactRuns {
    /// Runs the plan with the next seed.
    fn run(&self, plan: &Plan, options: &RunOptions) -> Result<JudgedRun, RunError> {
        plan.check().map_err(RunError::plan)?;
        let programs = programs(plan, options).map_err(RunError::plan)?;
        let mut seeds = self.seeds.lock().unwrap_or_else(PoisonError::into_inner);
        let seed = seeds.next().context("there is no further seed")?;
        drop(seeds);
        self.make(seed, plan, &programs, options)
    }
}

impl ExactRuns {
    /// Makes and judges a run.
    fn make(
        &self,
        seed: ExactSeed,
        plan: &Plan,
        programs: &[Program],
        options: &RunOptions,
    ) -> Result<JudgedRun, RunError> {
        let machine = self.machines.open(programs, options)?;
        let job = order::text(plan, programs.to_vec())?;
        let order = Order {
            seed: seed.first,
            job: &job,
            halt: None,
        };
        let (mut last, limit) = (Duration::ZERO, plan.time + AFTERWARDS);
        let mut watch = |elapsed: Duration| {
            if std::mem::replace(&mut last, elapsed) != elapsed {
                options.observer.progress(Some(&RunState::at(elapsed)));
            }
            !options.stop.is_stopped() && elapsed <= limit
        };
        let ended = match seed.then {
            None => machine.run(&order, Screen::None, &mut watch),
            Some((at, then)) => {
                let later = self.machines.later(&machine, &order, at, &mut watch);
                later.and_then(|later| later.branch(&order, then, &mut watch))
            }
        };
        options.observer.progress(None);
        let ended = match ended {
            Err(_) if options.stop.is_stopped() => return Err(RunError::stopped()),
            Err(_) if last > limit => {
                let seconds = limit.as_secs();
                return Err(anyhow!("the run in the emulated machine did not finish within {seconds} s of its own time").into());
            }
            ended => ended?,
        };
        let since = Instant::now();
        let result = ended.result()?;
        let exact = ExactRun {
            seed,
            machine: machine.key().to_owned(),
            digest: digest(result).context("failed to read the run")?,
        };
        let (folder, info) = taken::take(result, plan, exact, programs, options)?;
        let _in_use = folder.begin_use();
        options.observer.judging();
        let path = folder.path().to_owned();
        let judge = || StoredRun::new(folder, plan.clone())?.judge_and_store(info, Some(since));
        judge().map_err(|error| RunError::of(&path, error))
    }
}
