//! Explains why a grow-only set is not linearizable when its reads and lookups are consistent but its reported sizes
//! are not.
//!
//! Two responses imply that the set grew by a certain number of elements. This is a contradiction if more elements than
//! that were definitely absent at the first response and present at the second, according to real time or to reads of
//! the entire set.

use super::growing::{Blocked, Role};
use super::{Decision, broken};
use crate::linear::describe::Describe;
use crate::linear::model::Time;
use crate::linear::part::{Entry, Part};

pub(super) struct Sizes<'a> {
    /// The operations on the set, with additions narrowed to the intervals that lookups allow.
    pub part: &'a Part,
    pub roles: &'a [Role],
    /// For each element that some read observed, in the order of addition: the number of the first read that observed
    /// it, counting from 1.
    pub kinds: &'a [u32],
    /// Groups of operations in their required order. They come in pairs, one for each distinct read result: first the
    /// additions that are new in that result, then the reads that returned it.
    pub groups: &'a [Vec<u32>],
    pub describe: &'a Describe<'a>,
}

impl Sizes<'_> {
    fn entry(&self, id: u32) -> &Entry {
        &self.part.entries[id as usize]
    }

    pub fn explain(&self, &Blocked { id, reached }: &Blocked) -> Decision {
        let kind = self.kinds.get(reached as usize).copied().unwrap_or(0);
        let found = match (self.roles[id as usize], kind) {
            (Role::Counts(size), _) if size < reached => self.too_small(id, size),
            (Role::Counts(size), 0) => Some(self.too_large(id, size, reached)),
            (Role::Counts(size), kind) => self.before_read(id, size, kind),
            _ => None,
        };
        // One of the cases above should always apply (see `growing`). If none does, fall back to the general search.
        found.unwrap_or_else(|| {
            Decision::Nothing(
                "the exact algorithm could neither linearize a `size` operation nor prove a violation".into(),
            )
        })
    }

    fn too_large(&self, id: u32, size: u32, reached: u32) -> Decision {
        let explanation = format!(
            "{} reported a size of {size}, but the set cannot have been larger than {reached}",
            self.describe.operation(id)
        );
        broken("out-of-bounds", "nonlinearizable", [id], explanation)
    }

    /// Detects a read that returned too few elements, given the size that operation `id` reported and the elements that
    /// were added only after `id` had completed.
    fn before_read(&self, id: u32, size: u32, kind: u32) -> Option<Decision> {
        let at = 2 * (kind as usize - 1);
        let &read = self.groups.get(at + 1)?.first()?;
        let finish = self.entry(id).finish;
        let later = self.groups[at]
            .iter()
            .filter(|&&add| self.entry(add).start > finish)
            .count();
        let seen = self.kinds.partition_point(|&other| other <= kind);
        if size as usize + later <= seen {
            return None;
        }
        let explanation = format!(
            "{} reported a size of {size}, but {} implies a smaller size, because {later} of the elements that it \
             returned were added after the size query completed",
            self.describe.operation(id),
            self.describe.operation(read)
        );
        let ids = [id, read];
        Some(broken("out-of-bounds", "nonlinearizable", ids, explanation))
    }

    fn too_small(&self, id: u32, size: u32) -> Option<Decision> {
        let start = self.entry(id).start;
        // Collect the start times of the additions that completed before the size query started, and count these
        // additions by the first read that observed them.
        let mut starts: Vec<Time> = Vec::new();
        let mut by_read: Vec<usize> = vec![0; self.groups.len() / 2 + 1];
        let mut reads: Vec<(Time, u32, u32)> = Vec::new();
        for (id, entry) in (0..).zip(&self.part.entries) {
            match self.roles[id as usize] {
                _ if entry.finish > start => {}
                Role::Adds(kind) => {
                    starts.push(entry.start);
                    by_read[kind as usize] += 1;
                }
                Role::Counts(size) => reads.push((entry.finish, id, size)),
                _ => {}
            }
        }
        let stale = |first: Option<u32>, more: usize| {
            let since = first.map_or(String::new(), |first| {
                format!(" since {}", self.describe.operation(first))
            });
            let explanation = format!(
                "{} reported a size of {size}, but before that query started, the set had grown by {more}{since}",
                self.describe.operation(id)
            );
            let ids = first.into_iter().chain([id]);
            broken("out-of-bounds", "stale-read", ids, explanation)
        };
        let size = size as usize;
        if starts.len() > size {
            return Some(stale(None, starts.len()));
        }
        starts.sort_unstable();
        reads.sort_unstable();
        for &(finish, first, before) in reads.iter().rev() {
            let more = starts.len() - starts.partition_point(|&start| start < finish);
            if before as usize + more > size {
                return Some(stale(Some(first), more));
            }
        }
        // Additions that neither this read nor an earlier one observed must have happened after this read.
        let mut more = starts.len();
        for (kind, pair) in (1..).zip(self.groups.as_chunks::<2>().0) {
            more -= by_read[kind];
            let seen = self.kinds.partition_point(|&other| other as usize <= kind);
            if more > 0 && seen + more > size {
                return Some(stale(pair[1].first().copied(), more));
            }
        }
        None
    }
}
