//! The sizes that a file may have after a loss of power.

use crate::page::PAGE;

#[derive(Debug)]
pub struct Sizes {
    /// The size in the journal.
    pub least: u64,
    /// Greater sizes, if data behind that has got its blocks.
    pub grown: Vec<u64>,
}

impl Sizes {
    pub fn most(&self) -> u64 {
        self.grown.iter().copied().fold(self.least, u64::max)
    }

    pub fn contain(&self, size: u64) -> bool {
        let is_whole = size.is_multiple_of(PAGE) && (self.least..=self.most()).contains(&size);
        is_whole || size == self.least || self.grown.contains(&size)
    }
}
