//! The scheduler's fallback when it is stuck and cannot identify a transaction that it scheduled too early. It undoes a
//! stretch at the end of the order, discards the edges that backtracking added speculatively for that stretch, and
//! schedules the stretch again differently.
//!
//! The mistake is usually recent, because a waiting transaction overlaps with the one that blocks it. The stretch
//! therefore starts short and grows, and the priorities of the next states are perturbed slightly. The perturbation
//! is deterministic, so every run has the same result.

use super::Scheduler;
use crate::graph::sort;
use crate::txn::store::NONE;

/// The number of retries before the undone stretch of the order is lengthened. [`LENGTH_MIN`] is its initial length.
const TRIES_PER_LENGTH: u32 = 8;
const LENGTH_MIN: usize = 16;
/// The maximum number of retries at one position.
const TRIES_MAX: u32 = 200;

/// The state of the retries.
#[derive(Default)]
pub(super) struct RetryState {
    /// The greatest length that the order had reached when the search got stuck.
    farthest: usize,
    /// The number of retries since the search last made progress.
    tries: u32,
    /// The seed of the perturbation, or 0 for none.
    salt: u64,
}

impl RetryState {
    /// Returns the perturbed priority of a state. `end_tick` is the logical time at which its transaction completed.
    pub fn moved(&self, end_tick: u32, state: u32) -> u32 {
        if self.salt == 0 {
            return end_tick;
        }
        let spread = 2u64 << (self.tries % 6);
        end_tick.saturating_add((mixed(self.salt ^ u64::from(state)) % spread) as u32)
    }
}

/// The SplitMix64 finalizer (Steele et al. 2014).
fn mixed(number: u64) -> u64 {
    let mut z = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

impl Scheduler<'_> {
    /// Undoes a stretch of the order. Returns `false` if the search should give up.
    pub(super) fn retry(&mut self) -> bool {
        // On the first retry, check that the graph is acyclic, because otherwise no order exists.
        if self.retries.farthest == 0 && sort(self.view).is_none() {
            return false;
        }
        if self.order.len() > self.retries.farthest {
            self.retries.farthest = self.order.len();
            self.retries.tries = 0;
        }
        self.retries.tries += 1;
        let tries = self.retries.tries;
        if tries > TRIES_MAX {
            return false;
        }
        self.retries.salt = mixed(u64::from(tries) << 32 | self.order.len() as u64) | 1;
        let stretch = LENGTH_MIN << (tries / TRIES_PER_LENGTH).min(24);
        self.take_back(self.stuck_at().saturating_sub(stretch));
        self.forget_guesses();
        true
    }

    /// Returns the position just after the state that blocks the first waiting state.
    fn stuck_at(&self) -> usize {
        let waiting = self.parked.iter().flat_map(|(&key, parked)| {
            let open = |&&state: &&u32| self.place[state as usize] == NONE;
            parked
                .iter()
                .filter(open)
                .map(move |&state| (self.view.node(state), key, state))
        });
        let first =
            waiting.min_by_key(|&(node, key, state)| (self.store.ended[node as usize], state, key));
        let early = first.map(|(_, key, state)| self.in_the_way(key, state).0);
        let index = early
            .filter(|&early| early != NONE)
            .map(|early| self.place[early as usize]);
        match index {
            Some(index) if index != NONE => index as usize + 1,
            _ => self.order.len(),
        }
    }

    /// Removes the speculative edges that involve states that are no longer scheduled.
    fn forget_guesses(&mut self) {
        let guesses = std::mem::take(&mut self.guesses);
        for (waits, early) in guesses {
            if self.place[early as usize] != NONE {
                self.guesses.push((waits, early));
                continue;
            }
            if let Some(after) = self.put_after.get_mut(&waits)
                && let Some(at) = after.iter().position(|&state| state == early)
            {
                after.swap_remove(at);
                if self.place[waits as usize] == NONE {
                    self.before[early as usize] -= 1;
                    self.offer(early);
                }
            }
        }
    }
}
