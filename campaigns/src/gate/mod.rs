//! `keyquake gate`: may this build be released?
//!
//! [`queue`] runs the plans that must pass and some random trials, [`speed`] measures each, [`baseline`] keeps the
//! numbers of the last release, [`report`] says what stands against a release, [`page`] writes that for people and CI.
//! [`previous`] runs violated plans on the previous release, and [`compared`] lists the results.
//!
//! Many machines can run a gate together: [`parts`] says which of them runs what, each leaves a [`session`] in a share, and
//! [`merge`] has the verdict on the whole.

pub mod baseline;
pub mod compared;
pub mod merge;
pub mod page;
pub mod parts;
pub mod previous;
pub mod queue;
pub mod report;
pub mod result;
pub mod session;
pub mod speed;

/// The example for stores with releases and keys, which an operator changes.
pub const EXAMPLE: &str = include_str!("example.toml");
/// The example for all other stores.
pub const STORE_EXAMPLE: &str = include_str!("store-example.toml");
