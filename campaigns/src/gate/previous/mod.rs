//! Compares the candidate, which is the build under test, with the previous release.
//!
//! When a plan finds a violation, [`queue`] runs it on both builds, and stores the results as [`samples`]. [`decision`]
//! uses the samples to decide whether a violation is a regression. The [`cache`] keeps samples for later gates.

pub mod cache;
pub mod decision;
pub mod queue;
pub mod samples;
