//! The table definitions of a registry file, and its internal error type.

use redb::TableDefinition;

/// Metadata about the file, under the keys `format` and `pairs`.
pub(super) const ABOUT: TableDefinition<&str, u64> = TableDefinition::new("about");
/// Maps a key's fingerprint to its number in this registry and its key ID.
pub(super) const KEYS: TableDefinition<&[u8], (u32, u32)> = TableDefinition::new("keys");
/// Maps a source number to its run, node, kind of location and file path.
pub(super) const SOURCES: TableDefinition<u32, SourceFields> = TableDefinition::new("sources");
/// The inverse of [`SOURCES`].
pub(super) const SOURCE_NUMBERS: TableDefinition<SourceFields, u32> =
    TableDefinition::new("source-numbers");
/// The (key, nonce) pairs, grouped into rows of adjacent counter values as described in the `block` module.
pub(super) const ROWS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("rows");
/// The reused (key, nonce) pairs, each identified by its row key and slot.
pub(super) const REUSED: TableDefinition<&[u8], ()> = TableDefinition::new("reused");

/// Where an envelope was found: the run, the node, the kind of location and the file's path.
type SourceFields = (&'static str, &'static str, &'static str, &'static str);

/// A registry error to which the file's path has not yet been attached.
pub(super) enum RegistryFailure {
    Database(Box<redb::Error>),
    Damaged(String),
}

impl<E: Into<redb::Error>> From<E> for RegistryFailure {
    fn from(error: E) -> RegistryFailure {
        RegistryFailure::Database(Box::new(error.into()))
    }
}
