//! Investigates a finding: how often it reproduces, which parts of the plan it needs, and which build introduced it.
//!
//! [`trials`] runs plans and counts the trials that show the finding, and [`shrink`] and [`bisect`] are built on it.
//! [`result`] has the result of a replay. A replay can be split across hosts, each of which runs one [`shard`] and
//! uploads its results. A campaign shrinks plans between its other trials, with a [`search`] that ends in the finding's
//! [`needs`].

pub mod binaries;
pub mod bisect;
pub mod candidates;
pub mod cuts;
pub mod difference;
pub mod exact;
pub mod frequencies;
pub mod hints;
pub mod kept_plan;
mod logged;
pub mod merge;
pub mod needs;
mod nodes;
pub mod observed;
pub mod rate;
pub mod result;
pub mod revisions;
pub mod search;
pub mod session;
pub mod shard;
pub mod shrink;
pub mod stored_plan;
pub mod subject;
pub mod trials;
