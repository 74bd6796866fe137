//! How the keys of a run are shared out among Raft groups.

use elle_rs::history::Key;

/// The number of slots. A key is in the slot of its remainder.
pub const SLOTS: usize = 4;
/// The most Raft groups of a cluster: one for each slot.
pub const GROUPS_MAX: u16 = SLOTS as u16;

/// The Raft groups of a cluster, numbered from 1, and the group of each slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sharding {
    pub groups: u16,
    pub slots: [u16; SLOTS],
}

impl Default for Sharding {
    fn default() -> Self {
        Sharding::in_turn(1)
    }
}

impl Sharding {
    /// The groups take turns, so that neighbouring keys are in different ones.
    pub fn in_turn(groups: u16) -> Self {
        let slots = std::array::from_fn(|slot| slot as u16 % groups.max(1) + 1);
        Sharding { groups, slots }
    }

    pub fn group_of(&self, key: Key) -> u16 {
        self.slots[slot_of(key)]
    }
}

pub(crate) fn slot_of(key: Key) -> usize {
    (key % SLOTS as Key) as usize
}

/// What the names of a slot's keys begin with, in a cluster of several groups.
pub fn slot_prefix(slot: usize) -> String {
    format!("kq-{slot}-")
}

/// The name of a key in a cluster of several groups: `kq-3-r-7` for `kq-r-7`. Stores route by ranges, so the slot has to
/// come first. `None` for a word that is no key's name.
pub(crate) fn in_slot(name: &[u8]) -> Option<String> {
    let rest = std::str::from_utf8(name.strip_prefix(b"kq-")?).ok()?;
    let key = rest.split('-').nth(1)?.parse().ok()?;
    Some(slot_prefix(slot_of(key)) + rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_keys_get_a_slot() {
        assert_eq!(in_slot(b"kq-r-7").as_deref(), Some("kq-3-r-7"));
        assert_eq!(in_slot(b"kq-e-6-19").as_deref(), Some("kq-2-e-6-19"));
        assert_eq!((in_slot(b"v7.kq-r-7"), in_slot(b"kq-")), (None, None));
        assert_eq!(Sharding::in_turn(3).slots, [1, 2, 3, 1]);
    }
}
