//! Compares the candidate with the previous release.
//!
//! [`queue`] runs each violated plan on both builds, and stores the results as [`samples`]. [`decision`] derives from
//! these whether a violation is a regression. The [`cache`] keeps samples for later gates.

pub mod cache;
pub mod decision;
pub mod queue;
pub mod samples;
