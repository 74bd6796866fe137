//! The RNG for generated schedules. The algorithm (ChaCha8), its key and the sampling methods are all fixed here,
//! because a library's next version may produce different numbers.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use crate::target::Target;

/// The granularity of generated times, in milliseconds.
const STEP: u64 = 100;

/// A seeded RNG whose output never changes between versions.
#[derive(Clone)]
pub struct SeededRng(ChaCha8Rng);

impl SeededRng {
    /// Creates an RNG. `key` identifies its purpose, so that different kinds of schedule use independent numbers. The
    /// seed replaces bytes 17 to 24 of the key.
    pub fn new(mut key: [u8; 32], seed: u64) -> Self {
        key[17..25].copy_from_slice(&seed.to_le_bytes());
        Self(ChaCha8Rng::from_seed(key))
    }

    /// Returns a number below `limit`. The result is not exactly uniform, but for the small limits used here the bias
    /// is about 2^-56.
    pub fn below(&mut self, limit: u64) -> u64 {
        ((u128::from(self.0.next_u64()) * u128::from(limit)) >> 64) as u64
    }

    /// Returns a time between two inclusive bounds.
    pub fn between(&mut self, (low, high): (u64, u64)) -> u64 {
        low + STEP * self.below((high - low) / STEP + 1)
    }

    /// Removes and returns a random item, or returns `None` if the list is empty.
    pub fn one_of<T>(&mut self, items: &mut Vec<T>) -> Option<T> {
        let at = self.below(items.len() as u64) as usize;
        (at < items.len()).then(|| items.swap_remove(at))
    }

    /// Returns true with a probability of 1 in `times`.
    pub fn once_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    /// Returns an index with a probability proportional to its weight, or `None` if all weights are zero.
    pub fn weighted(&mut self, weights: &[u64]) -> Option<usize> {
        let mut left = self.below(weights.iter().sum());
        weights.iter().position(|&weight| {
            let here = left < weight;
            left = left.saturating_sub(weight);
            here
        })
    }

    /// Returns a copy of the items in random order (Fisher-Yates shuffle).
    pub fn shuffled<T: Clone>(&mut self, items: &[T]) -> Vec<T> {
        let mut items = items.to_vec();
        for last in (1..items.len()).rev() {
            items.swap(last, self.below(last as u64 + 1) as usize);
        }
        items
    }

    /// Picks a single-node target. Three times out of five it is the leader, because faults there expose the most
    /// bugs. Otherwise it is a follower or the first node of the shuffled `order`.
    pub fn one_node(&mut self, order: Vec<u16>) -> Target {
        match self.below(5) {
            0..=2 => Target::Leader,
            3 if order.len() > 1 => Target::Follower,
            _ => Target::Nodes(order.into_iter().take(1).collect()),
        }
    }
}
