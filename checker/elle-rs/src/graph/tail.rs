//! Connects many readers to many writers with read-write edges. Routing the edges through a helper node avoids creating
//! one for each pair.

use super::Kinds;
use crate::txn::store::{Id, NONE};

/// Emits read-write edges from every transaction in `full_readers` (sorted) to every transaction in `unread`, whose
/// writes those readers missed. The edges pass through the node `helper` unless it is `NONE`.
pub(crate) fn tail(
    helper: u32,
    full_readers: &[Id],
    unread: &[Id],
    give: &mut impl FnMut(u32, u32, Kinds),
) {
    if helper == NONE {
        for &reader in full_readers {
            for &writer in unread {
                give(reader, writer, Kinds::RW);
            }
        }
        return;
    }
    // A transaction that is both a reader and a writer would get a false cycle to itself through the helper node, so it
    // gets direct edges instead. Any two such transactions form a lost update. One cycle is enough to report that, so
    // only consecutive ones are connected to each other, rather than all pairs.
    let mut writers: Vec<Id> = unread.to_vec();
    writers.sort_unstable();
    let writes = |id: &Id| writers.binary_search(id).is_ok();
    let both: Vec<Id> = full_readers.iter().copied().filter(writes).collect();
    for &reader in full_readers.iter().filter(|id| !writes(id)) {
        give(reader, helper, Kinds::RW);
    }
    for &writer in unread {
        give(helper, writer, Kinds::TAIL);
    }
    if let Some(&first) = both.first() {
        for &writer in unread
            .iter()
            .filter(|id| both[1..].binary_search(id).is_err())
        {
            give(first, writer, Kinds::RW);
        }
    }
    for pair in both.windows(2) {
        give(pair[0], pair[1], Kinds::RW);
        give(pair[1], pair[0], Kinds::RW);
    }
}
