//! The encryption level of a cluster at the start of the workloads.

use std::fmt;

use clap::ValueEnum;
use keyquake_operator::Call;
use keyquake_systems::SystemName;
use serde::{Deserialize, Serialize};

/// The encryption level of a cluster when the workloads start.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    ValueEnum,
)]
#[serde(rename_all = "kebab-case")]
pub enum Encryption {
    /// No keys
    #[default]
    Off,
    /// Nodes have encryption flags and initial keys, but data is still plaintext
    Keys,
    /// Values are encrypted on disk
    Storage,
    /// Raft log entries are encrypted too
    Raft,
}

impl Encryption {
    /// Returns this level, or `storage` instead of `off` if the store cannot run without encryption.
    #[must_use]
    pub fn for_store(self, system: SystemName) -> Encryption {
        match self {
            Encryption::Off if keyquake_systems::facts(system).always_encrypts => {
                Encryption::Storage
            }
            level => level,
        }
    }

    /// Returns the admin calls that take a new cluster to this encryption level, in order.
    pub fn changes(self) -> &'static [Call] {
        const ALL: [Call; 3] = [
            Call::Bootstrap,
            Call::EnableStorageEnvelope,
            Call::EnableRaftEnvelope,
        ];
        &ALL[..self as usize]
    }
}

impl fmt::Display for Encryption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Encryption::Off => "off",
            Encryption::Keys => "keys",
            Encryption::Storage => "storage",
            Encryption::Raft => "raft",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_level_adds_one_change() {
        assert_eq!(Encryption::Off.changes(), []);
        assert_eq!(Encryption::Keys.changes(), [Call::Bootstrap]);
        assert_eq!(Encryption::Raft.changes().len(), 3);
        for level in Encryption::value_variants() {
            let name = level.to_possible_value().expect("none is hidden");
            assert_eq!(name.get_name(), level.to_string());
        }
    }
}
