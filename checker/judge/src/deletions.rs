//! Keys of collections and strings that are deleted whole and used again: what is deleted stays deleted, and a key
//! begins empty.
//!
//! Each element is written once and judged by its own [lifetime](crate::lifetime). Sizes, and answers that say only
//! whether there was anything, are compared with the lifetimes of all elements of the key.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::path::Path;

use elle_rs::history::Kind;
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{ObjectEntry, object_entries};
use serde_json::Value;

use crate::finding::Finding;
use crate::judgement::InvariantVerdict;
use crate::lifetime::{Contradiction, Lifetime, Presence, Span};
use crate::run::{count, inconclusive, valid, violated};

/// The name of this model in workloads.
pub(crate) const MODEL: &str = "deletion";

/// What an operation does to the elements of its key.
#[derive(Clone, Copy, PartialEq)]
enum Change {
    Nothing,
    Add(u64),
    /// Removes all other elements.
    Replace(u64),
    Delete,
}

/// What an answer tells.
enum Look {
    Nothing,
    Elements(Vec<u64>),
    Contains(u64, bool),
    Size(u64),
    /// There was at least one element.
    Something,
}

struct Operation {
    span: Span,
    change: Change,
    /// Whether the change was acknowledged.
    is_certain: bool,
    look: Look,
}

#[derive(Default)]
struct DeletedKey {
    operations: Vec<Operation>,
    /// Whether the key holds a single element at a time.
    is_single: bool,
}

/// Judges such a history, for the invariant of this id.
pub(crate) fn judge(id: Invariant, path: &Path) -> io::Result<InvariantVerdict> {
    let mut keys: BTreeMap<u64, DeletedKey> = BTreeMap::new();
    let mut open: HashMap<u32, (ObjectEntry, Value)> = HashMap::new();
    let mut take = |asked: (ObjectEntry, Value), answer: Option<&ObjectEntry>| {
        let key = keys.entry(asked.0.key.unwrap_or_default()).or_default();
        key.is_single |= asked.0.function.starts_with("put");
        key.operations.extend(operation(&asked, answer));
    };
    for entry in object_entries(path)? {
        let entry = entry?;
        if entry.kind == Kind::Invoke {
            let value = entry.value();
            open.insert(entry.process, (entry, value));
        } else if let Some(asked) = open.remove(&entry.process) {
            take(asked, Some(&entry));
        }
    }
    for asked in open.into_values() {
        take(asked, None);
    }
    Ok(conclude(id, &keys))
}

/// An operation as far as it matters; `None` if it failed or said nothing.
fn operation(
    (asked, value): &(ObjectEntry, Value),
    answer: Option<&ObjectEntry>,
) -> Option<Operation> {
    let kind = answer.map_or(Kind::Info, |answer| answer.kind);
    let is_certain = kind == Kind::Ok;
    if kind == Kind::Fail {
        return None;
    }
    // An answer that holds what was never written is a finding already.
    let told = answer.filter(|answer| is_certain && answer.error.is_none());
    let told = told.map(ObjectEntry::value).unwrap_or_default();
    let element = value.as_u64().unwrap_or_default();
    let (change, look) = match (&*asked.function, told.as_bool()) {
        ("add", _) => (Change::Add(element), Look::Nothing),
        ("renew" | "put", _) => (Change::Replace(element), Look::Nothing),
        ("put-if-absent", Some(true)) => (Change::Add(element), Look::Elements(vec![])),
        ("put-if-absent", Some(false)) => (Change::Nothing, Look::Something),
        ("put-if-absent", None) => (Change::Add(element), Look::Nothing),
        ("put-if-present", Some(true)) => (Change::Replace(element), Look::Something),
        ("put-if-present", Some(false)) => (Change::Nothing, Look::Elements(vec![])),
        ("put-if-present", None) => (Change::Replace(element), Look::Nothing),
        ("delete", Some(true)) => (Change::Delete, Look::Something),
        ("delete", Some(false)) => (Change::Nothing, Look::Elements(vec![])),
        ("delete", None) => (Change::Delete, Look::Nothing),
        ("contains", Some(is_there)) => (Change::Nothing, Look::Contains(element, is_there)),
        _ => match &told {
            Value::Array(elements) => {
                let elements = elements.iter().filter_map(Value::as_u64);
                (Change::Nothing, Look::Elements(elements.collect()))
            }
            Value::Number(size) => (Change::Nothing, Look::Size(size.as_u64()?)),
            _ => return None,
        },
    };
    let end = answer
        .filter(|_| is_certain)
        .map_or(u64::MAX, |one| one.index);
    let start = asked.index;
    Some(Operation {
        span: Span { start, end },
        change,
        is_certain,
        look,
    })
}

impl DeletedKey {
    /// The elements that were added, each with what is known about it.
    fn lifetimes(&self) -> BTreeMap<u64, Lifetime> {
        let additions = self.operations.iter().filter_map(|one| match one.change {
            Change::Add(element) | Change::Replace(element) => Some((element, one)),
            _ => None,
        });
        additions
            .map(|(element, addition)| (element, self.lifetime(element, addition)))
            .collect()
    }

    fn lifetime(&self, element: u64, addition: &Operation) -> Lifetime {
        let mut lifetime = Lifetime {
            added: addition.span,
            is_certain: addition.is_certain,
            found: Vec::new(),
            missing: Vec::new(),
            deletions: Vec::new(),
        };
        let others = self.operations.iter();
        for other in others.filter(|other| other.span != addition.span) {
            let found = match &other.look {
                Look::Elements(elements) => Some(elements.contains(&element)),
                Look::Contains(one, is_there) if *one == element => Some(*is_there),
                _ => None,
            };
            match found {
                Some(true) => lifetime.found.push(other.span),
                Some(false) => lifetime.missing.push(other.span),
                None => {}
            }
            if matches!(other.change, Change::Replace(_) | Change::Delete) {
                lifetime.deletions.push(other.span);
                if other.is_certain {
                    lifetime.missing.push(other.span);
                }
            }
        }
        lifetime
    }

    /// What contradicts this model: the anomaly, the operations and the explanation.
    fn contradictions(&self) -> Vec<(Anomaly, Vec<u64>, String)> {
        let lifetimes = self.lifetimes();
        let mut wrong = Vec::new();
        let mut presences: Vec<(u64, Lifetime, Option<Presence>)> = Vec::new();
        for (element, lifetime) in lifetimes {
            match lifetime.presence() {
                Ok(presence) => presences.push((element, lifetime, presence)),
                Err(contradiction) => wrong.push(explain(element, &lifetime, contradiction)),
            }
        }
        let added: BTreeSet<u64> = self.operations.iter().filter_map(Operation::adds).collect();
        for operation in &self.operations {
            let at = operation.span.start;
            let thin_air = match &operation.look {
                Look::Elements(elements) => elements.iter().find(|one| !added.contains(one)),
                Look::Contains(element, true) => Some(element).filter(|one| !added.contains(one)),
                _ => None,
            };
            if let Some(element) = thin_air {
                let text = format!(
                    "line {} found element {element}, which was never added",
                    at + 1
                );
                wrong.push((Anomaly::ThinAir, vec![at], text));
            }
        }
        // What follows from one wrong element would be told of all sizes.
        if wrong.is_empty() {
            wrong.extend(self.wrong_sizes(&presences));
        }
        if wrong.is_empty() && self.is_single {
            wrong.extend(two_at_once(&presences));
        }
        wrong
    }

    fn wrong_sizes(
        &self,
        elements: &[(u64, Lifetime, Option<Presence>)],
    ) -> Option<(Anomaly, Vec<u64>, String)> {
        self.operations.iter().find_map(|operation| {
            let (least, most) = match operation.look {
                Look::Size(size) => (size, size),
                Look::Something => (1, u64::MAX),
                _ => return None,
            };
            let span = operation.span;
            let others = || elements.iter().filter(|(_, one, _)| one.added != span);
            let surely = others().filter(|(.., time)| time.is_some_and(|time| time.covers(span)));
            let surely = surely.count() as u64;
            let possibly = others()
                .filter(|(_, one, _)| one.may_be_there(span))
                .count() as u64;
            let line = span.start + 1;
            let text = match operation.look {
                _ if surely <= most && least <= possibly => return None,
                Look::Size(size) => format!(
                    "line {line} counted {size} elements, but there were {surely} to {possibly}"
                ),
                _ => format!("line {line} found the key in use, but it was empty"),
            };
            Some((Anomaly::WrongSize, vec![span.start], text))
        })
    }
}

impl Operation {
    fn adds(&self) -> Option<u64> {
        match self.change {
            Change::Add(element) | Change::Replace(element) => Some(element),
            _ => None,
        }
    }
}

/// Two elements of a string that were both certainly there at one moment.
fn two_at_once(
    elements: &[(u64, Lifetime, Option<Presence>)],
) -> Option<(Anomaly, Vec<u64>, String)> {
    let shown = elements.iter().filter_map(|(element, lifetime, presence)| {
        let last = lifetime.found.iter().map(|read| read.start).max()?;
        let from = presence.as_ref()?.from;
        (from < last).then_some((from, last, *element, lifetime.added.start))
    });
    let mut shown: Vec<_> = shown.collect();
    shown.sort_unstable();
    let pair = shown.windows(2).find(|pair| pair[1].0 < pair[0].1)?;
    let [(_, last, one, _), (_, _, other, added)] = pair else {
        return None;
    };
    let text = format!(
        "line {} found element {one}, which element {other} of line {} had replaced",
        last + 1,
        added + 1
    );
    Some((Anomaly::StaleRead, vec![*last, *added], text))
}

fn explain(
    element: u64,
    lifetime: &Lifetime,
    contradiction: Contradiction,
) -> (Anomaly, Vec<u64>, String) {
    let added = lifetime.added.start;
    let added_at = added + 1;
    match contradiction {
        Contradiction::TooEarly(read) => (
            Anomaly::ThinAir,
            vec![read.start, added],
            format!(
                "line {} found element {element} before it was added in line {added_at}",
                read.start + 1
            ),
        ),
        Contradiction::Lost(read) => (
            Anomaly::Lost,
            vec![added, read.start],
            format!(
                "line {} missed element {element}, which line {added_at} had added and nothing had deleted",
                read.start + 1
            ),
        ),
        Contradiction::Returned(gone, read) => (
            Anomaly::DeletedValue,
            vec![added, gone.start, read.start],
            format!(
                "line {} found element {element} of line {added_at}, which was gone since line {}",
                read.start + 1,
                gone.start + 1
            ),
        ),
    }
}

fn conclude(id: Invariant, keys: &BTreeMap<u64, DeletedKey>) -> InvariantVerdict {
    let operations = || keys.values().flat_map(|key| &key.operations);
    let looks = operations().filter(|one| !matches!(one.look, Look::Nothing));
    let looks = looks.count();
    let deletions =
        operations().filter(|one| matches!(one.change, Change::Replace(_) | Change::Delete));
    let looked_at = format!(
        "{} on {}, which were deleted or replaced {} times",
        count(looks, "answer"),
        count(keys.len(), "key"),
        deletions.count()
    );
    let findings = keys.iter().flat_map(|(key, operations)| {
        let mut kinds = BTreeMap::new();
        for (anomaly, ops, explanation) in operations.contradictions() {
            let finding = kinds.entry(anomaly).or_insert_with(|| Finding {
                anomaly: anomaly.into(),
                key: Some(*key),
                ops,
                explanation,
                places: Some(0),
                ..Finding::default()
            });
            finding.places = finding.places.map(|places| places + 1);
        }
        kinds.into_values()
    });
    let findings: Vec<Finding> = findings.collect();
    match (findings.is_empty(), looks) {
        (false, _) => violated(id, format!("deleted keys contradict {looked_at}"), findings),
        (true, 0) => inconclusive(id, "no operation was answered".to_owned()),
        (true, _) => valid(
            id,
            format!("each element has a time that explains {looked_at}"),
        ),
    }
}
