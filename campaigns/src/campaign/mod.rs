//! `keyquake campaign`: runs random trials until a deadline, and summarizes their findings.
//!
//! [`nightly`] is the trial queue, `agenda` decides what each trial aims at, [`chooser`] generates its plan, and
//! [`summary`] holds the result.
//!
//! In a sharded campaign, [`shared`] reads and uploads results, [`session`] defines the status that each
//! process uploads, and [`merge`] combines the results of all shards.

mod agenda;
pub mod available;
pub mod avoidance;
pub mod backoff;
pub mod batches;
pub mod bug_report;
pub mod build_change;
pub mod chooser;
pub(crate) mod conditions;
pub mod dry_run;
pub mod example;
mod fault_mix;
pub mod file;
pub mod fixed;
pub mod forecast;
pub mod history;
pub mod html;
pub mod inconclusive;
pub mod kms;
pub mod merge;
pub mod named;
mod needs;
pub mod new_findings;
pub mod nightly;
pub mod on_new;
pub mod output;
pub mod page;
mod preferences;
pub mod preflight;
pub mod progress;
pub mod reach;
pub mod releases;
pub mod repeats;
pub mod section;
pub mod session;
pub mod shared;
pub mod stored;
pub mod summary;
mod triggers;
