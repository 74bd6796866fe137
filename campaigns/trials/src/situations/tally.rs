//! How often a situation occurred in one run.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SituationCount {
    pub reached: u32,
    /// How often the event occurred, but the node did not serve again afterwards.
    pub unrecovered: u32,
}

impl From<usize> for SituationCount {
    fn from(reached: usize) -> SituationCount {
        SituationCount {
            reached: reached as u32,
            unrecovered: 0,
        }
    }
}
