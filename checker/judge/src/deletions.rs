//! Checks collections and strings whose keys are deleted and reused. Deleted elements must stay deleted, and a
//! recreated key must start empty.
//!
//! Each element is written once, and is checked against its own [lifetime](crate::lifetime). A response that only
//! reveals the collection's size, or whether the key exists, is checked against the lifetimes of all of the key's
//! elements.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::path::Path;

use elle_rs::history::Kind;
use keyquake_invariants::{Anomaly, Invariant};
use keyquake_record::{InvariantVerdict, ObjectEntry, Violation, counted, object_entries};
use serde_json::Value;

use crate::lifetime::{Contradiction, Lifetime, Presence, Span};
use crate::run::{inconclusive, valid, violated};

/// The effect of an operation on the elements of its key.
#[derive(Clone, Copy, PartialEq)]
enum Change {
    Nothing,
    Add(u64),
    /// Adds the element and removes all others.
    Replace(u64),
    Delete,
}

/// What a response reveals about the elements of its key.
enum KeyObservation {
    Nothing,
    Elements(Vec<u64>),
    Contains(u64, bool),
    Size(u64),
    /// The key had at least one element.
    NonEmpty,
}

struct Operation {
    span: Span,
    change: Change,
    /// Whether the change was acknowledged.
    is_certain: bool,
    observation: KeyObservation,
    /// Whether a lagging replica may have responded. A request that can change the key goes through the log.
    is_read: bool,
}

#[derive(Default)]
struct DeletedKey {
    operations: Vec<Operation>,
    /// Whether the key holds a single element at a time.
    is_single: bool,
}

/// Checks the history at `path`, and returns the verdict under the invariant `id`.
pub(crate) fn check(id: Invariant, path: &Path) -> io::Result<InvariantVerdict> {
    let mut keys: BTreeMap<u64, DeletedKey> = BTreeMap::new();
    let mut open: HashMap<u32, (ObjectEntry, Value)> = HashMap::new();
    let mut take = |invocation: (ObjectEntry, Value), response: Option<&ObjectEntry>| {
        let key = keys
            .entry(invocation.0.key.unwrap_or_default())
            .or_default();
        key.is_single |= invocation.0.function.starts_with("put");
        key.operations.extend(operation(&invocation, response));
    };
    for entry in object_entries(path)? {
        let entry = entry?;
        if entry.kind == Kind::Invoke {
            let value = entry.value();
            open.insert(entry.process, (entry, value));
        } else if let Some(invocation) = open.remove(&entry.process) {
            take(invocation, Some(&entry));
        }
    }
    for invocation in open.into_values() {
        take(invocation, None);
    }
    Ok(conclude(id, &keys))
}

/// Converts an invocation and its completion. Returns `None` if the operation failed, or neither wrote nor observed
/// anything.
fn operation(
    (invocation, value): &(ObjectEntry, Value),
    response: Option<&ObjectEntry>,
) -> Option<Operation> {
    let kind = response.map_or(Kind::Info, |response| response.kind);
    let is_certain = kind == Kind::Ok;
    if kind == Kind::Fail {
        return None;
    }
    // A response with a corrupt value is already reported as a separate violation.
    let result = response
        .filter(|response| is_certain && response.error.is_none())
        .map(ObjectEntry::value)
        .unwrap_or_default();
    let element = value.as_u64().unwrap_or_default();
    let (change, observation) = match (&*invocation.function, result.as_bool()) {
        ("add", _) => (Change::Add(element), KeyObservation::Nothing),
        ("renew" | "put", _) => (Change::Replace(element), KeyObservation::Nothing),
        ("put-if-absent", Some(true)) => (Change::Add(element), KeyObservation::Elements(vec![])),
        ("put-if-absent", Some(false)) => (Change::Nothing, KeyObservation::NonEmpty),
        ("put-if-absent", None) => (Change::Add(element), KeyObservation::Nothing),
        ("put-if-present", Some(true)) => (Change::Replace(element), KeyObservation::NonEmpty),
        ("put-if-present", Some(false)) => (Change::Nothing, KeyObservation::Elements(vec![])),
        ("put-if-present", None) => (Change::Replace(element), KeyObservation::Nothing),
        ("delete", Some(true)) => (Change::Delete, KeyObservation::NonEmpty),
        ("delete", Some(false)) => (Change::Nothing, KeyObservation::Elements(vec![])),
        ("delete", None) => (Change::Delete, KeyObservation::Nothing),
        ("contains", Some(is_there)) => {
            (Change::Nothing, KeyObservation::Contains(element, is_there))
        }
        _ => match &result {
            Value::Array(elements) => {
                let elements = elements.iter().filter_map(Value::as_u64);
                (
                    Change::Nothing,
                    KeyObservation::Elements(elements.collect()),
                )
            }
            Value::Number(size) => (Change::Nothing, KeyObservation::Size(size.as_u64()?)),
            _ => return None,
        },
    };
    let end = response
        .filter(|_| is_certain)
        .map_or(u64::MAX, |one| one.index);
    let start = invocation.index;
    Some(Operation {
        span: Span { start, end },
        change,
        is_certain,
        observation,
        is_read: matches!(&*invocation.function, "read" | "contains" | "size"),
    })
}

impl DeletedKey {
    /// Returns the lifetime of each element that was added.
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
            let found = match &other.observation {
                KeyObservation::Elements(elements) => Some(elements.contains(&element)),
                KeyObservation::Contains(one, is_there) if *one == element => Some(*is_there),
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

    /// Returns whether replica lag can explain every response that misses an element before its deletion. The final reads
    /// decide about an element that is never deleted.
    fn may_lag(&self, lifetime: &Lifetime) -> bool {
        let added = lifetime.added;
        let later = lifetime
            .deletions
            .iter()
            .filter(|one| one.end > added.start);
        let Some(deleted) = later.map(|one| one.start).min() else {
            return false;
        };
        let is_newer = |element: &u64| {
            let mut operations = self.operations.iter();
            operations.any(|one| one.adds() == Some(*element) && one.span.start > added.end)
        };
        let mut misses = self.operations.iter().filter(|one| {
            one.span.start > added.end
                && one.span.end < deleted
                && lifetime.missing.contains(&one.span)
        });
        misses.all(|one| {
            one.is_read && !matches!(&one.observation, KeyObservation::Elements(all) if all.iter().any(is_newer))
        })
    }

    /// Returns the violations of the model, each as an anomaly, its operations and an explanation.
    fn contradictions(&self) -> Vec<(Anomaly, Vec<u64>, String)> {
        let lifetimes = self.lifetimes();
        let mut wrong = Vec::new();
        let mut presences: Vec<(u64, Lifetime, Option<Presence>)> = Vec::new();
        for (element, lifetime) in lifetimes {
            match lifetime.presence() {
                Ok(presence) => presences.push((element, lifetime, presence)),
                Err(Contradiction::Lost(read)) if self.may_lag(&lifetime) => wrong.push((
                    Anomaly::StaleRead,
                    vec![lifetime.added.start, read.start],
                    format!("a read did not find element {element}, which was added and only deleted later"),
                )),
                Err(contradiction) => wrong.push(explain(element, &lifetime, contradiction)),
            }
        }
        let added: BTreeSet<u64> = self.operations.iter().filter_map(Operation::adds).collect();
        let mut never_added = BTreeSet::<u64>::new();
        for operation in &self.operations {
            let at = operation.span.start;
            let found = match &operation.observation {
                KeyObservation::Elements(elements) => &elements[..],
                KeyObservation::Contains(element, true) => std::slice::from_ref(element),
                _ => &[],
            };
            let mut thin_air = found.iter().filter(|one| !added.contains(one));
            never_added.extend(thin_air.clone());
            if let Some(element) = thin_air.next() {
                let text = format!("a read returned element {element}, which was never added");
                wrong.push((Anomaly::ThinAir, vec![at], text));
            }
        }
        // An element that is already reported may or may not be included in a size.
        let doubtful = added.len() - presences.len() + never_added.len();
        wrong.extend(self.wrong_sizes(&presences, doubtful as u64));
        if self.is_single {
            wrong.extend(overlapping_values(&presences));
        }
        wrong
    }

    fn wrong_sizes(
        &self,
        elements: &[(u64, Lifetime, Option<Presence>)],
        doubtful: u64,
    ) -> Option<(Anomaly, Vec<u64>, String)> {
        self.operations.iter().find_map(|operation| {
            let (least, most) = match operation.observation {
                KeyObservation::Size(size) => (size, size),
                KeyObservation::NonEmpty => (1, u64::MAX),
                _ => return None,
            };
            let span = operation.span;
            let others = || elements.iter().filter(|(_, one, _)| one.added != span);
            let surely = others()
                .filter(|(.., time)| time.is_some_and(|time| time.covers(span)))
                .count() as u64;
            let possibly = doubtful + others()
                .filter(|(_, one, _)| one.may_be_there(span))
                .count() as u64;
            let text = match operation.observation {
                _ if surely <= most && least <= possibly => return None,
                KeyObservation::Size(size) if surely == possibly => {
                    format!("a request counted {}, but the correct count is {surely}", counted(size, "element"))
                }
                KeyObservation::Size(size) => format!(
                    "a request counted {}, but the correct count is between {surely} and {possibly}",
                    counted(size, "element")
                ),
                _ => "a request reported that the key exists, but it had no elements".to_owned(),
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

/// Finds two values of a string key that must have been present at the same time.
fn overlapping_values(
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
    let text = format!("a read returned element {one}, which element {other} had overwritten");
    Some((Anomaly::StaleRead, vec![*last, *added], text))
}

fn explain(
    element: u64,
    lifetime: &Lifetime,
    contradiction: Contradiction,
) -> (Anomaly, Vec<u64>, String) {
    let added = lifetime.added.start;
    match contradiction {
        Contradiction::TooEarly(read) => (
            Anomaly::ThinAir,
            vec![read.start, added],
            format!("a read returned element {element} before it was added"),
        ),
        Contradiction::Lost(read) => (
            Anomaly::Lost,
            vec![added, read.start],
            format!("a read did not find element {element}, which was added and not deleted"),
        ),
        Contradiction::Returned(absence, read) => {
            let may_precede =
                |deletion: &Span| deletion.end > added && deletion.start < absence.end;
            let text = if lifetime.deletions.contains(&absence) {
                format!("a read returned element {element} after it was deleted or overwritten")
            } else if lifetime.deletions.iter().any(may_precede) {
                format!(
                    "a request did not find element {element}, which may have been deleted, but a later read did"
                )
            } else {
                format!(
                    "a request did not find element {element}, which nothing had deleted, but a later read did"
                )
            };
            (
                Anomaly::DeletedValue,
                vec![added, absence.start, read.start],
                text,
            )
        }
    }
}

fn conclude(id: Invariant, keys: &BTreeMap<u64, DeletedKey>) -> InvariantVerdict {
    let operations = || keys.values().flat_map(|key| &key.operations);
    let observations =
        operations().filter(|one| !matches!(one.observation, KeyObservation::Nothing));
    let observations = observations.count();
    let deletions =
        operations().filter(|one| matches!(one.change, Change::Replace(_) | Change::Delete));
    let summary = format!(
        "{} on {}, with {}",
        counted(observations, "response"),
        counted(keys.len(), "key"),
        counted(deletions.count(), "delete or overwrite operation")
    );
    let findings = keys.iter().flat_map(|(key, operations)| {
        let mut kinds = BTreeMap::new();
        for (anomaly, ops, explanation) in operations.contradictions() {
            let violation = kinds.entry(anomaly).or_insert_with(|| Violation {
                anomaly: anomaly.into(),
                key: Some(*key),
                ops,
                explanation: format!("key {key}: {explanation}"),
                places: Some(0),
                ..Violation::default()
            });
            violation.places = violation.places.map(|location_count| location_count + 1);
        }
        kinds.into_values()
    });
    let findings: Vec<Violation> = findings.collect();
    match (findings.is_empty(), observations) {
        (false, _) => violated(
            id,
            format!("Responses contradict the recorded additions and deletions; checked {summary}"),
            findings,
        ),
        (true, 0) => inconclusive(id, "No operation returned a result to check".to_owned()),
        (true, _) => valid(
            id,
            format!("Responses match the recorded additions and deletions: {summary}"),
        ),
    }
    .exercised_by(observations as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_element_is_lost_only_if_lag_cannot_explain_its_absence() {
        let anomalies = |steps: &[(Change, Option<&[u64]>, bool)]| {
            let operations = (0..)
                .step_by(2)
                .zip(steps)
                .map(|(start, (change, seen, is_read))| Operation {
                    span: Span {
                        start,
                        end: start + 1,
                    },
                    change: *change,
                    is_certain: true,
                    observation: seen.map_or(KeyObservation::Nothing, |all| {
                        KeyObservation::Elements(all.to_vec())
                    }),
                    is_read: *is_read,
                });
            let key = DeletedKey {
                operations: operations.collect(),
                is_single: false,
            };
            Vec::from_iter(
                key.contradictions()
                    .into_iter()
                    .map(|(anomaly, ..)| anomaly),
            )
        };
        let [add, add_newer, delete] =
            [Change::Add(1), Change::Add(2), Change::Delete].map(|one| (one, None, false));
        let sees = |elements: &'static [u64], is_read| (Change::Nothing, Some(elements), is_read);
        assert_eq!(
            anomalies(&[add, sees(&[], true), delete]),
            [Anomaly::StaleRead]
        );
        assert_eq!(anomalies(&[add, sees(&[], true)]), [Anomaly::Lost]);
        assert_eq!(anomalies(&[add, sees(&[], false), delete]), [Anomaly::Lost]);
        assert_eq!(
            anomalies(&[add, add_newer, sees(&[2], true), delete]),
            [Anomaly::Lost]
        );
    }

    #[test]
    fn claims_a_deletion_only_if_there_was_one() {
        let [added, earlier, absence, read] = [0, 2, 4, 6].map(|start| Span {
            start,
            end: start + 1,
        });
        let indeterminate = Span {
            end: u64::MAX,
            ..earlier
        };
        for (deletions, expected) in [
            (vec![], "nothing had deleted"),
            (vec![indeterminate], "may have been deleted"),
            (vec![absence], "after it was deleted"),
        ] {
            let lifetime = Lifetime {
                added,
                is_certain: true,
                found: vec![read],
                missing: vec![absence],
                deletions,
            };
            let (.., text) = explain(1, &lifetime, lifetime.presence().unwrap_err());
            assert!(text.contains(expected), "{text}");
        }
    }
}
