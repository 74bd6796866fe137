//! Counts how the operations of a history completed, and with which errors.

use std::cmp::Reverse;

use rustc_hash::FxHashMap;

use super::entry::{Fields, Kind, client};
use super::token::{Symbol, Symbols, Token, Value};

/// The maximum number of distinct errors to count. Errors that contain a request ID are all different.
const ERRORS_MAX: usize = 1_000;

/// How the client operations of a history completed.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct Completions {
    /// The number of operations that succeeded, including those whose error is a result, such as `:not-found`.
    pub ok: u64,
    /// The number of operations that failed.
    pub fail: u64,
    /// The number of operations that completed with an unknown outcome.
    pub info: u64,
    /// The functions (`:f`) that failed and never succeeded.
    pub never_ok: Vec<String>,
    /// The most frequent error in EDN, and its number of occurrences.
    pub frequent_error: Option<(String, u64)>,
}

#[derive(Default)]
pub(super) struct CompletionCounter {
    /// The numbers of `ok`, `fail` and `info` completions of each function.
    functions: FxHashMap<Option<Symbol>, [u64; 3]>,
    errors: FxHashMap<Vec<Token>, u64>,
}

impl CompletionCounter {
    #[inline]
    pub fn count(&mut self, fields: &Fields, symbols: &Symbols) {
        let column = match fields.kind {
            Some(Kind::Ok) => 0,
            Some(Kind::Fail) => 1,
            Some(Kind::Info) => 2,
            Some(Kind::Invoke) | None => return,
        };
        if client(fields.process.unwrap_or(Token::Int(0)), symbols).is_some() {
            self.functions.entry(fields.function).or_default()[column] += 1;
            if fields.kind != Some(Kind::Ok) {
                self.count_error(fields.part(fields.error));
            }
        }
    }

    fn count_error(&mut self, error: Value<'_>) {
        if let Some(count) = self.errors.get_mut(error.tokens()) {
            *count += 1;
        } else if !error.is_nil() && self.errors.len() < ERRORS_MAX {
            self.errors.insert(error.tokens().to_vec(), 1);
        }
    }

    pub fn summary(&self, symbols: &Symbols) -> Completions {
        let mut all = Completions::default();
        for (function, &[ok, fail, info]) in &self.functions {
            all.ok += ok;
            all.fail += fail;
            all.info += info;
            if let (Some(function), 0, 1..) = (function, ok, fail) {
                all.never_ok.push(symbols.spelling(*function).to_owned());
            }
        }
        all.never_ok.sort_unstable();
        let frequent = self
            .errors
            .iter()
            .min_by_key(|&(error, count)| (Reverse(count), error));
        all.frequent_error = frequent
            .map(|(error, &count)| (Value::over(error).display(symbols).to_string(), count));
        all
    }
}
