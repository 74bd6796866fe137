//! The base of every command that makes many runs: campaign, gate, replay, shrink, bisect, matrix and crash-points.
//!
//! A command has a [`TrialQueue`](engine::TrialQueue), which chooses the next trial. The [`engine`] runs as many trials
//! concurrently as [`width`] allows, [`progress`] shows them, and the [`ledger`] stores their results. A [`TrialRecord`]
//! has what a trial combined and what it found, and [`Coverage`] counts the combinations of all trials.

#![allow(
    missing_docs,
    reason = "an internal crate: a comment says more than a name, or is left out"
)]

#[macro_use]
extern crate keyquake_terminal;

pub mod clock;
mod coverage;
pub mod engine;
pub mod examine;
mod features;
pub mod ledger;
pub mod needs;
mod own_limits;
pub mod plan_features;
pub mod planned;
pub mod programs;
pub mod progress;
pub mod read;
mod record;
pub mod results;
pub mod runner;
mod segment;
pub mod setup;
mod shard;
pub mod title;
pub mod width;
pub mod work_dir;

pub use coverage::{Coverage, CoverageSummary, Gap, is_outcome};
pub use features::Features;
pub use record::{JobShard, TrialNote, TrialRecord, may_be_spoilt};
pub use segment::Segment;
pub use shard::Shard;
