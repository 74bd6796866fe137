//! The foundation of every command that executes many runs: campaign, gate, replay, shrink, bisect, matrix and
//! crash-points.
//!
//! A command has a [`TrialQueue`](engine::TrialQueue), which chooses the next trial. The [`engine`] runs as many
//! trials concurrently as [`width`] allows, [`progress`] displays them, and the [`ledger`] lets the command resume. A
//! [`TrialRecord`] has a trial's features and findings, the [`archive`] keeps it, and [`Coverage`] counts the
//! combinations of all trials.

#![allow(
    missing_docs,
    reason = "this crate is internal, so items with self-explanatory names have no comment"
)]

#[macro_use]
extern crate keyquake_terminal;

pub mod archive;
pub mod binaries;
pub mod clock;
mod coverage;
mod disruptions;
pub mod engine;
pub mod examine;
mod feature_kind;
mod features;
pub mod ledger;
pub mod notices;
mod own_limits;
pub mod plan_features;
pub mod planned;
pub mod progress;
pub mod read;
mod record;
pub mod results;
pub mod runner;
mod segment;
pub mod setup;
mod shard;
pub mod situation_totals;
pub mod situations;
pub mod title;
pub mod width;
pub mod work_dir;

pub use coverage::{Coverage, CoverageSummary, Gap, is_outcome};
pub use feature_kind::FeatureKind;
pub use features::Features;
pub use record::{
    JobShard, StartupExit, TRIAL_NOTE, TrialNote, TrialOrigin, TrialRecord, may_be_load_induced,
};
pub use segment::Segment;
pub use shard::Shard;
