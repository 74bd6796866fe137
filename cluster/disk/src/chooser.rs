//! Randomly picks one of the states that a file can have after a power loss.

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use crate::file_system::{FileSystem, SECTOR};
use crate::page::PAGE;
use crate::sizes::Sizes;

/// How much of a file's unsynced data had reached the disk when the power failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Share {
    Nothing,
    Everything,
    Some,
}

impl Share {
    fn generate(random: &mut ChaCha8Rng) -> Self {
        [Self::Nothing, Self::Everything, Self::Some, Self::Some][random.random_range(0..4)]
    }
}

/// Randomly picks the page contents and the size that one file has after a power loss.
pub struct Chooser {
    file_system: FileSystem,
    random: ChaCha8Rng,
    data: Share,
}

impl Chooser {
    pub fn new(file_system: FileSystem, seed: u64) -> Self {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let data = Share::generate(&mut random);
        Self {
            file_system,
            random,
            data,
        }
    }

    /// Picks one of the versions of a page, which are ordered oldest first. Also returns whether that version was
    /// written after the last sync.
    pub fn content(&mut self, mut contents: Vec<Vec<u8>>, has_old: bool) -> (Vec<u8>, bool) {
        let latest = contents.len() - 1;
        let number = match self.data {
            Share::Nothing => 0,
            Share::Everything => latest,
            Share::Some => self.random.random_range(0..=latest),
        };
        let mut content = contents.swap_remove(number);
        let is_torn = has_old
            && number > 0
            && self.data == Share::Some
            && self.file_system.writes_in_place()
            && self.random.random_bool(0.25);
        if is_torn {
            // `swap_remove` left the oldest version at index 0, since `number > 0`.
            let sectors = self.random.random_range(1..content.len() / SECTOR);
            content[sectors * SECTOR..].copy_from_slice(&contents[0][sectors * SECTOR..]);
        }
        (content, number > 0)
    }

    /// Picks one of the possible file sizes, given that new data has survived up to offset `written`.
    pub fn size(&mut self, sizes: &Sizes, written: u64) -> u64 {
        // ext4 journals the new size immediately when a file grows within its last page.
        let last_page = match self.file_system {
            FileSystem::Ext4 => sizes.least.next_multiple_of(PAGE),
            _ => 0,
        };
        let end = sizes.most().min(written.max(last_page)).max(sizes.least);
        let sizes: Vec<u64> = (sizes.grown.iter().copied())
            .filter(|size| (written..end).contains(size))
            .chain([end])
            .collect();
        sizes[self.random.random_range(0..sizes.len())]
    }
}
