//! Splits drains into individual dequeues, each with its own start and finish time.

use rustc_hash::FxHashMap;

use super::drains::Drain;
use super::model::{NEVER, Time};
use super::ops::{Op, OpKind};
use super::part::{Entry, Part};
use super::values::{NIL, ValueId};
use crate::sort::sort_by_number;

/// A timestamp that also orders the dequeues of a drain, as (time in the history, drain, step within the drain).
type StepTime = (Time, u32, u32);

/// A time that is later than all events of the history.
const LATE: Time = NEVER - 1;

struct Segment {
    start: StepTime,
    /// The finish time, or `None` if the operation is indeterminate.
    finish: Option<StepTime>,
    entry: Entry,
}

impl Part {
    /// Returns the part with each drain split into dequeues. If `earliest` is set, each dequeue's start is delayed
    /// until the enqueues of its own value and of the drain's earlier values have started. This rules out no valid
    /// order, because a value cannot be dequeued before it is enqueued, and a drain dequeues its values in order.
    pub fn with_drains_split(&self, earliest: bool) -> Part {
        let mut segments: Vec<Segment> = Vec::with_capacity(self.entries.len());
        let mut put: FxHashMap<ValueId, Time> = FxHashMap::default();
        let mut timestamps: Vec<Time> = Vec::new();
        let mut left = 0_usize;
        let mut seen: usize = self.drains.iter().map(|drain| drain.taken.len()).sum();
        for entry in &self.entries {
            if entry.op.verb == OpKind::Enqueue {
                let first = put.entry(entry.op.a).or_insert(entry.start);
                *first = entry.start.min(*first);
                left += 1;
            }
            seen += usize::from(entry.op.verb == OpKind::Dequeue);
            timestamps.extend([entry.start, entry.finish]);
            segments.push(Segment {
                start: (entry.start, 0, 0),
                finish: (!entry.is_pending()).then_some((entry.finish, 0, 0)),
                entry: *entry,
            });
        }
        timestamps.extend(
            self.drains
                .iter()
                .flat_map(|drain| [drain.start, drain.finish]),
        );
        timestamps.sort_unstable();
        let mut part = Part::new(self.key, self.name);
        // The number of additional values that unfinished drains may have dequeued.
        let mut unseen = left.saturating_sub(seen);
        let mut is_free = left > 0;
        for (number, drain) in (0..).zip(&self.drains) {
            let is_effective = drain.finish != NEVER || !drain.taken.is_empty() || is_free;
            part.chain.add(drain, is_effective);
            let next = timestamps.partition_point(|&timestamp| timestamp <= drain.start);
            let is_alone = timestamps.get(next) == Some(&drain.finish) && drain.finish != NEVER;
            // The earliest start of the current dequeue.
            let mut from = drain.start;
            let last = drain.taken.len() as u32;
            for (nth, &value) in (0..).zip(&drain.taken) {
                let start_time = put.get(&value).copied().unwrap_or_default();
                if earliest && start_time < drain.finish {
                    from = from.max(start_time);
                }
                let start = (from, number + 1, 2 * nth);
                let finish = match (is_alone, drain.finish) {
                    (true, _) => (drain.start, number + 1, 2 * nth + 1),
                    (false, NEVER) => (LATE, number + 1, nth),
                    (false, finish) => (finish, number + 1, nth),
                };
                let op = part.chain.op(OpKind::Dequeue, value, (number, nth));
                segments.push(drain.segment(start, Some(finish), op));
            }
            if !drain.to_end {
                continue;
            }
            let start = (from, number + 1, 2 * last);
            if drain.finish != NEVER {
                let finish = (drain.finish, number + 1, last);
                let op = part.chain.op(OpKind::DequeueNothing, NIL, (number, last));
                segments.push(drain.segment(start, Some(finish), op));
                continue;
            }
            let op = part.chain.op(OpKind::DequeueUnseen, NIL, (number, last));
            for nth in 0..unseen as u32 {
                let start = (from, number + 1, 2 * last + nth);
                segments.push(drain.segment(start, None, op));
            }
            // An unfinished drain that lists no values may remove any value at any time after it started. That covers
            // everything that later unfinished drains could remove, so they need no indeterminate dequeues of their
            // own.
            if last == 0 {
                (unseen, is_free) = (0, false);
            }
        }
        part.entries = timed(segments);
        part.failed.clone_from(&self.failed);
        part
    }
}

impl Drain {
    fn segment(&self, start: StepTime, finish: Option<StepTime>, op: Op) -> Segment {
        let entry = Entry {
            start: 0,
            finish: NEVER,
            op,
            place: self.place,
            process: self.process,
        };
        Segment {
            start,
            finish,
            entry,
        }
    }
}

/// Converts the fine-grained times to consecutive integers.
fn timed(segments: Vec<Segment>) -> Vec<Entry> {
    let mut timestamps: Vec<StepTime> = segments
        .iter()
        .flat_map(|segment| [Some(segment.start), segment.finish])
        .flatten()
        .collect();
    timestamps.sort_unstable();
    let time =
        |timestamp: &StepTime| timestamps.partition_point(|other| other < timestamp) as Time + 1;
    let mut entries: Vec<Entry> = segments
        .iter()
        .map(|segment| Entry {
            start: time(&segment.start),
            finish: segment.finish.as_ref().map_or(NEVER, time),
            ..segment.entry
        })
        .collect();
    sort_by_number(&mut entries, |entry| entry.start.into());
    entries
}
