//! The floor below every command that makes many runs: campaign, gate, replay, shrink, bisect, matrix and crash-points.
//!
//! A command has a [`TrialQueue`](engine::TrialQueue), which says what runs next; [`engine`] runs it, several trials
//! side by side, as far as [`width`] allows, and [`progress`] shows them. [`setup`] makes what all of them need, [`ledger`] keeps results, and
//! [`record`] reads a trial's findings from its folder.

pub mod engine;
pub mod examine;
pub mod features;
pub mod ledger;
pub mod needs;
mod own_limits;
pub mod planned;
pub mod programs;
pub mod progress;
pub mod record;
pub mod results;
pub mod runner;
pub mod setup;
pub mod title;
pub mod width;
pub mod work_dir;
