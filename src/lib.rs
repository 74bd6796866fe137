//! keyquake as a library: starts a cluster, injects faults while clients use it, and checks the result.
//!
//! [`run`] executes a complete run and returns its verdict. It prints nothing, shows no progress bar, and may be
//! called from several threads concurrently. A complete example (`examples/run.rs`):
//!
//! ```no_run
#![doc = include_str!("../examples/run.rs")]
//! ```

#[macro_use]
extern crate keyquake_terminal;

mod cli;
mod commands;
#[doc(hidden)]
pub mod entry;
mod envelopes;
mod exit;
mod out_of_memory;
mod progress;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

pub use keyquake_check::{self as judge, JudgedRun};
pub use keyquake_cluster::{NetworkKind, allow_own_networks, can_lose_power, enter_own_mounts};
pub use keyquake_docker::ImageSource;
pub use keyquake_plan::{self as plan, Plan, Programs, names};
pub use keyquake_runner::{
    ExactRuns, Observer, RunBackend, RunError, RunErrorKind, RunOptions, RunState, StepChange,
    StepEvent, StopToken, exact, heal, host, journal_dir, run, with_causes,
};

/// Runs a reference store node, a container agent, an envelope listing, or the process inside an emulated VM, if this
/// process was started as one of them. Otherwise returns `None`.
///
/// [`run`] starts all of these by re-executing the current binary, so `main` must call this function first. `args`
/// are the command-line arguments. The role is selected by a first argument of `node`, `agent`, `envelopes` or
/// `emulated`, or by a binary named `keyquake-node-RELEASE`.
pub fn serve(mut args: impl Iterator<Item = OsString>) -> Option<ExitCode> {
    // The store uses Go-style flags, which clap cannot parse.
    let binary = args.next()?;
    let name = Path::new(&binary).file_name()?.to_str();
    if let Some(release) = name.and_then(|name| name.strip_prefix("keyquake-node-")) {
        let release = OsString::from(format!("--release={release}"));
        return Some(keyquake_node::main(std::iter::once(release).chain(args)));
    }
    let subcommand = args.next()?;
    match subcommand.to_str() {
        Some("node") => Some(keyquake_node::main(args)),
        Some(keyquake_emulator::SUBCOMMAND) => Some(exact::inside::main(args)),
        Some("agent") => Some(keyquake_docker::agent::main(args)),
        Some("envelopes") => Some(envelopes::main(args)),
        _ => None,
    }
}
