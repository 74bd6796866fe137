//! Errors for histories that cannot be checked against a workload.

use crate::history::stream::{Plain, ReadError};

/// An error that prevents a history from being checked.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WorkloadError {
    /// The history cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// An operation does not fit the model.
    #[error("line {line}: {}", Plain(reason))]
    #[non_exhaustive]
    NotOfModel {
        /// The line of the invocation, or 0 if the format has no lines.
        line: u64,
        /// Why the operation does not fit.
        reason: String,
    },
}
