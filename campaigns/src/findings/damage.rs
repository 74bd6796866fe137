//! How much damage a finding did. An acceptance or a waiver covers that damage, and nothing worse.

use keyquake_findings::FindingOccurrence;
use serde::{Deserialize, Serialize};

/// The extent of one bug varies between trials, so an entry covers this multiple of it, and at least [`EXTENT_MIN`].
const EXTENT_FACTOR: u64 = 3;
const EXTENT_MIN: u64 = 10;

/// Ordered from mild to severe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Damage {
    /// The number of affected locations, writes or keys, or the seconds of an outage.
    Extent(u64),
    /// A process failed, or an outage never ended.
    Fatal,
}

impl Damage {
    pub fn of(occurrence: &FindingOccurrence) -> Damage {
        let violations = &occurrence.violations;
        if violations.iter().any(|one| one.is_fatal) {
            return Damage::Fatal;
        }
        Damage::Extent(
            violations
                .iter()
                .map(|one| one.extent)
                .fold(0, u64::saturating_add),
        )
    }

    /// Converts the keys `fatal` and `extent` of an entry.
    pub fn from_keys(is_fatal: bool, extent: Option<u64>) -> Option<Damage> {
        if is_fatal {
            Some(Damage::Fatal)
        } else {
            extent.map(Damage::Extent)
        }
    }

    pub fn to_keys(damage: Option<Damage>) -> (bool, Option<u64>) {
        match damage {
            Some(Damage::Extent(extent)) => (false, Some(extent)),
            other => (other.is_some(), None),
        }
    }

    /// Returns whether an entry that records `accepted` covers this damage. One that records nothing covers all but an
    /// outage that never ends, which has the ID of a short one.
    pub fn is_covered(self, accepted: Option<Damage>, is_timing_related: bool) -> bool {
        match accepted {
            None => self != Damage::Fatal || !is_timing_related,
            Some(Damage::Extent(extent)) => {
                self <= Damage::Extent(extent.saturating_mul(EXTENT_FACTOR).max(EXTENT_MIN))
            }
            Some(Damage::Fatal) => true,
        }
    }

    /// Explains why an entry does not cover this damage.
    pub fn describe_excess(self, accepted: Option<Damage>) -> String {
        match (accepted, self) {
            (Some(Damage::Extent(old)), Damage::Extent(new)) => {
                format!("accepted with an extent of {old}; now seen with {new}")
            }
            _ => "accepted only if the store recovers; now it did not".to_owned(),
        }
    }
}
