//! Looks up the failed operations of a history after it has been checked.

use std::sync::Arc;

use rustc_hash::FxHashSet;

use super::calls::Calls;
use super::completions::Completions;
use super::error::ReadError;
use super::order;
use super::origin::Origin;
use super::reader::Reader;
use crate::history::pairs::Outcome;

/// An operation that completed as `fail`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedOperation {
    /// The position of the invocation, as in findings.
    pub invoked: u64,
    /// The line of the completion, or 0 if the format has no lines.
    pub line: u64,
    /// The `:time` field of the completion, as recorded.
    pub time: Option<i64>,
    /// The error in EDN, if one was recorded.
    pub error: Option<String>,
}

/// Provides the failures in a history after a checker has consumed its [`Reader`].
pub struct FailureLookup(Option<Arc<Origin>>);

impl FailureLookup {
    /// Creates a lookup for the history of `reader`.
    pub fn new(reader: &Reader) -> Self {
        FailureLookup(reader.origin())
    }

    /// Returns how the operations completed. Reads the history again only if the checker's first pass stopped early.
    pub fn completions(&self) -> Result<Completions, ReadError> {
        let Some(origin) = &self.0 else {
            return Ok(Completions::default());
        };
        if let Some(completions) = origin.completions.get() {
            return Ok(completions.clone());
        }
        let mut reader = Reader::reopen(origin)?;
        while reader.advance()? {}
        Ok(reader.completions())
    }

    /// Reads the history again, and returns the failed operations among those invoked at `positions`.
    pub fn among(&self, positions: &[u64]) -> Result<Vec<FailedOperation>, ReadError> {
        let Some(origin) = self.0.as_ref().filter(|_| !positions.is_empty()) else {
            return Ok(Vec::new());
        };
        let positions: FxHashSet<u64> = positions.iter().copied().collect();
        order::by_index(Reader::reopen(origin)?, |reader| {
            let mut calls = Calls::new(reader);
            let mut failed = Vec::new();
            while let Some(call) = calls.next_call()? {
                let invoked = call.invoked;
                if call.outcome != Outcome::Fail || !positions.contains(&invoked) {
                    continue;
                }
                // Some clients replace the value with the error.
                let is_replaced = call.error.is_nil()
                    && call.output.name().is_some()
                    && call.output != call.input;
                let error = if is_replaced { call.output } else { call.error };
                let error = (!error.is_nil()).then(|| error.display(call.symbols).to_string());
                let completion = calls.reader().entry()?;
                failed.push(FailedOperation {
                    invoked,
                    line: completion.line,
                    time: completion.time_ns,
                    error,
                });
            }
            Ok(failed)
        })
    }
}
