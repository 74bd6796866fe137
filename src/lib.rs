//! Runs of keyquake as a library: a cluster is started, disturbed while clients use it, and judged.
//!
//! [`run`] does a whole run and returns its verdict. It prints nothing, draws nothing, and may be
//! called by several threads at once. A whole program (`examples/run.rs`):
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
    Elsewhere, ExactRuns, Observer, RunError, RunErrorKind, RunOptions, RunState, StepChange,
    StepEvent, StopToken, exact, heal, host, journal_dir, run, with_causes,
};

/// Runs a node of the reference store, the agent of a container, or the process of an emulated machine, if this program
/// was started as one.
///
/// All are started from the program that calls [`run`], so its `main` begins with this. `words` are its
/// command line; `node`, `agent` or `emulated` is the first word, or the program is called `keyquake-node-RELEASE`.
pub fn serve(mut words: impl Iterator<Item = OsString>) -> Option<ExitCode> {
    // The store's flags are in Go's style, which clap can't read.
    let program = words.next()?;
    let name = Path::new(&program).file_name()?.to_str();
    if let Some(release) = name.and_then(|name| name.strip_prefix("keyquake-node-")) {
        let release = OsString::from(format!("--release={release}"));
        return Some(keyquake_node::main(std::iter::once(release).chain(words)));
    }
    let word = words.next()?;
    match word.to_str() {
        Some("node") => Some(keyquake_node::main(words)),
        Some(keyquake_emulator::WORD) => Some(exact::inside::main(words)),
        Some("agent") => Some(keyquake_docker::agent::main(words)),
        _ => None,
    }
}
