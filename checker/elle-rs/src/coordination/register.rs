//! The model of registers that report the version of their value, as etcd's do. Values have the form
//! `[version value]` or `[key [version value]]`.
//!
//! Each update increments the version by one. Some stores use one version counter for all keys, so the versions of a
//! single key have gaps. If such gaps are the only problem, the result is inconclusive, because a gap can also mean
//! that an update is missing from the history.

use std::cell::RefCell;

use rustc_hash::{FxHashMap, FxHashSet};

use super::decide::decide;
use super::read::{Object, Objects, key_field, spelled};
use super::{CheckError, Options, Report};
use crate::history::pairs;
use crate::history::stream::conventions::integer;
use crate::history::stream::{Call, Reader, Shape, Token, Value, known};
use crate::linear::{self, Outcome};

/// An interned value. 0 is `nil`.
type ValueNumber = u32;

/// An operation and the version in its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct RegisterOp {
    version: Option<i64>,
    action: Action,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Action {
    Read(ValueNumber),
    Write(ValueNumber),
    Cas(ValueNumber, ValueNumber),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct RegisterState {
    version: i64,
    /// Whether the version is exact rather than a lower bound.
    is_exact: bool,
    value: ValueNumber,
}

struct VersionedRegister {
    /// Whether an update may skip versions.
    skips: bool,
    initial: RegisterState,
}

const EMPTY: RegisterState = RegisterState {
    version: 0,
    is_exact: true,
    value: 0,
};

/// Guesses the initial state from the history, because it varies between stores (ZooKeeper creates a node with version
/// 0, for example). The guess is the lowest version that must have existed, with a value that was read but never
/// written.
fn suggested_start(object: &Object<RegisterOp>) -> RegisterState {
    let ops = || object.operations.iter().map(|one| one.op);
    let written: FxHashSet<ValueNumber> = ops()
        .filter_map(|op| match op.action {
            Action::Read(_) => None,
            Action::Write(value) | Action::Cas(_, value) => Some(value),
        })
        .collect();
    let unwritten = ops().find_map(|op| match op.action {
        Action::Read(value) | Action::Cas(value, _) if !written.contains(&value) => Some(value),
        _ => None,
    });
    let before = ops().filter_map(|op| match op.action {
        Action::Read(_) => op.version,
        _ => op.version?.checked_sub(1),
    });
    RegisterState {
        version: before.min().unwrap_or(0),
        value: unwritten.unwrap_or(0),
        is_exact: true,
    }
}

impl VersionedRegister {
    /// Returns the state after an update that reported this version, or `None` if a correct register could not have
    /// reported the version.
    fn updated(
        &self,
        state: &RegisterState,
        reported_version: Option<i64>,
        value: ValueNumber,
    ) -> Option<RegisterState> {
        let next = state.version + 1;
        let version = reported_version.unwrap_or(next);
        let fits = if self.skips {
            version >= next
        } else {
            version == next
        };
        fits.then_some(RegisterState {
            version,
            is_exact: !self.skips || reported_version.is_some(),
            value,
        })
    }
}

impl linear::Model for VersionedRegister {
    type Op = RegisterOp;
    type State = RegisterState;

    fn initial(&self) -> RegisterState {
        self.initial
    }

    fn step(&self, state: &RegisterState, op: &RegisterOp, next: &mut dyn FnMut(RegisterState)) {
        let after = match op.action {
            Action::Read(value) => {
                let version = op.version.unwrap_or(state.version);
                let fits = version == state.version || !state.is_exact && version > state.version;
                (fits && value == state.value).then_some(RegisterState {
                    version,
                    is_exact: state.is_exact || op.version.is_some(),
                    value,
                })
            }
            Action::Write(value) => self.updated(state, op.version, value),
            Action::Cas(old, new) if old == state.value => self.updated(state, op.version, new),
            Action::Cas(..) => None,
        };
        if let Some(after) = after {
            next(after);
        }
    }

    fn only_looks(&self, op: &RegisterOp) -> bool {
        // If updates may skip versions, a read can reveal a new version, so it is not treated as read-only.
        !self.skips && matches!(op.action, Action::Read(_))
    }
}

pub fn check(reader: Reader, options: &Options) -> Result<Report, CheckError> {
    let values = RefCell::new(Values::default());
    let mut keyed = None;
    let objects = Objects::read(reader, options, |call| {
        take(call, &mut keyed, &mut values.borrow_mut())
    })?;
    let values = values.into_inner();
    let has_versions = |object: &Object<RegisterOp>| {
        let has_version = |op: &RegisterOp| op.version.is_some();
        object.operations.iter().any(|one| has_version(&one.op))
    };
    let is_silent = !objects.objects.iter().any(has_versions);
    let mut report = objects.report(options, |object| {
        let describe = |state: &RegisterState| {
            format!("the register held {} at version {}", values.spelled(state.value), state.version)
        };
        let check_with = |skips, initial| decide(object, &VersionedRegister { skips, initial }, options.budget, describe);
        let mut report = check_with(false, EMPTY);
        if let Outcome::Violated { finding, .. } = &report.outcome
            && matches!(check_with(true, EMPTY).outcome, Outcome::Valid { .. })
        {
            let reason = format!(
                "the versions have gaps: either an update is missing from the history, or the store uses one version \
                 counter for all keys (if so, use --model cas-register); if neither is the case, this is a violation: \
                 {}",
                finding.explanation
            );
            report.outcome = Outcome::Undecided { reason };
        }
        if matches!(report.outcome, Outcome::Violated { .. }) {
            let start = suggested_start(object);
            if start != EMPTY && matches!(check_with(false, start).outcome, Outcome::Valid { .. }) {
                let reason = format!(
                    "the model assumes that a register starts as nil at version 0, but the history is linearizable \
                     only if {} initially",
                    describe(&start)
                );
                report.outcome = Outcome::Undecided { reason };
            }
        }
        report
    });
    if is_silent {
        for part in &mut report.parts {
            part.outcome = Outcome::Undecided {
                reason: "no response contains a version; use --model cas-register".to_owned(),
            };
        }
    }
    Ok(report)
}

struct Values {
    spellings: Vec<String>,
    numbers: FxHashMap<String, ValueNumber>,
}

impl Default for Values {
    fn default() -> Self {
        let nil = "nil".to_owned();
        Values {
            spellings: vec![nil.clone()],
            numbers: FxHashMap::from_iter([(nil, 0)]),
        }
    }
}

impl Values {
    fn number(&mut self, call: &Call<'_>, value: Value<'_>) -> ValueNumber {
        let spelling = spelled(call, value);
        *self.numbers.entry(spelling).or_insert_with_key(|spelling| {
            self.spellings.push(spelling.clone());
            self.spellings.len() as ValueNumber - 1
        })
    }

    fn spelled(&self, value: ValueNumber) -> &str {
        &self.spellings[value as usize]
    }
}

/// Converts a call to a read or update. Returns `None` if the call failed. `keyed` records whether values have the
/// form `[key [version value]]`, once that is known.
fn take(
    call: &Call<'_>,
    keyed: &mut Option<bool>,
    values: &mut Values,
) -> Result<Option<(Option<String>, RegisterOp)>, String> {
    let is_ok = call.outcome == pairs::Outcome::Ok;
    let is_read = call.function == Some(known::READ);
    let wrong = || {
        format!(
            "expected [version value] or [key [version value]], found {}",
            call.input.display(call.symbols)
        )
    };
    if ![known::READ, known::WRITE, known::CAS]
        .map(Some)
        .contains(&call.function)
    {
        let name = call
            .function
            .map_or("nil", |name| call.symbols.spelling(name));
        return Err(format!(
            "unknown operation {name:?}; expected :read, :write or :cas"
        ));
    }
    if call.outcome == pairs::Outcome::Fail || is_read && !is_ok || call.swapped == Some(false) {
        return Ok(None);
    }
    let payload = if is_ok && !call.output.is_nil() {
        call.output
    } else {
        call.input
    };
    let mut key = key_field(call);
    let mut pair = payload.pair().ok_or_else(wrong)?;
    // The innermost pair of a compare-and-set is `[expected new]`.
    let depth = depth(payload) - usize::from(call.function == Some(known::CAS));
    if key.is_none() && *keyed.get_or_insert(depth > 1) {
        key = Some(spelled(call, pair[0]));
        pair = pair[1].pair().ok_or_else(wrong)?;
    }
    let [version, value] = pair;
    let number = integer(version, call.symbols);
    if !version.is_nil() && number.is_none() {
        return Err(wrong());
    }
    let action = match call.function {
        Some(known::READ) => Action::Read(values.number(call, value)),
        Some(known::WRITE) => Action::Write(values.number(call, value)),
        _ => {
            let [old, new] = value.pair().ok_or_else(wrong)?;
            Action::Cas(values.number(call, old), values.number(call, new))
        }
    };
    let op = RegisterOp {
        version: number.filter(|_| is_ok),
        action,
    };
    Ok(Some((key, op)))
}

/// Returns the nesting depth of pairs, following the second element of each pair.
fn depth(value: Value<'_>) -> usize {
    let mut depth = 0;
    let mut inner = value;
    while let Token::Open(Shape::Sequence, _) = inner.token()
        && let Some([_, next]) = inner.pair()
    {
        depth += 1;
        inner = next;
    }
    depth
}
