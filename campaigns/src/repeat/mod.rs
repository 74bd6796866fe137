//! A finding looked at again: how often it comes back, what it takes, and since which build.
//!
//! [`trials`] runs plans and counts what shows the finding; [`shrink`] and [`bisect`] ask it. The [`answer`] of a replay may
//! come from many machines, each of which leaves its part of the trials in a share, as a [`shard`].

pub mod answer;
pub mod bisect;
pub mod cuts;
pub mod exact;
pub mod frequencies;
pub mod hints;
pub mod kept_plan;
pub mod merge;
pub mod programs;
pub mod rate;
pub mod revisions;
pub mod session;
pub mod shard;
pub mod shrink;
pub mod stored_plan;
pub mod subject;
pub mod trials;
