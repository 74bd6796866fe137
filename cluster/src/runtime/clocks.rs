//! Changes the clocks of all processes of a node.

use std::io;
use std::time::Duration;

use process_clock::{ClockChange, ClockError, ClockReading, ClockReadings};
use serde::{Deserialize, Serialize};

use crate::proc;

/// A command for the clocks of a node's processes.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClockCommand {
    /// Apply the change, backdating its start by the given duration.
    Change(ClockChange, Duration),
    /// Apply the change only to processes whose clocks are still unchanged.
    Keep(ClockChange, Duration),
    /// Restore the clocks so that they match the host's.
    Restore,
}

/// The state of a node's clocks after a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockState {
    /// Statistics on the processes' clock reads since their clocks were changed.
    pub readings: ClockReadings,
    /// How long a monotonic clock that is ahead needs until it matches the host's clock. `Restore` must be sent again
    /// after this delay.
    pub restored_in: Duration,
}

/// Applies a clock command to all visible processes except the caller. The Docker agent shares a PID namespace with its
/// node, so it uses this to reach the node's processes.
pub fn control_clocks_of_others(order: ClockCommand) -> io::Result<ClockState> {
    let own = std::process::id();
    apply_to_processes(order, proc::pids()?.into_iter().filter(|pid| *pid != own))
}

/// Applies a clock command to the given processes.
pub(super) fn apply_to_processes(
    order: ClockCommand,
    processes: impl Iterator<Item = u32>,
) -> io::Result<ClockState> {
    let mut all = ClockState::default();
    for process in processes {
        match one(order, process) {
            Ok(one) => all.add(one),
            // Ignore the error if the process has exited in the meantime.
            Err(_) if proc::has_exited(process) => {}
            Err(error) => return Err(io::Error::other(error)),
        }
    }
    Ok(all)
}

fn one(order: ClockCommand, process: u32) -> Result<ClockState, ClockError> {
    let mut state = ClockState::default();
    match order {
        ClockCommand::Change(change, age) => process_clock::change(process, &change, age)?,
        ClockCommand::Keep(change, age) => match process_clock::readings(process)? {
            Some(readings) => state.readings = readings,
            None => process_clock::change(process, &change, age)?,
        },
        ClockCommand::Restore => state.restored_in = process_clock::restore(process)?,
    }
    Ok(state)
}

impl ClockState {
    fn add(&mut self, other: ClockState) {
        let sum = |one: ClockReading, other: ClockReading| ClockReading {
            times: one.times + other.times,
            ..std::cmp::max_by_key(one, other, |reading| reading.times)
        };
        self.readings = ClockReadings {
            wall: sum(self.readings.wall, other.readings.wall),
            monotonic: sum(self.readings.monotonic, other.readings.monotonic),
        };
        self.restored_in = self.restored_in.max(other.restored_in);
    }
}
