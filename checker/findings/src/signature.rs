//! The name of a bug, which is the same for every run, node and machine.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::stable_hash::stable_hash;

/// The letters of an id, without those that look alike.
const LETTERS: &[u8; 32] = b"0123456789abcdefghjkmnpqrstvwxyz";

/// The key of a bug, from which its ID is derived: `clients: old answers of followers`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Signature(String);

impl Signature {
    pub fn new(words: impl Into<String>) -> Signature {
        Signature(words.into())
    }

    /// The short id, which is the same on every machine: `F-3k9q`.
    pub fn id(&self) -> String {
        let mut hash = stable_hash(self.0.as_bytes());
        let letters = (0..4).map(|_| {
            let letter = LETTERS[(hash % 32) as usize];
            hash /= 32;
            char::from(letter)
        });
        format!("F-{}", letters.collect::<String>())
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
    fn an_id_stays_for_ever() {
        assert_eq!(Signature::new("clients: lost").id(), "F-p5ge");
    }
}
