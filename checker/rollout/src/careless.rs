//! What a careless client puts into a request: an epoch that is not its node's, or a key that no
//! replica could take.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::call::Call;

/// The epoch that a request names in place of the one that its node is registered with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(
    untagged,
    expecting = "an epoch is a number, or `lower`, `higher` or `highest`"
)]
pub enum EpochChoice {
    Number(u32),
    /// An epoch next to the registered one, or the last.
    Relative(RelativeEpoch),
}

/// An epoch beside the registered one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RelativeEpoch {
    /// `lower`: the epoch before the registered one, or 0.
    Lower,
    /// `higher`: the epoch after the registered one.
    Higher,
    /// `highest`: 0xFFFF, after which there is none.
    Highest,
}

impl EpochChoice {
    pub const LOWER: EpochChoice = EpochChoice::Relative(RelativeEpoch::Lower);
    pub const HIGHER: EpochChoice = EpochChoice::Relative(RelativeEpoch::Higher);
    pub const HIGHEST: EpochChoice = EpochChoice::Relative(RelativeEpoch::Highest);

    /// The epoch itself, for a node that is registered with `registered`.
    pub const fn beside(self, registered: u32) -> u32 {
        match self {
            EpochChoice::Number(epoch) => epoch,
            EpochChoice::Relative(RelativeEpoch::Lower) => registered.saturating_sub(1),
            EpochChoice::Relative(RelativeEpoch::Higher) => registered.saturating_add(1),
            EpochChoice::Relative(RelativeEpoch::Highest) => u16::MAX as u32,
        }
    }

    /// Whether the number has more than the 16 bits of an epoch.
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

/// What is wrong with a request, so that no replica could apply it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mistake {
    /// `used-key-id`: the new key has the id of one that there is.
    UsedKeyId,
    /// `foreign-kek`: new keys are wrapped under another cluster's KEK, and don't open.
    ForeignKek,
    /// `later-epoch`: a bootstrap registers the members at epoch 1, which none of them has.
    LaterEpoch,
}

impl Mistake {
    pub const ALL: [Mistake; 3] = [Mistake::UsedKeyId, Mistake::ForeignKek, Mistake::LaterEpoch];

    /// The name, as plans spell it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Mistake::UsedKeyId => "used-key-id",
            Mistake::ForeignKek => "foreign-kek",
            Mistake::LaterEpoch => "later-epoch",
        }
    }

    /// Whether a request of this call can have it.
    pub const fn fits(self, call: Call) -> bool {
        let rotates = matches!(call, Call::RotateStorage | Call::RotateRaft);
        match self {
            Mistake::UsedKeyId => rotates,
            Mistake::ForeignKek => rotates || matches!(call, Call::Bootstrap),
            Mistake::LaterEpoch => matches!(call, Call::Bootstrap),
        }
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
