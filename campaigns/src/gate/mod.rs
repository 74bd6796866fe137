//! `keyquake gate`: decides whether a build, the candidate, can be released.
//!
//! [`plans`] selects the plans, among them the built-in [`suite`]. The [`queue`] runs them on the two [`builds`] in the
//! order that [`schedule`] chooses, and adds each result to the [`log`] and to the [`cache`]. [`assess`] computes from
//! the log how the builds [compare](crate::compare), which gives the [`status`] of each plan. [`decision`] turns that
//! into the [`report`], which [`page`] and [`ci_output`] render.
//!
//! The [`record`] of the previous release lists its bugs and their rates.
//!
//! A built-in plan has several forms. `strength` chooses one, and what it omits is a [`blind_spot`].
//!
//! A gate can be sharded across hosts. [`parts`] assigns plans to shards, each shard uploads its results as a
//! [`session`], and [`merge`] passes all of them to the same decision.

pub mod assess;
pub mod baseline;
pub mod blind_spot;
pub mod builds;
pub mod cache;
pub mod ci_output;
pub mod compared;
pub mod decision;
pub(crate) mod examine;
mod findings;
pub mod fixes;
pub mod identity;
mod kms;
pub mod log;
pub mod merge;
pub mod page;
pub mod parts;
pub mod plans;
pub mod queue;
pub mod record;
pub mod recorded;
pub mod report;
pub mod retention;
pub mod schedule;
pub mod session;
#[cfg(test)]
mod simulation;
pub mod speed;
pub mod stage;
pub mod status;
mod strength;
pub mod suite;

use crate::campaign::example::Templates;

/// The templates for `keyquake gate --example`.
pub const TEMPLATES: Templates = Templates {
    rollout: include_str!("example.toml"),
    other: include_str!("example.toml"),
};
