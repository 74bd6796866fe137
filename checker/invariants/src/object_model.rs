//! The models of the `OBJ` invariant.

use crate::names::named_enum;

named_enum! {
    /// Selects the checker for a workload that records its own history.
    ObjectModel {
        Bank = "bank",
        Commands = "commands",
        Counter = "counter",
        Deletion = "deletion",
        LateReads = "late-reads",
        ListAppend = "list-append",
        LongFork = "long-fork",
        Rmw = "rmw",
        Set = "set",
        VisibilityQueue = "visibility-queue",
    }
}
