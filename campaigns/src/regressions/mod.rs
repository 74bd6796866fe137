//! Determines whether the findings that a campaign sees for the first time are regressions.
//!
//! [`builds`] keeps the last tested build. If the build has changed, [`suspects`] asks for replays on both builds, and
//! evaluates them with the gate's comparison.

pub mod builds;
pub(crate) mod suspects;
