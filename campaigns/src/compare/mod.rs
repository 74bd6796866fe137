//! Compares two builds under the same plans. Gates and campaigns use this, each with its own time budget.
//!
//! The [`samples`] are the trials of one plan. [`symptom`] counts how often each build showed what, [`evidence`] pools
//! that over all plans, and the [`rules`] name the result and the trial that could change it.

pub mod evidence;
mod extents;
mod odds;
mod preemption;
pub mod rules;
pub mod samples;
pub mod symptom;
