//! The reference store: a replicated key-value store with elastickv's flags and wire protocols, and with seeded bugs
//! for keyquake to find.
//!
//! The layers are `flags` → `start` (wiring) → `api`/`resp` (clients) → `groups` (routing by key) → `consensus` (one
//! thread per group, the log, raft-rs) → `fsm` (the state machine). `transport` carries Raft messages between nodes.

mod api;
pub mod bugs;
mod clock;
mod command;
mod consensus;
mod database;
mod encryption;
mod entry;
mod flags;
mod fsm;
mod groups;
mod peers;
pub mod release;
mod resp;
mod start;
mod transport;
mod wire;

use std::ffi::OsString;
use std::process::ExitCode;

/// Runs a node until it fails or is terminated. `args` are the arguments after the name of the binary or subcommand.
///
/// The exit code is 0 after `--help`, 1 if the node fails and 2 for an invalid command line.
pub fn main(args: impl Iterator<Item = OsString>) -> ExitCode {
    let flags = match flags::Flags::parse_go(args) {
        Ok(flags) => flags,
        Err(error) => {
            // If stderr is closed, there is nowhere to report that error.
            let _ = error.print();
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2));
        }
    };
    bugs::switch_on(&flags.bugs, flags.release);
    start::log_to_stderr();
    match start::run(flags) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error}");
            ExitCode::FAILURE
        }
    }
}
