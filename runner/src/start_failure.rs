//! The ways in which a store can fail before the workloads start.

use std::fmt;

use keyquake_operator::Call;

/// The cause of a [`RunError`](crate::RunError) for which the store is responsible.
#[derive(Clone, Debug)]
pub enum StartFailure {
    /// A node exited. `log_line` is the line of its log that explains why.
    Exit {
        message: String,
        log_line: Option<String>,
    },
    /// The store rejected a call that the plan's encryption level requires.
    Rejected { message: String, call: Call },
}

impl fmt::Display for StartFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Exit { message, .. } | Self::Rejected { message, .. }) = self;
        f.write_str(message)
    }
}

impl std::error::Error for StartFailure {}
