//! Verifies the patterns that prove a register history with unique values non-linearizable.
//!
//! Every value that was read has exactly one writer. A read therefore comes after that writer and before the next
//! write, and an update comes directly after the operations on the value that it replaced. Values linked by updates
//! form a chain, whose operations can't be interleaved with those of another chain.

use rustc_hash::{FxHashMap, FxHashSet};

use super::history::History;
use super::operation::{Effect, Number, Operation};
use super::{Certificate, Proof, appends, at};

/// The operations on one register, indexed by value.
struct Register<'a> {
    operations: &'a [Operation],
    initial: Number,
    /// The operations that write each value.
    writers: FxHashMap<Number, Vec<usize>>,
    /// For each operation, whether it definitely took effect.
    in_effect: Vec<bool>,
    /// The values read by operations that took effect.
    seen: FxHashSet<Number>,
    /// The ID of the empty string, which a read cannot distinguish from an absent value.
    like_initial: Option<Number>,
}

/// The ID of the chain of updates that starts at the initial value.
const BEGINNING: usize = usize::MAX;

/// The position of an operation in its chain of updates, as (chain, index in the chain, whether it is a read). A chain
/// is identified by its first write. The flag makes a read sort after the write of the value that it returned.
type Position = (usize, usize, bool);

impl Register<'_> {
    fn saw(&self, id: usize) -> Option<Number> {
        match self.operations[id].did {
            Effect::Read(value) | Effect::Update(value, _) if Some(value) == self.like_initial => {
                Some(self.initial)
            }
            Effect::Read(value) | Effect::Update(value, _) => Some(value),
            _ => None,
        }
    }

    fn put(&self, id: usize) -> Option<Number> {
        match self.operations[id].did {
            Effect::Write(value) | Effect::Update(_, value) => Some(value),
            _ => None,
        }
    }

    /// Returns the only writer of a value, or `None` for the initial value.
    fn writer(&self, value: Number) -> Result<Option<usize>, String> {
        match self.writers.get(&value).map(|writers| &writers[..]) {
            Some([one]) if value != self.initial => Ok(Some(*one)),
            None if value == self.initial => Ok(None),
            _ => Err("a value that was read does not have exactly one writer".to_owned()),
        }
    }

    /// Returns the position of an operation by walking back to the start of its chain.
    fn place(&self, id: usize) -> Result<Position, String> {
        if !self.in_effect[id] {
            let position = self.operations[id].invoked;
            return Err(format!(
                "the history does not prove that event {position} took effect"
            ));
        }
        let mut writer = match (self.put(id), self.saw(id)) {
            // The writer of a value has to be unique only if the value was read.
            (Some(value), _) if self.is_seen(value) => self.writer(value)?,
            (Some(_), _) => Some(id),
            (None, Some(value)) => self.writer(value)?,
            (None, None) => {
                return Err(
                    "the proof refers to an operation that neither read nor wrote a value"
                        .to_owned(),
                );
            }
        };
        let mut length = 0;
        loop {
            let Some(at) = writer else {
                return Ok((BEGINNING, length, self.put(id).is_none()));
            };
            if !matches!(self.operations[at].did, Effect::Update(..)) {
                return Ok((at, length, self.put(id).is_none()));
            }
            writer = self.writer(self.saw(at).unwrap_or(self.initial))?;
            length += 1;
            if length > self.operations.len() {
                return Err(
                    "the read-modify-write operations replace each other's values in a cycle"
                        .to_owned(),
                );
            }
        }
    }

    fn is_seen(&self, value: Number) -> bool {
        self.seen.contains(&value)
    }
}

/// Verifies a proof that is based on unique values.
pub(super) fn refute(
    certificate: &Certificate,
    history: &History,
    operations: &[Operation],
    proof: &Proof,
) -> Result<String, String> {
    if !matches!(
        certificate.model.as_str(),
        "register" | "cas-register" | "kv-map"
    ) {
        return Err(format!(
            "{:?} is not a pattern of the {} model",
            proof.pattern, certificate.model
        ));
    }
    let ids = proof
        .ops
        .iter()
        .map(|position| {
            position
                .map(|position| at(operations, position))
                .transpose()
        })
        .collect::<Result<Vec<Option<usize>>, String>>()?;
    let updates;
    let appends = |operation: &Operation| matches!(operation.did, Effect::Append(_));
    let operations = if operations.iter().any(appends) {
        updates = appends::as_updates(operations, history)?;
        &updates[..]
    } else {
        operations
    };
    let register = register(operations, history.initial, history)?;
    let resolved = || ids.iter().copied().collect::<Option<Vec<usize>>>();
    let refuted = match (proof.pattern.as_str(), &ids[..]) {
        ("thin-air", &[Some(observer)]) => {
            let seen = register
                .saw(observer)
                .ok_or("the operation listed in the proof did not read a value")?;
            let nobody = !register.writers.contains_key(&seen) && seen != register.initial;
            register.in_effect[observer] && nobody
        }
        ("replaced-twice", &[Some(first), Some(second)]) => {
            let replaced = |id: usize| match operations[id].did {
                Effect::Update(..) if register.in_effect[id] => register.saw(id),
                _ => None,
            };
            let (one, other) = (replaced(first), replaced(second));
            let value = one.filter(|_| one == other && first != second);
            register.writer(value.ok_or(
                "the two operations listed in the proof did not replace the same value",
            )?)?;
            true
        }
        ("circle", _) => circle(
            &register,
            &resolved().ok_or("the proof has a null event index")?,
        )?,
        ("backwards", &[first, Some(then)]) => backwards(&register, first, then)?,
        ("crossed", &[a_first, Some(b_last), b_first, Some(a_last)]) => {
            crossed(&register, [a_first, Some(b_last), b_first, Some(a_last)])?
        }
        _ => return Err(format!("unknown pattern {:?}", proof.pattern)),
    };
    if refuted {
        Ok(format!(
            "{}: the values and times match the certificate",
            proof.pattern
        ))
    } else {
        Err(format!(
            "the listed operations do not form the pattern {:?}",
            proof.pattern
        ))
    }
}

fn register<'a>(
    operations: &'a [Operation],
    initial: Number,
    history: &History,
) -> Result<Register<'a>, String> {
    let is_known = |did: &Effect| {
        matches!(
            did,
            Effect::Read(_) | Effect::Write(_) | Effect::Update(..) | Effect::Refused(_)
        )
    };
    if operations.iter().any(|operation| !is_known(&operation.did)) {
        return Err(
            "a proof based on unique values does not apply to a history with deletes".to_owned(),
        );
    }
    let mut register = Register {
        operations,
        initial,
        writers: FxHashMap::default(),
        in_effect: operations.iter().map(|operation| operation.ok).collect(),
        seen: FxHashSet::default(),
        like_initial: None,
    };
    for id in 0..operations.len() {
        if let Some(value) = register.put(id) {
            register.writers.entry(value).or_default().push(id);
        }
    }
    // An absent string reads as empty, so the two are indistinguishable if an operation wrote the empty string.
    if initial == super::operation::NIL {
        register.like_initial = history.values.empty_text(&history.symbols);
        let puts = |value: &Number| register.writers.contains_key(value);
        if register.like_initial.as_ref().is_some_and(puts) {
            return Err(
                "a written empty string can't be distinguished from an absent value".to_owned(),
            );
        }
    }
    // If a value was read, its writer took effect. If that writer was an update, the writer of the replaced value took
    // effect too.
    let mut waiting: Vec<usize> = (0..operations.len())
        .filter(|&id| operations[id].ok)
        .collect();
    while let Some(id) = waiting.pop() {
        let Some(seen) = register.saw(id) else {
            continue;
        };
        register.seen.insert(seen);
        if let Some([writer]) = register.writers.get(&seen).map(|writers| &writers[..])
            && seen != initial
            && !register.in_effect[*writer]
        {
            register.in_effect[*writer] = true;
            waiting.push(*writer);
        }
    }
    Ok(register)
}

/// Returns whether the updates form a cycle in which each replaces the value of the previous one.
fn circle(register: &Register<'_>, updates: &[usize]) -> Result<bool, String> {
    for (index, &update) in updates.iter().enumerate() {
        let next = updates[(index + 1) % updates.len()];
        let (Effect::Update(..), Some(old)) = (&register.operations[next].did, register.saw(next))
        else {
            return Ok(false);
        };
        if !register.in_effect[update] || register.writer(old)? != Some(update) {
            return Ok(false);
        }
    }
    Ok(!updates.is_empty())
}

/// Returns whether `then` follows `first` in their chain but completed before `first` started.
fn backwards(register: &Register<'_>, first: Option<usize>, then: usize) -> Result<bool, String> {
    let first = first.ok_or("the proof orders an operation before the initial state")?;
    let (chain, at, is_read) = register.place(first)?;
    let (other, position, other_is_read) = register.place(then)?;
    let appears_before = (position, other_is_read) > (at, is_read);
    let (start, finish) = (
        register.operations[first].invoked,
        register.operations[then].completed,
    );
    Ok(chain == other && appears_before && finish.is_some_and(|finish| finish < start))
}

/// Returns whether each of two chains has an operation that completed before an operation of the other chain started.
fn crossed(register: &Register<'_>, ids: [Option<usize>; 4]) -> Result<bool, String> {
    let [a_first, b_last, b_first, a_last] = ids;
    // `None` stands for the initial state rather than an operation.
    let chain = |id: Option<usize>| match id {
        Some(id) => register.place(id).map(|(chain, ..)| chain),
        None => Ok(BEGINNING),
    };
    let before = |first: Option<usize>, last: Option<usize>| {
        let start = last.map(|last| register.operations[last].invoked);
        match first {
            None => start.is_some(),
            Some(first) => {
                let finish = register.operations[first].completed;
                finish
                    .zip(start)
                    .is_some_and(|(finish, start)| finish < start)
            }
        }
    };
    let (a, b) = (chain(a_first)?, chain(b_first)?);
    let apart = a != b && chain(a_last)? == a && chain(b_last)? == b;
    Ok(apart && before(a_first, b_last) && before(b_first, a_last))
}
