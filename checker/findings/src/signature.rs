//! The signature of a bug, which is the same for every run, node and host.

use std::fmt;

use keyquake_record::stable_hash;
use serde::{Deserialize, Serialize};

/// The version of the rules that assign signatures. Ledgers and known-findings files store it, because an ID from an
/// earlier version may cover what are now several findings. Data without a version has version 0. Version 2
/// has the signatures of version 1, except that it splits the catch-all ones by the store's error.
pub const ID_VERSION: u32 = 2;

/// The alphabet of IDs, which omits characters that are easily confused.
const ALPHABET: &[u8; 32] = b"0123456789abcdefghjkmnpqrstvwxyz";

/// The string that identifies a bug and from which its ID is derived, such as `clients: old answers of followers`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Signature(String);

impl Signature {
    pub fn new(text: impl Into<String>) -> Signature {
        Signature(text.into())
    }

    /// Prefixes a signature with the name of a store, if one is given.
    pub(crate) fn of_store(store: Option<&str>, text: &str) -> Signature {
        Signature(store.map_or_else(|| text.to_owned(), |store| format!("{store}, {text}")))
    }

    /// Returns the short ID, such as `F-3k9q`, which is the same on every host.
    pub fn id(&self) -> String {
        let mut hash = stable_hash(self.0.as_bytes());
        let chars = (0..4).map(|_| {
            let ch = ALPHABET[(hash % 32) as usize];
            hash /= 32;
            char::from(ch)
        });
        format!("F-{}", chars.collect::<String>())
    }
}

impl fmt::Display for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_is_stable() {
        assert_eq!(Signature::new("clients: lost").id(), "F-p5ge");
    }
}
