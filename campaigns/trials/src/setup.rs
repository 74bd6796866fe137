//! The state that all trials of a command share: a work directory, the network, a stop token and the progress
//! display.

use std::path::Path;

use keyquake_cluster::{NetworkMode, allow_own_networks, enter_own_mounts};
use keyquake_plan::{Programs, RuntimeName};
use keyquake_runner::{HostSupport, RunOptions, unmeasured_load};
use keyquake_terminal as terminal;

use super::progress::{TrialProgress, warn};
use super::runner;
use super::work_dir::WorkDir;

/// Returns the network mode for trials in these runtimes.
///
/// Containers get their network from the engine. Preparing network namespaces would move an unprivileged keyquake into
/// a user namespace, from which it cannot inspect their processes.
pub fn network_mode(runtimes: &[RuntimeName]) -> NetworkMode {
    if runtimes.contains(&RuntimeName::Process) {
        NetworkMode::Auto
    } else {
        NetworkMode::Loopback
    }
}

/// Returns what this host offers to trials in these runtimes, without creating anything. Call this before starting any
/// thread.
pub fn host_support(runtimes: &[RuntimeName]) -> anyhow::Result<HostSupport> {
    Ok(HostSupport {
        network: allow_own_networks(network_mode(runtimes))?,
        is_elsewhere: runner::installed().is_some(),
    })
}

pub struct TrialSetup {
    pub work_dir: WorkDir,
    pub options: RunOptions,
    pub progress: TrialProgress,
}

impl TrialSetup {
    /// Locks the work directory `name` within `results` for `command`. Call this before starting any thread.
    pub fn open(
        results: &Path,
        (name, command): (&str, &str),
        network: NetworkMode,
        binaries: Programs,
    ) -> anyhow::Result<TrialSetup> {
        terminal::ignore_write_signals()?;
        let work_dir = WorkDir::open(results, name, command)?;
        let options = RunOptions {
            network: allow_own_networks(network)?,
            programs: binaries,
            elsewhere: runner::installed(),
            ..RunOptions::new(work_dir.results())
        };
        Ok(TrialSetup {
            work_dir,
            options,
            progress: TrialProgress::default(),
        })
    }

    /// Enters a mount namespace if the trials mount disks, and installs a Ctrl-C handler that prints `then` and stops
    /// the trials. Threads may be started afterwards.
    pub fn prepare(&mut self, mounts_disks: bool, then: &'static str) -> anyhow::Result<()> {
        if mounts_disks && self.options.elsewhere.is_none() {
            enter_own_mounts()?;
        }
        self.options.stop = terminal::stop_token(then)?;
        // The warnings of individual trials are not shown.
        if let Some(warning) = unmeasured_load() {
            warn(warning);
        }
        self.progress.start();
        Ok(())
    }
}
