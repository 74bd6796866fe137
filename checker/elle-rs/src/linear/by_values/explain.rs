//! Explains why a register is not linearizable. The result names the anomaly, describes the values, operations and
//! times involved, and lists the operations that prove it.

use super::blocks::{Cause, Id, NONE};
use crate::Finding;
use crate::certificate::Proof;
use crate::linear::describe::Describe;
use crate::linear::ops::OpKind;
use crate::linear::part::{Entry, Part};
use crate::linear::values::{NIL, UNSEEN, ValueId};

pub(super) fn pattern(cause: &Cause) -> (&'static str, Vec<Id>) {
    match cause {
        Cause::Unwritten { observer, .. } => ("thin-air", vec![*observer]),
        Cause::ReplacedTwice { first, second } => ("replaced-twice", vec![*first, *second]),
        Cause::Circle { updates } => ("circle", updates.clone()),
        Cause::Backwards { first, then } => ("backwards", vec![*first, *then]),
        Cause::Crossed {
            a_first,
            b_last,
            b_first,
            a_last,
        } => ("crossed", vec![*a_first, *b_last, *b_first, *a_last]),
        Cause::Ambiguous { .. } => ("search", Vec::new()),
    }
}

pub(super) fn proof(part: &Part, cause: &Cause) -> Proof {
    let (pattern, ids) = pattern(cause);
    let position = |id: Id| (id != NONE).then(|| part.place(id));
    Proof {
        pattern: pattern.to_owned(),
        ops: ids.into_iter().map(position).collect(),
    }
}

pub(super) fn finding(describe: &Describe<'_>, cause: &Cause) -> Finding {
    let explain = Explain { describe };
    let (anomaly, explanation, ids) = match cause {
        Cause::Unwritten { observer, value } => return explain.unwritten(*observer, *value),
        Cause::ReplacedTwice { first, second } => (
            "lost-update",
            format!(
                "{} and {} both replaced {}, so one of the two updates was lost",
                explain.operation(*first),
                explain.operation(*second),
                explain
                    .observed(*first)
                    .unwrap_or("the same value".to_owned()),
            ),
            vec![*first, *second],
        ),
        Cause::Circle { updates } => explain.circle(updates),
        Cause::Backwards { first, then } => explain.backwards(*first, *then),
        Cause::Crossed {
            a_first,
            b_last,
            b_first,
            a_last,
        } => explain.crossed([*a_first, *b_last, *b_first, *a_last]),
        Cause::Ambiguous { value: seen } => (
            "nonlinearizable",
            format!(
                "value {} was written more than once",
                value(describe, *seen)
            ),
            Vec::new(),
        ),
    };
    // Findings for a history file use these less specific anomaly names, because other tools depend on them. Findings
    // for a keyquake run use the specific names.
    let anomaly = match cause {
        _ if describe.is_of_run() => anomaly,
        Cause::Circle { .. } => "circular-update",
        Cause::Crossed { .. } => "stale-read",
        _ => anomaly,
    };
    describe.finding(anomaly, &ids, explanation)
}

/// Builds the finding for an operation with an impossible result. `held` lists the only values that the register could
/// have held at that point.
pub(in crate::linear) fn unexplained(
    describe: &Describe<'_>,
    culprit: u32,
    held: &[ValueId],
) -> Finding {
    const SHOWN: usize = 5;
    let mut could_hold: Vec<String> = held
        .iter()
        .take(SHOWN)
        .map(|&value| match value {
            UNSEEN => "a value that no operation observed".to_owned(),
            value => describe.value(value),
        })
        .collect();
    if held.len() > SHOWN {
        could_hold.push(format!("{} more", held.len() - SHOWN));
    }
    let explanation = format!(
        "{}{} is not linearizable: in every order of the earlier and concurrent operations, the register could \
         only have held {}{}",
        describe.operation(culprit),
        describe.during(culprit),
        could_hold.join(" or "),
        describe.if_initial(culprit, &describe.value(describe.op(culprit).a)),
    );
    let entries = &describe.part.entries;
    let cannot_return = &entries[culprit as usize];
    // The latest writer of each possible value.
    let writer = |&value: &ValueId| {
        let is_writer = |entry: &Entry| {
            entry.op.puts() == Some(value)
                && entry.start < cannot_return.finish
                && entry.start != cannot_return.start
        };
        entries.iter().rposition(is_writer).map(|id| id as u32)
    };
    let mut ids = vec![culprit];
    ids.extend(held.iter().take(SHOWN).filter_map(writer));
    let anomaly = match cannot_return.op.verb {
        OpKind::Refused if describe.is_of_run() => "false-refusal",
        _ => "nonlinearizable",
    };
    describe.finding(anomaly, &ids, explanation)
}

/// Formats a value. Synthetic values that represent appended strings are formatted as numbers.
pub(super) fn value(describe: &Describe<'_>, value: u64) -> String {
    ValueId::try_from(value).map_or_else(|_| value.to_string(), |value| describe.value(value))
}

/// The name of an anomaly, its explanation, and the operations involved.
type Explained = (&'static str, String, Vec<Id>);

struct Explain<'a> {
    describe: &'a Describe<'a>,
}

impl Explain<'_> {
    fn operation(&self, id: Id) -> String {
        match id {
            NONE => "the initial state".to_owned(),
            id => self.describe.operation(id),
        }
    }

    fn began(&self, id: Id) -> String {
        self.describe.began(id)
    }

    fn completed(&self, id: Id) -> String {
        self.describe.completed(id)
    }

    /// Returns the clause that says that one operation started after another had completed.
    fn started_after(&self, later: Id, earlier: Id) -> String {
        let (start, operation) = (self.began(later), self.operation(earlier));
        let after = if start.is_empty() && earlier != NONE {
            " after the"
        } else {
            ", after"
        };
        format!(
            "started{start}{after} {operation} had completed{}",
            self.completed(earlier)
        )
    }

    fn is_read(&self, id: Id) -> bool {
        id != NONE && self.describe.op(id).verb == OpKind::Read
    }

    /// Formats the value that an operation wrote or, if it wrote none, the value that it read.
    fn value(&self, id: Id) -> String {
        let op = self.describe.op(id);
        self.describe.value(op.puts().unwrap_or(op.a))
    }

    /// Formats the value that an operation observed. Returns `None` for an append, because its response contains no
    /// value.
    fn observed(&self, id: Id) -> Option<String> {
        let op = self.describe.op(id);
        match op.verb {
            OpKind::Append => None,
            OpKind::Update => Some(self.describe.value(op.a)),
            _ => Some(self.value(id)),
        }
    }

    fn unwritten(&self, observer: Id, seen: u64) -> Finding {
        let describe = self.describe;
        let what = describe.operation(observer) + &describe.during(observer);
        let failed = ValueId::try_from(seen)
            .ok()
            .and_then(|value| Some((value, describe.part.failed.get(&value)?)));
        let Some((value_id, &failed)) = failed else {
            let there = match describe.part.key {
                NIL => "",
                _ => " to this key",
            };
            let seen = value(describe, seen);
            let first = describe.if_initial(observer, &seen);
            let explanation =
                format!("{what} observed {seen}, which no operation wrote{there}{first}");
            return describe.finding("thin-air", &[observer], explanation);
        };
        let explanation = format!(
            "{what} observed the value of {}, which was reported as failed",
            describe.failed_write(failed - 1, value_id)
        );
        let mut finding = describe.finding("dirty-read", &[observer], explanation);
        finding.ops.push(u64::from(failed - 1));
        finding.ops.sort_unstable();
        finding
    }

    fn circle(&self, updates: &[Id]) -> Explained {
        const SHOWN: usize = 4;
        if let [update] = updates {
            let explanation = format!(
                "{} observed its own value, so it took effect twice",
                self.operation(*update)
            );
            return ("duplicate-swap", explanation, vec![*update]);
        }
        let mut named: Vec<String> = updates
            .iter()
            .take(SHOWN)
            .map(|&u| self.operation(u))
            .collect();
        if updates.len() > SHOWN {
            named.push(format!("{} more", updates.len() - SHOWN));
        }
        let explanation = format!(
            "these updates form a cycle in which each replaced the value of the previous one: {}",
            named.join("; ")
        );
        let shown = updates.iter().copied().take(SHOWN).collect();
        ("circular-update", explanation, shown)
    }

    fn backwards(&self, first: Id, then: Id) -> Explained {
        let (what_first, what_then) = (self.operation(first), self.operation(then));
        let (start_time, completed) = (self.began(first), self.completed(then));
        let ids = vec![first, then];
        let value = self.value(first);
        if !self.is_read(first) {
            let explanation = format!(
                "{what_then} completed{completed}, before {what_first} started{start_time}, yet it saw {value} or a \
                 later value",
            );
            return ("future-read", explanation, ids);
        }
        let explanation = format!(
            "{what_first} {}, so {value} had already been replaced",
            self.started_after(first, then)
        );
        ("stale-read", explanation, ids)
    }

    /// Explains why blocks `a` and `b` must each precede the other. `ids` holds, in order: the operation that finished
    /// first in `a`, the one that started last in `b`, the one that finished first in `b`, and the one that started
    /// last in `a`.
    fn crossed(&self, ids: [Id; 4]) -> Explained {
        let [a_first, b_last, b_first, a_last] = ids;
        let start = |id: Id| self.describe.part.place(id);
        // A stale read is the easiest case to understand, so prefer to explain a read. If both operations are reads,
        // explain the later one.
        let later = start(b_last) > start(a_last);
        if (self.is_read(b_last), later) > (self.is_read(a_last), !later) && a_first != NONE {
            return self.crossed_from_a([b_first, a_last, a_first, b_last]);
        }
        self.crossed_from_a(ids)
    }

    fn crossed_from_a(&self, ids: [Id; 4]) -> Explained {
        let [a_first, b_last, b_first, a_last] = ids;
        let mut explanation = format!(
            "{} {}",
            self.operation(a_last),
            self.started_after(a_last, b_first)
        );
        if a_first == NONE {
            explanation += ", so the initial value had already been replaced";
            let seen = self.describe.op(a_last).a;
            let mut ops = self.describe.part.entries.iter().map(|entry| &entry.op);
            if ops.any(|op| op.verb == OpKind::Update && op.puts() == Some(seen)) {
                explanation += &format!(
                    ", as had {}, which derives from it",
                    self.describe.value(seen)
                );
            }
        } else {
            let subject = if b_first == b_last {
                "the latter".to_owned()
            } else {
                self.operation(b_last)
            };
            explanation += &format!(
                "; but {subject} {}, so ",
                self.started_after(b_last, a_first)
            );
            let old = self.value(a_first);
            explanation += &match self.observed(a_last) {
                Some(observed) if observed == old => format!("{old} had already been replaced"),
                Some(observed) => format!(
                    "{} must have been written between {old} and {observed}, although those two values must be \
                     consecutive",
                    self.value(b_last)
                ),
                None => format!(
                    "{} must have been written between two values that must be consecutive",
                    self.value(b_last)
                ),
            };
        }
        let anomaly = if self.is_read(a_last) {
            "stale-read"
        } else {
            "lost-update"
        };
        (anomaly, explanation, ids.to_vec())
    }
}
