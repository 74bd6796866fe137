//! The writer registry, which consists of replicated rows `(dek_id, node_id16) → {full_node_id,
//! first_seen_local_epoch, last_seen_local_epoch}` in the state machine.

use super::payload::WriterRow;

/// The key prefix of all registry rows.
pub const PREFIX: &[u8] = b"!encryption|writers|";

/// A registry row's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Writer {
    /// The writer's full node ID.
    pub full_node_id: u64,
    /// The epoch of the writer's first registration.
    pub first_seen: u16,
    /// The epoch of the writer's latest registration.
    pub last_seen: u16,
}

/// The key of a registry row, which identifies a DEK and a writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot {
    /// The ID of the DEK.
    pub dek_id: u32,
    /// The low 16 bits of the writer's full node ID.
    pub node_id: u16,
}

/// Returns the 16 bits of a full node ID that are used in nonces and registry keys.
pub fn node_id(full_node_id: u64) -> u16 {
    full_node_id as u16
}

impl Slot {
    /// Returns the slot in which a registry row is stored.
    pub fn of(row: &WriterRow) -> Self {
        Self {
            dek_id: row.dek_id,
            node_id: node_id(row.full_node_id),
        }
    }

    /// Returns the prefix of the row keys of all writers of a DEK.
    pub fn prefix(dek_id: u32) -> Vec<u8> {
        [PREFIX, &dek_id.to_be_bytes(), b"|"].concat()
    }

    /// Returns the slot's row key in the state machine.
    pub fn key(self) -> Vec<u8> {
        let mut key = Self::prefix(self.dek_id);
        key.extend_from_slice(&self.node_id.to_be_bytes());
        key
    }
}

impl Writer {
    /// Encodes the value for storage.
    pub fn encode(self) -> [u8; 12] {
        let mut value = [0; 12];
        value[..8].copy_from_slice(&self.full_node_id.to_be_bytes());
        value[8..10].copy_from_slice(&self.first_seen.to_be_bytes());
        value[10..].copy_from_slice(&self.last_seen.to_be_bytes());
        value
    }

    /// Decodes a stored value. Returns `None` if it is malformed.
    pub fn decode(value: &[u8]) -> Option<Self> {
        let value: &[u8; 12] = value.try_into().ok()?;
        let (id, epochs) = value.split_first_chunk::<8>()?;
        Some(Self {
            full_node_id: u64::from_be_bytes(*id),
            first_seen: u16::from_be_bytes([epochs[0], epochs[1]]),
            last_seen: u16::from_be_bytes([epochs[2], epochs[3]]),
        })
    }
}

/// The effect of writing a registry row to its slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Registration {
    /// The slot was empty.
    Insert(Writer),
    /// The epoch is higher than the registered one.
    Advance(Writer),
    /// The epoch equals the registered one.
    Same,
    /// The epoch is lower than the registered one.
    Stale(Writer),
    /// Another node has the same 16-bit ID.
    Collision(Writer),
}

/// Classifies a registration against the current contents of its slot.
pub fn register(before: Option<Writer>, row: &WriterRow) -> Registration {
    let Some(writer) = before else {
        return Registration::Insert(Writer {
            full_node_id: row.full_node_id,
            first_seen: row.local_epoch,
            last_seen: row.local_epoch,
        });
    };
    if writer.full_node_id != row.full_node_id {
        return Registration::Collision(writer);
    }
    match row.local_epoch.cmp(&writer.last_seen) {
        std::cmp::Ordering::Greater => Registration::Advance(Writer {
            last_seen: row.local_epoch,
            ..writer
        }),
        std::cmp::Ordering::Equal => Registration::Same,
        std::cmp::Ordering::Less => Registration::Stale(writer),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_layout_and_registration_cases() {
        let row = |full_node_id, local_epoch| WriterRow {
            dek_id: 7,
            full_node_id,
            local_epoch,
        };
        let slot = Slot::of(&row(0x00ab_0102, 3));
        assert_eq!(slot.key(), b"!encryption|writers|\0\0\0\x07|\x01\x02");
        let Registration::Insert(writer) = register(None, &row(0x00ab_0102, 3)) else {
            panic!("an empty slot should accept a row");
        };
        assert_eq!(Writer::decode(&writer.encode()), Some(writer));
        assert_eq!(Writer::decode(&[0; 11]), None);
        let again = |id, epoch| register(Some(writer), &row(id, epoch));
        assert_eq!(again(0x00ab_0102, 3), Registration::Same);
        assert!(matches!(again(0x00ab_0102, 4), Registration::Advance(w) if w.last_seen == 4));
        assert!(matches!(again(0x00ab_0102, 2), Registration::Stale(_)));
        assert!(matches!(again(0x00ac_0102, 9), Registration::Collision(_)));
    }
}
