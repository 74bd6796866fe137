//! The errors that a request can deliberately contain: a wrong epoch, or a key that no replica could accept.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::call::Call;

/// The epoch that a request specifies instead of the node's registered epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(
    untagged,
    expecting = "an epoch must be a number, `lower`, `higher` or `highest`"
)]
pub enum EpochChoice {
    Number(u32),
    /// An epoch adjacent to the registered epoch, or the maximum epoch.
    Relative(RelativeEpoch),
}

/// An epoch that is chosen relative to the registered epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RelativeEpoch {
    /// `lower`: the registered epoch minus one, or 0.
    Lower,
    /// `higher`: the registered epoch plus one.
    Higher,
    /// `highest`: 0xFFFF, the maximum epoch.
    Highest,
}

impl EpochChoice {
    pub const LOWER: EpochChoice = EpochChoice::Relative(RelativeEpoch::Lower);
    pub const HIGHER: EpochChoice = EpochChoice::Relative(RelativeEpoch::Higher);
    pub const HIGHEST: EpochChoice = EpochChoice::Relative(RelativeEpoch::Highest);

    /// Returns the epoch number for a node whose registered epoch is `registered`.
    pub const fn beside(self, registered: u32) -> u32 {
        match self {
            EpochChoice::Number(epoch) => epoch,
            EpochChoice::Relative(RelativeEpoch::Lower) => registered.saturating_sub(1),
            EpochChoice::Relative(RelativeEpoch::Higher) => registered.saturating_add(1),
            EpochChoice::Relative(RelativeEpoch::Highest) => u16::MAX as u32,
        }
    }

    /// Returns whether the number exceeds the 16 bits of an epoch.
    pub(crate) const fn is_too_wide(self) -> bool {
        matches!(self, EpochChoice::Number(epoch) if epoch > u16::MAX as u32)
    }
}

impl From<u32> for EpochChoice {
    fn from(epoch: u32) -> Self {
        EpochChoice::Number(epoch)
    }
}

impl fmt::Display for EpochChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EpochChoice::Number(epoch) => write!(f, "epoch {epoch}"),
            EpochChoice::Relative(RelativeEpoch::Lower) => f.write_str("with a lower epoch"),
            EpochChoice::Relative(RelativeEpoch::Higher) => f.write_str("with a higher epoch"),
            EpochChoice::Relative(RelativeEpoch::Highest) => f.write_str("with the highest epoch"),
        }
    }
}

/// An error in a request that would prevent every replica from applying it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mistake {
    /// `used-key-id`: the new key reuses the ID of an existing key.
    UsedKeyId,
    /// `foreign-kek`: the new keys are wrapped with another cluster's KEK and can't be decrypted.
    ForeignKek,
    /// `later-epoch`: a bootstrap registers the members at epoch 1, which none of them has reached.
    LaterEpoch,
    /// `active-key`: the key to retire is the active one.
    ActiveKey,
    /// `unknown-key`: the key to retire does not exist.
    UnknownKey,
}

impl Mistake {
    pub const ALL: [Mistake; 5] = [
        Mistake::UsedKeyId,
        Mistake::ForeignKek,
        Mistake::LaterEpoch,
        Mistake::ActiveKey,
        Mistake::UnknownKey,
    ];

    /// Returns the name used in plans.
    pub const fn as_str(self) -> &'static str {
        match self {
            Mistake::UsedKeyId => "used-key-id",
            Mistake::ForeignKek => "foreign-kek",
            Mistake::LaterEpoch => "later-epoch",
            Mistake::ActiveKey => "active-key",
            Mistake::UnknownKey => "unknown-key",
        }
    }

    /// Returns whether a request for `call` can contain this mistake.
    pub const fn fits(self, call: Call) -> bool {
        let rotates = matches!(call, Call::RotateStorage | Call::RotateRaft);
        match self {
            Mistake::UsedKeyId => rotates,
            Mistake::ForeignKek => rotates || matches!(call, Call::Bootstrap),
            Mistake::LaterEpoch => matches!(call, Call::Bootstrap),
            Mistake::ActiveKey | Mistake::UnknownKey => call.retires(),
        }
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
