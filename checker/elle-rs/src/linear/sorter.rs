//! Groups the operations of a history by object. Each `Sorter` assumes one interpretation of the values, such as
//! `[key value]` or `[version value]`.

use rustc_hash::FxHashMap;

use super::ModelName;
use super::connected;
use super::drains::{self, Drain};
use super::keys::{self, Reading, Refused, has_keys};
use super::model::{NEVER, Time};
use super::ops::{OpKind, Ops};
use super::part::{Entry, Part};
use super::responses;
use super::values::{NIL, ValueId, Values};
use super::versions::Versions;
use crate::history::stream::{Call, Outcome, Value, known};
use crate::sort::{sort_by_number, sort_nearly_sorted};

pub(super) struct Sorter {
    reading: Reading,
    /// The versions, if values are interpreted as `[version value]`.
    versions: Option<Versions>,
    parts: Vec<Part>,
    by_key: FxHashMap<ValueId, usize>,
    /// Whether the store chose some values, so that they appear only in responses.
    chosen: bool,
}

impl Sorter {
    fn new(reading: Reading, has_versions: bool) -> Self {
        Sorter {
            reading,
            versions: has_versions.then(Versions::default),
            parts: Vec::new(),
            by_key: FxHashMap::default(),
            chosen: false,
        }
    }

    /// Creates a sorter for each possible interpretation of the values, such as with or without keys.
    pub fn for_each_reading(model: ModelName) -> Vec<Sorter> {
        if !has_keys(model) {
            return vec![Sorter::new(Reading::Plain, false)];
        }
        let mut sorters = vec![
            Sorter::new(Reading::Wrapped, false),
            Sorter::new(Reading::Plain, false),
        ];
        if matches!(
            model,
            ModelName::Register | ModelName::CasRegister | ModelName::KvMap
        ) {
            sorters.push(Sorter::new(Reading::Wrapped, true));
            sorters.push(Sorter::new(Reading::Plain, true));
        }
        sorters
    }

    /// Removes redundant sorters for a history with a `:key` field. In such a history, it doesn't matter whether a
    /// sorter expects the key inside the value.
    pub fn with_key_fields(sorters: &mut Vec<Sorter>) {
        sorters.retain(|sorter| sorter.reading == Reading::Wrapped);
    }

    /// If any response has a version, keeps only the sorters that expect versions. Otherwise, keeps only those that
    /// don't, because the `nil` in `[nil value]` may be ordinary data rather than a missing version.
    pub fn settle_versions(sorters: &mut Vec<Sorter>) {
        let has_any = |sorter: &Sorter| sorter.versions.as_ref().is_some_and(Versions::has_any);
        let has_versions = sorters.iter().any(has_any);
        if has_versions {
            sorters.retain(has_any);
        } else if sorters.iter().any(|sorter| sorter.versions.is_none()) {
            sorters.retain(|sorter| sorter.versions.is_none());
        }
        sorters.truncate(2);
    }

    fn part(&mut self, key: ValueId) -> &mut Part {
        // A history without keys needs no lookup.
        if self.parts.len() == 1 && self.parts[0].key == key {
            return &mut self.parts[0];
        }
        let parts = &mut self.parts;
        let at = *self.by_key.entry(key).or_insert_with(|| {
            parts.push(Part::new(key, key));
            parts.len() - 1
        });
        &mut self.parts[at]
    }

    fn split<'a>(
        &self,
        call: &Call<'a>,
        model: ModelName,
    ) -> Result<(Value<'a>, Call<'a>), Refused> {
        let has_field = !call.key.tokens().is_empty() && !call.key.is_nil();
        match has_keys(model) {
            true if has_field => Ok((call.key, *call)),
            true if self.versions.is_some() => self.reading.split_versioned(call, model),
            true => self.reading.split(call, model),
            false => Ok((Value::NIL, *call)),
        }
    }

    /// Adds a call with its start and finish times.
    pub fn take(
        &mut self,
        call: &Call<'_>,
        [start, finish]: [Time; 2],
        model: ModelName,
        ops: &mut Ops,
        values: &mut Values,
    ) -> Result<(), Refused> {
        let regrouped = keys::regrouped(call);
        if let Some([input, output]) = &regrouped {
            let call = Call {
                input: Value::over(input),
                output: Value::over(output),
                ..*call
            };
            return self.take_split(&call, [start, finish], model, ops, values);
        }
        self.take_split(call, [start, finish], model, ops, values)
    }

    fn take_split(
        &mut self,
        call: &Call<'_>,
        [start, finish]: [Time; 2],
        model: ModelName,
        ops: &mut Ops,
        values: &mut Values,
    ) -> Result<(), Refused> {
        let (key, mut call) = self.split(call, model)?;
        let mut version = None;
        if self.versions.is_some() {
            (call, version) = Versions::split(&call)?;
        }
        let key = if key.is_nil() {
            NIL
        } else {
            values.intern(key)
        };
        if let (Some(version), Some(versions)) = (version, &mut self.versions) {
            versions.add(key, [start, finish], &call, version);
        }
        call.outcome = responses::outcome(&call, model);
        let finish = match call.outcome {
            Outcome::Pending => NEVER,
            _ => finish,
        };
        self.chosen |= responses::is_chosen(&call, model);
        let position = start - 1;
        if call.function == Some(known::DRAIN) && drains::has(model) {
            let taken = drains::taken(&call, model, values).map_err(Refused::Op)?;
            if let Some(taken) = taken {
                self.part(key).drains.push(Drain {
                    start,
                    finish,
                    place: position,
                    process: call.process,
                    taken,
                    to_end: true,
                });
            }
            return Ok(());
        }
        let op = ops.of_call(&call, model, values).map_err(Refused::Op)?;
        if let Some(op) = op {
            self.part(key).add(&call, [start, finish], op);
        }
        Ok(())
    }

    /// Returns the parts that can be checked independently.
    pub fn finish(mut self, model: ModelName, ops: &Ops, values: &mut Values) -> Vec<Part> {
        if drains::has(model) {
            self.split_batches(values);
        }
        let mut parts = self.parts;
        for part in &mut parts {
            if self.chosen {
                part.drop_unknown_writes();
            }
            if let Some(versions) = &mut self.versions {
                part.doubt = versions.contradiction(part.key);
            }
            sort_nearly_sorted(&mut part.entries, |entry| entry.start.into());
            sort_by_number(&mut part.drains, |drain| drain.start.into());
        }
        parts.retain(|part| !part.entries.is_empty() || !part.drains.is_empty());
        match model {
            ModelName::Set | ModelName::UnorderedQueue => by_element(parts, values),
            ModelName::MultiRegister => {
                let unsplit = parts.into_iter();
                unsplit
                    .flat_map(|part| connected::parts(part, ops))
                    .collect()
            }
            _ => parts,
        }
    }

    /// Splits batch dequeues into their messages. A dequeued list is a batch if no list was ever enqueued.
    fn split_batches(&mut self, values: &mut Values) {
        let is = |entry: &Entry, verb: OpKind, values: &Values| {
            entry.op.verb == verb && values.is_sequence(entry.op.a)
        };
        let entries = || self.parts.iter().flat_map(|part| &part.entries);
        let has = |verb| entries().any(|entry| is(entry, verb, values));
        if !has(OpKind::Dequeue) || has(OpKind::Enqueue) {
            return;
        }
        for part in &mut self.parts {
            let (batches, single): (Vec<Entry>, Vec<Entry>) = part
                .entries
                .drain(..)
                .partition(|entry| is(entry, OpKind::Dequeue, values));
            part.entries = single;
            for batch in batches {
                let taken = values.parts_of(batch.op.a);
                let taken = taken.iter().map(|value| values.intern(Value::over(value)));
                let taken: Vec<ValueId> = taken.collect();
                // An empty batch does not prove that the queue is empty, because a consumer may return before it has
                // polled all partitions.
                if !taken.is_empty() {
                    part.drains.push(Drain {
                        start: batch.start,
                        finish: batch.finish,
                        place: batch.place,
                        process: batch.process,
                        taken,
                        to_end: false,
                    });
                }
            }
        }
    }
}

impl Part {
    /// Removes indeterminate writes whose values the store chose, because those values are unknown.
    fn drop_unknown_writes(&mut self) {
        let is_unsaid = |entry: &Entry| {
            let puts = matches!(entry.op.verb, OpKind::Write | OpKind::Enqueue | OpKind::Add);
            entry.is_pending() && puts && entry.op.a == NIL
        };
        let before = self.entries.len();
        self.entries.retain(|entry| !is_unsaid(entry));
        self.unknown_writes = before - self.entries.len();
    }
}

/// Splits sets and unordered queues into one part per element. The elements are independent if the set was never read
/// in full, or the queue was never found empty.
fn by_element(wholes: Vec<Part>, values: &mut Values) -> Vec<Part> {
    let observes_all = |entry: &Entry| {
        matches!(
            entry.op.verb,
            OpKind::Read | OpKind::DequeueNothing | OpKind::DequeueUnseen
        )
    };
    let is_seen = |part: &Part| part.entries.iter().any(observes_all) || !part.drains.is_empty();
    if wholes.iter().any(is_seen) {
        return wholes;
    }
    let mut parts: Vec<Part> = Vec::new();
    for combined in wholes {
        let mut by_element: FxHashMap<ValueId, usize> = FxHashMap::default();
        for entry in combined.entries {
            let element = entry.op.a;
            let at = *by_element.entry(element).or_insert_with(|| {
                let name = match combined.key {
                    NIL => element,
                    key => values.pair(key, element),
                };
                parts.push(Part {
                    unknown_writes: combined.unknown_writes,
                    ..Part::new(combined.key, name)
                });
                parts.len() - 1
            });
            parts[at].entries.push(entry);
        }
    }
    parts
}
