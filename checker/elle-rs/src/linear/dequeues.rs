//! Splits drains into individual dequeues, each with its own start and finish time.

use rustc_hash::FxHashMap;

use super::drains::Drain;
use super::model::{NEVER, Time};
use super::ops::{Op, OpKind};
use super::part::{Entry, Part};
use super::values::{NIL, ValueId};
use crate::sort::sort_by_number;

/// A finer-grained time, consisting of a time in the history, the drain, and the step within the drain.
type StepTime = (Time, u32, u32);

/// Later than all events of the history.
const LATE: Time = NEVER - 1;

struct Piece {
    start: StepTime,
    /// `None` if the operation is indeterminate.
    finish: Option<StepTime>,
    entry: Entry,
}

impl Part {
    /// Returns the part with each drain split into dequeues. If `earliest` is set, each dequeue starts only once the
    /// preceding ones can have started. Every order that preserves the order within the drains remains possible.
    pub fn with_drains_split(&self, earliest: bool) -> Part {
        let mut pieces: Vec<Piece> = Vec::with_capacity(self.entries.len());
        let mut put: FxHashMap<ValueId, Time> = FxHashMap::default();
        let mut moments: Vec<Time> = Vec::new();
        let mut left = 0_usize;
        let mut seen: usize = self.drains.iter().map(|drain| drain.taken.len()).sum();
        for entry in &self.entries {
            if entry.op.verb == OpKind::Enqueue {
                let first = put.entry(entry.op.a).or_insert(entry.start);
                *first = entry.start.min(*first);
                left += 1;
            }
            seen += usize::from(entry.op.verb == OpKind::Dequeue);
            moments.extend([entry.start, entry.finish]);
            pieces.push(Piece {
                start: (entry.start, 0, 0),
                finish: (!entry.is_pending()).then_some((entry.finish, 0, 0)),
                entry: *entry,
            });
        }
        moments.extend(
            self.drains
                .iter()
                .flat_map(|drain| [drain.start, drain.finish]),
        );
        moments.sort_unstable();
        let mut part = Part::new(self.key, self.name);
        // The number of additional values that unfinished drains may have dequeued.
        let mut unseen = left.saturating_sub(seen);
        let mut is_free = left > 0;
        for (number, drain) in (0..).zip(&self.drains) {
            let is_effective = drain.finish != NEVER || !drain.taken.is_empty() || is_free;
            part.chain.add(drain, is_effective);
            let next = moments.partition_point(|&moment| moment <= drain.start);
            let is_alone = moments.get(next) == Some(&drain.finish) && drain.finish != NEVER;
            // The earliest start of the current dequeue.
            let mut from = drain.start;
            let last = drain.taken.len() as u32;
            for (nth, &value) in (0..).zip(&drain.taken) {
                let began = put.get(&value).copied().unwrap_or_default();
                if earliest && began < drain.finish {
                    from = from.max(began);
                }
                let start = (from, number + 1, 2 * nth);
                let finish = match (is_alone, drain.finish) {
                    (true, _) => (drain.start, number + 1, 2 * nth + 1),
                    (false, NEVER) => (LATE, number + 1, nth),
                    (false, finish) => (finish, number + 1, nth),
                };
                let op = part.chain.op(OpKind::Dequeue, value, (number, nth));
                pieces.push(drain.piece(start, Some(finish), op));
            }
            if !drain.to_end {
                continue;
            }
            let start = (from, number + 1, 2 * last);
            if drain.finish != NEVER {
                let finish = (drain.finish, number + 1, last);
                let op = part.chain.op(OpKind::DequeueNothing, NIL, (number, last));
                pieces.push(drain.piece(start, Some(finish), op));
                continue;
            }
            let op = part.chain.op(OpKind::DequeueUnseen, NIL, (number, last));
            for nth in 0..unseen as u32 {
                let start = (from, number + 1, 2 * last + nth);
                pieces.push(drain.piece(start, None, op));
            }
            // An earlier indeterminate dequeue can take any value that a later one can.
            if last == 0 {
                (unseen, is_free) = (0, false);
            }
        }
        part.entries = timed(pieces);
        part.failed.clone_from(&self.failed);
        part
    }
}

impl Drain {
    fn piece(&self, start: StepTime, finish: Option<StepTime>, op: Op) -> Piece {
        let entry = Entry {
            start: 0,
            finish: NEVER,
            op,
            place: self.place,
            process: self.process,
        };
        Piece {
            start,
            finish,
            entry,
        }
    }
}

/// Converts the fine-grained times to consecutive integers.
fn timed(pieces: Vec<Piece>) -> Vec<Entry> {
    let mut moments: Vec<StepTime> = pieces
        .iter()
        .flat_map(|piece| [Some(piece.start), piece.finish])
        .flatten()
        .collect();
    moments.sort_unstable();
    let time = |moment: &StepTime| moments.partition_point(|other| other < moment) as Time + 1;
    let mut entries: Vec<Entry> = pieces
        .iter()
        .map(|piece| Entry {
            start: time(&piece.start),
            finish: piece.finish.as_ref().map_or(NEVER, time),
            ..piece.entry
        })
        .collect();
    sort_by_number(&mut entries, |entry| entry.start.into());
    entries
}
