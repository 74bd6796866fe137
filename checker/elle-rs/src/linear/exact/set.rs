//! Checks grow-only sets with unique elements, in O(n log n) plus the total size of all reads.
//!
//! Each read must contain all elements of the previous read, so reads of the entire set divide the order into blocks.
//! Within a block, elements are interchangeable, except where a lookup constrains them. If a lookup found an element,
//! the element was added before the lookup. Otherwise, it was added afterward. A size query reveals how many elements
//! were added before it.

use rustc_hash::FxHashMap;

use super::growing::{self, Role};
use super::sizes::Sizes;
use super::{Decision, broken, describe_all};
use crate::linear::describe::Describe;
use crate::linear::model::Time;
use crate::linear::models::SetModel;
use crate::linear::ops::OpKind;
use crate::linear::part::{Entry, Part};
use crate::linear::values::{NIL, ValueId};

/// Either a group of additions that the same read was the first to observe, or a group of reads with the same result.
type Group = Vec<u32>;

/// Maps each element to the operation that added it.
type Adds = FxHashMap<ValueId, u32>;

pub(super) fn decide(part: &Part, set: &SetModel, describe: &Describe<'_>) -> Decision {
    let mut adds = Adds::default();
    let mut reads: Vec<u32> = Vec::new();
    let (mut is_counted, mut lookups) = (false, Vec::new());
    for (id, entry) in (0..).zip(&part.entries) {
        match entry.op.verb {
            OpKind::Add => {
                if adds.insert(entry.op.a, id).is_some() {
                    let element = describe.value(entry.op.a);
                    return Decision::Nothing(format!("{element} was added more than once"));
                }
            }
            OpKind::Read if set.size(entry.op.a).is_some() => is_counted = true,
            OpKind::Read => reads.push(id),
            OpKind::Present | OpKind::Absent => lookups.push(id),
            _ => return Decision::Nothing("elements were removed".to_owned()),
        }
    }
    let narrowed = match narrowed(part, &adds, &lookups, describe) {
        Ok(narrowed) => narrowed,
        Err(broken) => return broken,
    };
    let timed = narrowed.as_ref().unwrap_or(part);
    let mut roles = Vec::new();
    if is_counted || !lookups.is_empty() {
        roles = self::roles(part, set, &adds);
    }
    let groups = match groups(timed, set, adds, reads, describe) {
        Ok(groups) => groups,
        Err(broken) => return broken,
    };
    if let Some(broken) = backwards(part, timed, &groups, describe) {
        return broken;
    }
    if roles.is_empty() {
        return Decision::Order(groups.concat());
    }
    let mut kinds = Vec::new();
    for (kind, pair) in (1..).zip(groups.as_chunks::<2>().0) {
        for &add in &pair[0] {
            roles[add as usize] = Role::Adds(kind);
            kinds.push(kind);
        }
    }
    match growing::order(timed, &roles, &kinds) {
        Ok(order) => Decision::Order(order),
        Err(stuck) => {
            let sizes = Sizes {
                part: timed,
                roles: &roles,
                kinds: &kinds,
                groups: &groups,
                describe,
            };
            sizes.explain(&stuck)
        }
    }
}

/// Returns the part with each addition's interval narrowed to be consistent with the lookups of its element, or `None`
/// if there are no lookups.
fn narrowed(
    part: &Part,
    adds: &Adds,
    lookups: &[u32],
    describe: &Describe<'_>,
) -> Result<Option<Part>, Decision> {
    if lookups.is_empty() {
        return Ok(None);
    }
    let mut narrowed = part.clone();
    for &id in lookups {
        let read = &part.entries[id as usize];
        let is_there = read.op.verb == OpKind::Present;
        let Some(&add) = adds.get(&read.op.a) else {
            if !is_there {
                continue;
            }
            let reason = if read.op.b == NIL {
                "that element was never added"
            } else {
                "no other operation added that element; the store may have applied the request twice"
            };
            let explanation = format!("{} is impossible, because {reason}", describe.operation(id));
            return Err(broken("thin-air", "thin-air", [id], explanation));
        };
        let entry = &mut narrowed.entries[add as usize];
        if is_there {
            entry.finish = entry.finish.min(read.finish)
        } else {
            entry.start = entry.start.max(read.start)
        }
        if entry.finish < entry.start {
            return Err(out_of_order(part, &narrowed, &[add], describe));
        }
    }
    Ok(Some(narrowed))
}

/// Returns the [`Role`] of each operation, treating all additions as interchangeable.
fn roles(part: &Part, set: &SetModel, adds: &Adds) -> Vec<Role> {
    let role = |entry: &Entry| match entry.op.verb {
        OpKind::Add => Role::Adds(0),
        OpKind::Present => adds
            .get(&entry.op.a)
            .map_or(Role::Misses, |&add| Role::Finds(add)),
        OpKind::Absent => Role::Misses,
        _ => {
            let full_size = || set.elements(entry.op.a).len() as u32;
            Role::Counts(set.size(entry.op.a).unwrap_or_else(full_size))
        }
    };
    part.entries.iter().map(role).collect()
}

/// Returns the order implied by the reads of the entire set. The groups alternate between the elements added since the
/// previous read and the reads that observed them. The last group holds the acknowledged additions that no read
/// observed.
fn groups(
    part: &Part,
    set: &SetModel,
    mut adds: Adds,
    mut reads: Vec<u32>,
    describe: &Describe<'_>,
) -> Result<Vec<Group>, Decision> {
    let seen = |id: u32| set.elements(part.entries[id as usize].op.a);
    reads.sort_by(|&a, &b| {
        let (a, b) = (seen(a), seen(b));
        a.len().cmp(&b.len()).then_with(|| a.cmp(b))
    });
    let mut groups: Vec<Group> = Vec::new();
    let mut before: Option<u32> = None;
    for &read in &reads {
        let now = seen(read);
        if let Some(before) = before
            && seen(before) == now
        {
            if let Some(group) = groups.last_mut() {
                group.push(read);
            }
            continue;
        }
        let new = new_elements(before.map_or(&[], seen), now)
            .map_err(|wrong| wrong.of(describe, before, read))?;
        let mut added = Vec::with_capacity(new.len());
        for element in new {
            let Some(add) = adds.remove(&element) else {
                let element = describe.value(element);
                let explanation = format!(
                    "{} returned {element}, which was never added",
                    describe.operation(read)
                );
                return Err(broken("thin-air", "thin-air", [read], explanation));
            };
            added.push(add);
        }
        groups.push(added);
        groups.push(vec![read]);
        before = Some(read);
    }
    // An addition that no read observed comes after all reads, if it happened at all.
    let unseen = adds.into_values();
    groups.push(
        unseen
            .filter(|&id| !part.entries[id as usize].is_pending())
            .collect(),
    );
    for group in &mut groups {
        group.sort_unstable();
    }
    Ok(groups)
}

/// The reason why one read cannot follow another.
enum Mismatch {
    Twice,
    /// An element that only the earlier read returned, and one that only the later read returned.
    NotWithin(ValueId, ValueId),
}

impl Mismatch {
    fn of(self, describe: &Describe<'_>, before: Option<u32>, read: u32) -> Decision {
        match (self, before) {
            (Mismatch::NotWithin(a, b), Some(before)) => {
                let (a, b) = (describe.value(a), describe.value(b));
                let explanation = format!(
                    "one read returned {a} without {b}, and another returned {b} without {a}: {} and {}",
                    describe.operation(before),
                    describe.operation(read)
                );
                broken("apart", "incompatible-order", [before, read], explanation)
            }
            _ => {
                let explanation = format!("{} returned an element twice", describe.operation(read));
                broken("twice", "duplicate-elements", [read], explanation)
            }
        }
    }
}

/// Returns the elements of `now` that are not in `before`. Both must be sorted.
fn new_elements(before: &[ValueId], now: &[ValueId]) -> Result<Vec<ValueId>, Mismatch> {
    if now.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(Mismatch::Twice);
    }
    let mut new = Vec::with_capacity(now.len() - before.len());
    let mut left = before.iter().peekable();
    for element in now {
        if left.next_if_eq(&element).is_none() {
            new.push(*element);
        }
    }
    match left.next() {
        None => Ok(new),
        Some(&missing) => {
            // `now` is at least as long as `before`, so it has such an element.
            let extra = now.iter().find(|one| before.binary_search(one).is_err());
            Err(Mismatch::NotWithin(missing, *extra.unwrap_or(&missing)))
        }
    }
}

/// Finds a contradiction between the order of the groups and real time.
fn backwards(
    part: &Part,
    timed: &Part,
    groups: &[Group],
    describe: &Describe<'_>,
) -> Option<Decision> {
    let entry = |id: u32| -> &Entry { &timed.entries[id as usize] };
    let mut latest: Option<(Time, usize, u32)> = None;
    for (at, group) in groups.iter().enumerate() {
        let first = group.iter().min_by_key(|&&id| entry(id).finish);
        if let (Some(&then), Some((start, before, first))) = (first, latest)
            && entry(then).finish < start
        {
            let between = groups.get(before + 1).and_then(|group| group.first());
            let is_add = |id: u32| entry(id).op.verb == OpKind::Add;
            // If both operations are additions, include the read that observed only the first, because it establishes
            // their order.
            let between = between.filter(|_| is_add(first) && is_add(then));
            let chain: Vec<u32> = [Some(first), between.copied(), Some(then)]
                .into_iter()
                .flatten()
                .collect();
            return Some(out_of_order(part, timed, &chain, describe));
        }
        let last = group.iter().max_by_key(|&&id| entry(id).start);
        if let Some(&last) = last
            && latest.is_none_or(|(start, ..)| start < entry(last).start)
        {
            latest = Some((entry(last).start, at, last));
        }
    }
    None
}

/// Builds the violation for operations that must occur in the order of `chain`, although the last completed before
/// the first started. If a lookup narrowed an addition's interval, the finding includes that lookup.
fn out_of_order(part: &Part, timed: &Part, chain: &[u32], describe: &Describe<'_>) -> Decision {
    let time = |part: &Part, id: u32| {
        let entry = &part.entries[id as usize];
        (entry.start, entry.finish)
    };
    let read_before = chain.first().and_then(|&id| {
        let (start, _) = time(timed, id);
        let is_other = start != time(part, id).0;
        is_other.then(|| part.id_at(u64::from(start) - 1)).flatten()
    });
    let read_after = chain.last().and_then(|&id| {
        let (_, finish) = time(timed, id);
        let is_other = finish != time(part, id).1;
        let mut reads = (0..).zip(&part.entries);
        let read = reads.find(|(_, entry)| is_other && entry.finish == finish);
        read.map(|(id, _)| id)
    });
    let prefix = read_before.into_iter().chain(chain.iter().copied());
    let chain: Vec<u32> = prefix.chain(read_after).collect();
    let (first, then) = (chain[0], chain[chain.len() - 1]);
    let explanation = format!(
        "{} completed before {} started, but the observed results imply the opposite order: {}",
        describe.operation(then),
        describe.operation(first),
        describe_all(describe, &chain)
    );
    broken("backwards", "stale-read", chain, explanation)
}
