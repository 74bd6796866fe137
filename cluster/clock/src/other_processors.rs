//! Stubs for architectures other than x86-64, which have no replacement clock functions.

use std::env::consts::ARCH;
use std::time::Duration;

use crate::{ClockChange, ClockError, ClockReadings};

pub fn check_possible() -> Result<(), ClockError> {
    Err(ClockError::UnsupportedArch(ARCH))
}

pub fn change(_: u32, _: &ClockChange, _: Duration) -> Result<(), ClockError> {
    Err(ClockError::UnsupportedArch(ARCH))
}

pub fn readings(_: u32) -> Result<Option<ClockReadings>, ClockError> {
    Err(ClockError::UnsupportedArch(ARCH))
}

pub fn restore(_: u32) -> Result<Duration, ClockError> {
    Err(ClockError::UnsupportedArch(ARCH))
}
