//! Checks grow-only objects, such as counters and sets. Some responses reveal how many additions preceded the
//! operation. Others constrain which addition comes at a given position in the order. Additions that no response
//! distinguishes from each other have the same *kind*.
//!
//! The algorithm applies additions as late as possible. Among additions of the same kind, it picks the one that
//! completes first. Swapping two additions of the same kind into completion order keeps a linearization valid, so the
//! algorithm finds a linearization if one exists. It runs in O(n log n).

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use rustc_hash::FxHashMap;

use crate::linear::model::Time;
use crate::linear::part::Part;

/// The effect of an operation on a grow-only object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// An addition, with its kind. Additions of the same kind are interchangeable.
    Adds(u32),
    /// An operation whose response reveals how many additions preceded it.
    Counts(u32),
    /// An operation whose response shows that the given addition had taken effect.
    Finds(u32),
    /// An operation whose response shows that some addition had not taken effect. That addition therefore cannot take
    /// effect before this operation was invoked.
    Misses,
}

/// An operation whose result is impossible.
pub(super) struct Blocked {
    pub id: u32,
    /// The number of additions that had taken effect. If the response implies fewer, the response is stale. Otherwise,
    /// the operation is blocked because no addition of the required kind is in progress.
    pub reached: u32,
}

/// Finds a linearization. `kinds[n]` is the required kind of the nth addition to take effect. Additions beyond the end
/// of `kinds` must have kind 0.
pub(super) fn order(part: &Part, roles: &[Role], kinds: &[u32]) -> Result<Vec<u32>, Blocked> {
    let count = kinds.iter().max().map_or(1, |&last| last as usize + 1);
    let mut walk = Walk {
        kinds,
        now: 0,
        order: Vec::with_capacity(roles.len()),
        taken: vec![false; roles.len()],
        open: vec![BinaryHeap::new(); count],
        counting: FxHashMap::default(),
        finding: FxHashMap::default(),
    };
    for (id, returns) in part.events() {
        walk.event(part, roles, id, returns)?;
    }
    Ok(walk.order)
}

struct Walk<'a> {
    kinds: &'a [u32],
    /// The number of additions that took effect.
    now: u32,
    order: Vec<u32>,
    taken: Vec<bool>,
    /// The additions in progress for each kind, ordered by completion time.
    open: Vec<BinaryHeap<Reverse<(Time, u32)>>>,
    /// The operations in progress, keyed by the number of additions that their response reveals.
    counting: FxHashMap<u32, Vec<u32>>,
    /// The operations in progress, keyed by the addition that they observed.
    finding: FxHashMap<u32, Vec<u32>>,
}

impl Walk<'_> {
    fn event(
        &mut self,
        part: &Part,
        roles: &[Role],
        id: u32,
        returns: bool,
    ) -> Result<(), Blocked> {
        match (roles[id as usize], returns) {
            (Role::Adds(kind), false) => {
                let finish = part.entries[id as usize].finish;
                self.open[kind as usize].push(Reverse((finish, id)));
            }
            (Role::Adds(_), true) => {
                while !self.taken[id as usize] {
                    self.add(id)?;
                }
            }
            (Role::Counts(count), false) if count > self.now => {
                self.counting.entry(count).or_default().push(id);
            }
            (Role::Counts(count), false) if count == self.now => self.take(id),
            (Role::Counts(_), false) => {}
            (Role::Counts(count), true) => {
                while count > self.now {
                    self.add(id)?;
                }
                if !self.taken[id as usize] {
                    let reached = self.now;
                    return Err(Blocked { id, reached });
                }
            }
            (Role::Finds(add), false) if !self.taken[add as usize] => {
                self.finding.entry(add).or_default().push(id);
            }
            (Role::Finds(_) | Role::Misses, false) => self.take(id),
            // The addition that this operation observed has already completed, so there is nothing left to apply.
            (Role::Finds(_) | Role::Misses, true) => {}
        }
        Ok(())
    }

    fn take(&mut self, id: u32) {
        self.taken[id as usize] = true;
        self.order.push(id);
    }

    /// Applies one more addition so that the operation `returning` can complete. Then applies all operations that were
    /// waiting for that addition.
    fn add(&mut self, returning: u32) -> Result<(), Blocked> {
        let kind = self.kinds.get(self.now as usize).copied().unwrap_or(0);
        let Some(Reverse((_, add))) = self.open[kind as usize].pop() else {
            return Err(Blocked {
                id: returning,
                reached: self.now,
            });
        };
        self.take(add);
        self.now += 1;
        let counting = self.counting.remove(&self.now).unwrap_or_default();
        let finding = self.finding.remove(&add).unwrap_or_default();
        for id in counting.into_iter().chain(finding) {
            self.take(id);
        }
        Ok(())
    }
}
