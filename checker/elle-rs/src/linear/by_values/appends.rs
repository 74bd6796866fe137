//! Translates the operations on an appendable string to register operations.
//!
//! A *piece* is a string that an operation put or appended. If no piece is a prefix of another, the result of a read
//! can be split uniquely into pieces, which reveals their order. An append whose piece was read then becomes an update
//! from the preceding string to that string plus the piece. An append whose piece was never read becomes a write of a
//! value that is never read. This is correct because no read can have observed the string between that append and the
//! next put.
//!
//! If several operations put or append the same piece, a read does not show which of them it observed. However, once a
//! string contains a piece with a single writer, the key can have held that string during only one interval. An
//! ambiguous append to such a string is therefore represented by a synthetic indeterminate update that was invoked at
//! the start of the history. The ambiguous operations themselves are omitted. Any linearization of the full history
//! also linearizes the remaining operations, so if those are not linearizable, neither is the history. The converse
//! does not hold: linearizing the remaining operations proves nothing.

use rustc_hash::FxHashMap;

use super::register::Effect;
use crate::history::stream::Token;
use crate::linear::operations::Operations;
use crate::linear::ops::OpKind;
use crate::linear::part::Part;
use crate::linear::values::{NIL, ValueId};

/// A string that one or more operations put or appended.
struct Fragment<'a> {
    text: &'a [u8],
    /// The first operation that put or appended this string.
    id: u32,
    /// Whether the string was only ever put, and never appended.
    begins: bool,
    /// Whether several operations put or appended this string.
    many: bool,
}

/// A prefix of a string that was read.
#[derive(Clone, Copy)]
enum Prefix {
    Nothing,
    /// A string that the key held during only one interval of time.
    Value(u64),
    /// A string that the key may have held during several separate intervals.
    Unclear,
}

/// Returns the register value that represents the key's string directly after operation `id` put or appended its piece.
/// The result cannot collide with a value from the history.
pub(super) fn value(id: u32) -> u64 {
    (1 << 32) + u64::from(id)
}

/// The operations of a part, translated to register operations.
pub(super) struct Effects {
    /// The effect of each operation, or `None` for an ambiguous operation, which is omitted.
    pub each: Vec<Option<Effect>>,
    /// Synthetic effects that replace some of the omitted operations.
    pub others: Vec<Effect>,
    /// Whether the effects capture everything that the reads reveal. If reads disagree about the prefix that precedes
    /// an appended string, only one prefix is used. This is sound but incomplete, so finding a linearization then
    /// proves nothing.
    pub is_all: bool,
}

/// Returns the effects of a part, or `None` if one put or appended string is a prefix of another.
pub(super) fn effects(part: &Part, operations: &Operations<'_>) -> Option<Effects> {
    let text = |value_id: ValueId| match operations.values.value(value_id).token() {
        Token::Text(text) => Some(operations.symbols.spelling(text).as_bytes()),
        _ => None,
    };
    let mut fragments: Vec<Fragment> = Vec::new();
    let mut reads: Vec<(&[u8], ValueId)> = Vec::new();
    for (id, entry) in (0..).zip(&part.entries) {
        match entry.op.verb {
            OpKind::Read if entry.op.a == NIL => {}
            OpKind::Read => reads.push((text(entry.op.a)?, entry.op.a)),
            OpKind::Write | OpKind::Append => fragments.push(Fragment {
                text: text(entry.op.a)?,
                id,
                begins: entry.op.verb == OpKind::Write,
                many: false,
            }),
            _ => return None,
        }
    }
    let mut left_out = vec![false; part.entries.len()];
    fragments.sort_unstable_by_key(|fragment| (fragment.text, fragment.id));
    fragments.dedup_by(|next, first| {
        let same = next.text == first.text;
        if same {
            first.many = true;
            first.begins &= next.begins;
            left_out[first.id as usize] = true;
            left_out[next.id as usize] = true;
        }
        same
    });
    // After sorting, a piece that is a prefix of other pieces comes directly before them.
    let follows = |pair: &[Fragment]| pair[1].text.starts_with(pair[0].text);
    if fragments
        .first()
        .is_some_and(|fragment| fragment.text.is_empty())
        || fragments.windows(2).any(follows)
    {
        return None;
    }
    reads.sort_unstable();
    reads.dedup();
    let together = join(&fragments, &reads, part.entries.len() as u32);
    let each = (0..).zip(&part.entries).map(|(id, entry)| {
        if left_out[id as usize] {
            return None;
        }
        let value = value(id);
        Some(match entry.op.verb {
            OpKind::Read => Effect::Read {
                value: match together.whole.get(&entry.op.a) {
                    None | Some(Prefix::Nothing) => None,
                    Some(&Prefix::Value(value)) => Some(value),
                    Some(Prefix::Unclear) => return None,
                },
            },
            OpKind::Write => Effect::Write { value },
            _ => match together.before[id as usize] {
                Some(Prefix::Nothing) => Effect::Update { old: None, value },
                Some(Prefix::Value(old)) => {
                    let old = Some(old);
                    Effect::Update { old, value }
                }
                Some(Prefix::Unclear) | None => Effect::Write { value },
            },
        })
    });
    Some(Effects {
        each: each.collect(),
        is_all: together.agree && fragments.iter().all(|fragment| !fragment.many),
        others: together.others,
    })
}

struct Joined {
    /// Maps each string that was read to the result of splitting it into pieces. A string that cannot be split keeps
    /// its own value ID, which no operation writes.
    whole: FxHashMap<ValueId, Prefix>,
    /// For each operation, the prefix that precedes the string that it put or appended, if a read revealed that prefix.
    before: Vec<Option<Prefix>>,
    others: Vec<Effect>,
    /// Whether all reads agree on the prefix that precedes each put or appended string.
    agree: bool,
}

/// Splits the result of each read into the strings that were put or appended. The reads are sorted, so a common prefix
/// is parsed only once.
fn join(fragments: &[Fragment], reads: &[(&[u8], ValueId)], operations: u32) -> Joined {
    let mut together = Joined {
        whole: FxHashMap::default(),
        before: vec![None; operations as usize],
        others: Vec::new(),
        agree: true,
    };
    let mut stack: Vec<(usize, Prefix)> = Vec::new();
    let mut previous: &[u8] = &[];
    for &(text, value_id) in reads {
        let both = previous.iter().zip(text);
        let common = both.take_while(|(one, other)| one == other).count();
        previous = text;
        while stack.last().is_some_and(|&(end, _)| end > common) {
            stack.pop();
        }
        let is_complete = loop {
            let (end, old) = stack.last().copied().unwrap_or((0, Prefix::Nothing));
            let rest = &text[end..];
            if rest.is_empty() {
                break true;
            }
            // The only piece that can be a prefix of `rest` is the last one that sorts at or before `rest`.
            let index = fragments.partition_point(|fragment| fragment.text <= rest);
            let found = index.checked_sub(1).map(|index| &fragments[index]);
            let fits = |fragment: &&Fragment| {
                rest.starts_with(fragment.text) && !(fragment.begins && end > 0)
            };
            let Some(fragment) = found.filter(fits) else {
                break false;
            };
            let now = together.follow(fragment, old, operations);
            stack.push((end + fragment.text.len(), now));
        };
        let complete = stack
            .last()
            .filter(|_| is_complete)
            .map(|&(_, complete)| complete);
        if !text.is_empty() {
            let never_put = Prefix::Value(value_id.into());
            together
                .whole
                .insert(value_id, complete.unwrap_or(never_put));
        }
    }
    together
}

impl Joined {
    /// Returns the prefix that results from appending a piece to `old`. Common prefixes are parsed only once, so this
    /// is called once per distinct prefix.
    fn follow(&mut self, fragment: &Fragment, old: Prefix, operations: u32) -> Prefix {
        if !fragment.many {
            match &mut self.before[fragment.id as usize] {
                Some(_) => self.agree = false,
                slot => *slot = Some(old),
            }
            return Prefix::Value(value(fragment.id));
        }
        let Prefix::Value(old) = old else {
            return Prefix::Unclear;
        };
        let value = value(operations + self.others.len() as u32);
        let old = Some(old);
        self.others.push(Effect::Update { old, value });
        Prefix::Value(value)
    }
}
