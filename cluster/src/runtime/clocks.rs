//! Clocks of a node's processes.

use std::io;
use std::time::Duration;

use process_clock::{ClockChange, ClockError, ClockReading, ClockReadings};
use serde::{Deserialize, Serialize};

use crate::proc;

/// What to do with the clocks of a node's processes.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClockOrder {
    /// Change them, as if that had begun so long ago.
    Change(ClockChange, Duration),
    /// Change those of processes that run a program with the machine's clocks, and leave the others.
    Keep(ClockChange, Duration),
    /// Make them right.
    Restore,
}

/// The clocks of a node's processes after an order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockState {
    /// What the processes have read since their clocks were changed.
    pub readings: ClockReadings,
    /// When to order again: a monotonic clock that was fast is right only then.
    pub restored_in: Duration,
}

/// Carries out an order on the clocks of every process that `/proc` shows beside the calling one: those of a node,
/// for an agent that shares its container's process ids.
pub fn order_clocks_of_others(order: ClockOrder) -> io::Result<ClockState> {
    let own = std::process::id();
    carry_out(order, proc::pids()?.into_iter().filter(|pid| *pid != own))
}

/// Carries out an order on the clocks of processes.
pub(super) fn carry_out(
    order: ClockOrder,
    processes: impl Iterator<Item = u32>,
) -> io::Result<ClockState> {
    let mut all = ClockState::default();
    for process in processes {
        match one(order, process) {
            Ok(one) => all.add(one),
            // Processes may end at any time.
            Err(_) if proc::has_ended(process) => {}
            Err(error) => return Err(io::Error::other(error)),
        }
    }
    Ok(all)
}

fn one(order: ClockOrder, process: u32) -> Result<ClockState, ClockError> {
    let mut state = ClockState::default();
    match order {
        ClockOrder::Change(change, age) => process_clock::change(process, &change, age)?,
        ClockOrder::Keep(change, age) => match process_clock::readings(process)? {
            Some(readings) => state.readings = readings,
            None => process_clock::change(process, &change, age)?,
        },
        ClockOrder::Restore => state.restored_in = process_clock::restore(process)?,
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
