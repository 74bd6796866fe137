//! Tracks the keys of the operations that a model skips. Transaction models skip single-key operations, and the other
//! models skip transactions. This is sound only if the two groups use different keys.

use rustc_hash::FxHashMap;

use super::calls::Call;
use super::entry::{Entry, Kind};
use super::independent;
use super::reader::Reader;
use super::token::{Symbol, Symbols, Token, Value, known};
use crate::history::pairs::Outcome;

/// The lines of the skipped operations on one key that could change a verdict.
#[derive(Clone, Copy, Default)]
struct Accesses {
    /// An acknowledged read or write, which could make a valid history invalid.
    acknowledged: Option<u64>,
    /// A write that did not fail, which could explain an anomaly.
    write: Option<u64>,
}

impl Accesses {
    fn merge(&mut self, other: Accesses) {
        let earliest = |a: Option<u64>, b| a.into_iter().chain(b).min();
        self.acknowledged = earliest(self.acknowledged, other.acknowledged);
        self.write = earliest(self.write, other.write);
    }
}

struct Invocation {
    line: u64,
    function: Option<Symbol>,
    key: Vec<Token>,
    value: Vec<Token>,
}

/// Collects skipped operations while a history is read.
pub(crate) struct SkippedOperations {
    /// In keyquake's own format, registers and lists are different objects even if their keys are equal.
    is_disjoint: bool,
    open: FxHashMap<i64, Invocation>,
    /// The key `nil` represents operations whose keys are unknown.
    keys: FxHashMap<Vec<Token>, Accesses>,
}

impl SkippedOperations {
    pub fn new(reader: &Reader) -> Self {
        SkippedOperations {
            is_disjoint: reader.origin().is_some_and(|origin| origin.is_own),
            open: FxHashMap::default(),
            keys: FxHashMap::default(),
        }
    }

    pub fn add_call(&mut self, call: &Call<'_>) {
        if !self.is_disjoint && call.outcome != Outcome::Fail {
            let values = [call.input, call.output];
            self.add(
                call.line,
                call.function,
                call.key,
                values,
                call.outcome == Outcome::Ok,
            );
        }
    }

    pub fn add_entry(&mut self, process: i64, entry: &Entry<'_>) {
        if self.is_disjoint {
            return;
        }
        let invocation = || Invocation {
            line: entry.line,
            function: entry.function,
            key: entry.key.tokens().to_vec(),
            value: entry.value.tokens().to_vec(),
        };
        if entry.kind == Kind::Invoke {
            if let Some(abandoned) = self.open.insert(process, invocation()) {
                self.complete(&abandoned, Value::NIL, false);
            }
            return;
        }
        let invocation = self.open.remove(&process).unwrap_or_else(invocation);
        if entry.kind != Kind::Fail {
            self.complete(&invocation, entry.value, entry.kind == Kind::Ok);
        }
    }

    fn complete(&mut self, invocation: &Invocation, output: Value<'_>, is_ok: bool) {
        let (key, input) = (Value::over(&invocation.key), Value::over(&invocation.value));
        self.add(
            invocation.line,
            invocation.function,
            key,
            [input, output],
            is_ok,
        );
    }

    fn add(
        &mut self,
        line: u64,
        function: Option<Symbol>,
        key: Value<'_>,
        [input, output]: [Value<'_>; 2],
        is_ok: bool,
    ) {
        let mut access = |function, key: Value<'_>| {
            let is_read = matches!(function, Some(known::R | known::READ | known::GET));
            let accesses = self.keys.entry(key.tokens().to_vec()).or_default();
            accesses.merge(Accesses {
                acknowledged: is_ok.then_some(line),
                write: (!is_read).then_some(line),
            });
        };
        // A conditional transaction may report other steps than it was invoked with.
        let uses_output = input.is_nil() || is_ok && output.parts().is_some();
        let [_, steps] = independent::split(key, if uses_output { output } else { input });
        let Some(steps) = steps.parts().filter(|_| key.is_nil()) else {
            return access(function, key);
        };
        for step in steps {
            match step.parts().filter(|_| independent::is_step(step)) {
                Some(mut parts) => access(
                    parts.next().and_then(Value::name),
                    parts.next().unwrap_or(Value::NIL),
                ),
                None => access(None, Value::NIL),
            }
        }
    }

    pub fn finish(mut self, symbols: &Symbols) -> SkippedKeys {
        for invocation in std::mem::take(&mut self.open).into_values() {
            self.complete(&invocation, Value::NIL, false);
        }
        let mut keys = SkippedKeys::default();
        for (key, accesses) in self.keys {
            let key = Value::over(&key).display(symbols).to_string();
            keys.0
                .entry(unquoted(&key).to_owned())
                .or_default()
                .merge(accesses);
        }
        keys
    }
}

/// The keys that skipped operations accessed.
#[derive(Clone, Default)]
pub(crate) struct SkippedKeys(FxHashMap<String, Accesses>);

impl SkippedKeys {
    /// Returns the reason why a verdict is unproven, given the keys that it depends on, in EDN.
    pub fn doubt(
        &self,
        keys: impl IntoIterator<Item = impl AsRef<str>>,
        is_valid: bool,
    ) -> Option<String> {
        if self.0.is_empty() {
            return None;
        }
        let line = |key: &str| {
            let accesses = self.0.get(key)?;
            if is_valid {
                accesses.acknowledged
            } else {
                accesses.write
            }
        };
        keys.into_iter().find_map(|key| {
            let key = key.as_ref();
            let line = line(unquoted(key)).or_else(|| line("nil"))?;
            Some(format!(
                "this model skips the operation on line {line}, which could change the verdict for key {key}; if \
                 transactions and single-key operations share keys, record every operation as a transaction, such as \
                 [[:r {key} nil]], and use a transaction model"
            ))
        })
    }
}

/// Ignores the type of a key, because comparing values as text converts the keys in steps but not the `:key` field.
fn unquoted(key: &str) -> &str {
    key.trim_matches('"').trim_start_matches(':')
}
