//! The steps that test the life of a store file's key. They are forms of `roll` and `crash-points`.

use std::time::Duration;

use async_trait::async_trait;
use keyquake_cluster::NodeSpec;
use keyquake_nemesis::{PlannedFault, Target};
use keyquake_rollout::KekFile;
use toml::Table;

/// The operations on a node's key that a store file allows.
#[async_trait]
pub trait KeyRequests: Send + Sync {
    fn has(&self, step: KeyStep) -> bool;

    /// Returns how long a node that has its key may take to serve.
    fn recovery_bound(&self) -> Duration;

    /// Returns the spec for starting a node with no other key than this one. The own key of a node without encryption is
    /// the first.
    fn with_key(&self, node: &NodeSpec, key: KekFile) -> Result<NodeSpec, String>;

    /// Sets the key with which the hooks unlock the nodes that start from now on.
    fn unlock_with(&self, key: KekFile);

    /// Re-encrypts a node's data with its current key, if the store has a request for that and an earlier key.
    async fn reencrypt(&self, node: &NodeSpec) -> Result<(), String>;

    /// Removes all files of a node that is down.
    fn wipe(&self, node: &NodeSpec) -> Result<(), String>;
}

/// The variants are in the order of a key's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyStep {
    CrashInFirstStart,
    Enable,
    CrashInStart,
    WrongKey,
    NoKey,
    CrashInReencryption,
    DropOldKey,
}

impl KeyStep {
    pub const ALL: [KeyStep; 7] = [
        Self::CrashInFirstStart,
        Self::Enable,
        Self::CrashInStart,
        Self::WrongKey,
        Self::NoKey,
        Self::CrashInReencryption,
        Self::DropOldKey,
    ];

    /// Returns the step of an entry in the plan of a store file.
    pub fn of(entry: &PlannedFault) -> Option<KeyStep> {
        KeyStep::ALL.into_iter().find(|step| {
            let kind = if step.is_crash() {
                "crash-points"
            } else {
                "roll"
            };
            entry.kind.name == kind && entry.details == step.details()
        })
    }

    pub(crate) fn details(self) -> Table {
        let (field, value) = match self {
            Self::CrashInFirstStart => ("during", "first-start"),
            Self::CrashInStart => ("during", "start"),
            Self::CrashInReencryption => ("during", "reencrypt"),
            Self::Enable => ("encryption", "on"),
            Self::WrongKey => ("kek", "foreign"),
            Self::NoKey => ("kek", "absent"),
            Self::DropOldKey => ("kek", "own"),
        };
        Table::from_iter([(field.to_owned(), value.into())])
    }

    pub fn is_crash(self) -> bool {
        use KeyStep::{CrashInFirstStart, CrashInReencryption, CrashInStart};
        [CrashInFirstStart, CrashInStart, CrashInReencryption].contains(&self)
    }

    pub fn follows_rotation(self) -> bool {
        matches!(self, Self::CrashInReencryption | Self::DropOldKey)
    }

    /// Returns the time that a schedule reserves for the step, and for some writes after it.
    pub fn usual_time(self, recovery_bound: Duration) -> Duration {
        let restart = Duration::from_secs(2) + recovery_bound / 3;
        match self {
            Self::CrashInFirstStart => Duration::from_millis(200),
            // A node that stays up is watched for the whole bound.
            Self::WrongKey | Self::NoKey => restart + recovery_bound,
            _ => restart,
        }
    }

    pub fn title(self) -> &'static str {
        match self {
            Self::CrashInFirstStart => "Crashes during the first start",
            Self::Enable => "Encryption enabled on existing data",
            Self::CrashInStart => "Crashes during a start with keys",
            Self::WrongKey => "Start with the wrong key",
            Self::NoKey => "Start without the key",
            Self::CrashInReencryption => "Crashes during re-encryption",
            Self::DropOldKey => "Start without the old key after a rotation",
        }
    }

    /// Returns what a store file must have for this step.
    pub fn needs(self) -> &'static str {
        match self {
            Self::CrashInFirstStart => {
                "encryption without [[init]], because a crash could leave that half done"
            }
            Self::Enable => "`encrypts-existing-data = true` and {key} in `text`, in [encryption]",
            Self::CrashInStart => "[encryption]",
            Self::WrongKey | Self::NoKey => {
                "{key} in `text` of [encryption], or one of its `secrets` in [after-start]"
            }
            Self::CrashInReencryption => {
                "`reencrypt = { command = […] }` in [encryption], and a key that rotates"
            }
            Self::DropOldKey => {
                "{key} and {previous-key} in `text` of [encryption], and no `rotate`"
            }
        }
    }

    /// Rejects an entry of this step that the store does not support.
    pub(super) fn check(self, entry: &PlannedFault, supported: &[KeyStep]) -> Result<(), String> {
        if !supported.contains(&self) {
            return Err(format!("the store file needs {}", self.needs()));
        }
        match self.is_crash() {
            // The other nodes would hide the loss of one node's data.
            false if entry.target != Target::All => Err("its target must be \"all\"".to_owned()),
            true if self == Self::CrashInFirstStart && entry.target.named().len() != 1 => {
                Err("its target must be a node, because a new cluster has no leader".to_owned())
            }
            _ => Ok(()),
        }
    }
}
