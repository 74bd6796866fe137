//! Distributes the keys of a run across Raft groups.

use elle_rs::history::Key;

/// The number of slots, which are the units in which keys are assigned to Raft groups. A key's slot is the key modulo
/// this number.
pub const SLOTS: usize = 4;
/// The maximum number of Raft groups in a cluster, which is one per slot.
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
    /// Assigns slots to groups round-robin, so that adjacent keys are in different groups.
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

/// Returns the prefix of a slot's key names in a cluster with several groups.
pub fn slot_prefix(slot: usize) -> String {
    format!("kq-{slot}-")
}

/// Returns a key's name in a cluster with several groups, such as `kq-3-r-7` for `kq-r-7`. The slot comes first
/// because stores route by range. Returns `None` if `name` is not a key name.
pub(crate) fn in_slot(name: &[u8]) -> Option<String> {
    let rest = std::str::from_utf8(name.strip_prefix(b"kq-")?).ok()?;
    let key = rest.split('-').nth(1)?.parse().ok()?;
    Some(slot_prefix(slot_of(key)) + rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_key_names_get_slot_prefix() {
        assert_eq!(in_slot(b"kq-r-7").as_deref(), Some("kq-3-r-7"));
        assert_eq!(in_slot(b"kq-e-6-19").as_deref(), Some("kq-2-e-6-19"));
        assert_eq!((in_slot(b"v7.kq-r-7"), in_slot(b"kq-")), (None, None));
        assert_eq!(Sharding::in_turn(3).slots, [1, 2, 3, 1]);
    }
}
