//! Records of many trials, and what they cover together.
//!
//! A [`TrialRecord`] says what a trial combined and what it showed. [`Coverage`] counts the combinations of all of them.

#![allow(
    missing_docs,
    reason = "an internal crate: a comment says more than a name, or is left out"
)]

mod coverage;
mod features;
mod record;
mod segment;
mod shard;

pub use coverage::{Coverage, CoverageSummary, Gap, is_outcome};
pub use features::Features;
pub use record::{JobShard, TrialNote, TrialRecord, may_be_spoilt};
pub use segment::Segment;
pub use shard::Shard;
