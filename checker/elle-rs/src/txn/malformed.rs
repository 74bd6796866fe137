//! The error for events that cannot be paired into transactions.

/// A structural error that prevents the events of a history from being paired into transactions.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// A completion by a process without an open transaction.
    #[error(
        "event {index}: process {process} completes a transaction that it never invoked; the history is incomplete \
         or was recorded incorrectly"
    )]
    NotInvoked {
        /// The index of the completion.
        index: u64,
        /// The process of the completion.
        process: i64,
    },
    /// A process with two open transactions.
    #[error(
        "event {index}: process {process} invokes a transaction while its transaction {open} is still open; a \
         process runs one transaction at a time, so the history was recorded incorrectly"
    )]
    TwoOpen {
        /// The index of the second invocation.
        index: u64,
        /// The process of both invocations.
        process: i64,
        /// The index of the first invocation.
        open: u64,
    },
    /// An `ok` whose request differs from that of the open invocation.
    #[error(
        "event {index}: the completion by process {process} does not match its open transaction {open}; the \
         history was recorded incorrectly"
    )]
    OtherAction {
        /// The index of the completion.
        index: u64,
        /// The process of the completion.
        process: i64,
        /// The index of the invocation.
        open: u64,
    },
    /// The history has more events or steps than the checkers support.
    #[error(
        "the history is too long (event or step number {reached} exceeds the limit); check only part of it"
    )]
    TooLong {
        /// The index or number of steps at which the limit was reached.
        reached: u64,
    },
}
