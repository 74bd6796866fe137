//! Types that describe read errors and truncated histories.

use std::path::PathBuf;
use std::{fmt, io};

use super::escape::Plain;
use crate::history::file;

/// An error from reading a history.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The file cannot be read or decompressed.
    #[error("failed to read {}: {}", Plain(path.display()), Plain(source))]
    Io {
        /// The path of the file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The input is not a valid history.
    #[error("{}:{line}: {}", Plain(path.display()), Plain(reason))]
    Form {
        /// The path of the file.
        path: PathBuf,
        /// The line, counting from 1. For an operation that spans several lines, this is one of them.
        line: u64,
        /// What is wrong with the line.
        reason: String,
    },
    /// An error in a file in keyquake's own format.
    #[error(transparent)]
    Own(#[from] file::ReadError),
}

/// The truncated end of a history, left by a writer that crashed. All entries before it are intact.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Torn {
    pub(super) reason: String,
}

impl fmt::Display for Torn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}
