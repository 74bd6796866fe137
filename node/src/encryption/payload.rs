//! The log format of encryption entries, which matches elastickv's: `0x03` is a registration, `0x04` a bootstrap and
//! `0x05` the rotation family (rotations, cutovers, rewraps and retirements). All integers are big-endian.

use bytes::{Buf, BufMut, Bytes};
use thiserror::Error;

use crate::release::Release;

/// Opcode of a registration.
pub const REGISTER: u8 = 0x03;
/// Opcode of a bootstrap.
pub const BOOTSTRAP: u8 = 0x04;
/// Opcode shared by rotations, cutovers, rewraps and retirements.
pub const ROTATION: u8 = 0x05;

const VERSION: u8 = 0x01;
const ROTATE_DEK: u8 = 0x01;
const REWRAP_DEKS: u8 = 0x02;
const RETIRE_DEK: u8 = 0x03;
const ENABLE_STORAGE: u8 = 0x04;
const ENABLE_RAFT: u8 = 0x05;
/// The maximum number of registry rows in a bootstrap.
pub const ROWS_MAX: usize = 16_384;

/// What a DEK encrypts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Purpose {
    /// Values in the state database.
    Storage,
    /// Proposal payloads in the Raft log.
    Raft,
}

/// A writer registry row as it appears in a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriterRow {
    /// The key that the writer encrypts with.
    pub dek_id: u32,
    /// The FNV-1a 64 hash of the writer's Raft ID.
    pub full_node_id: u64,
    /// The epoch that the writer encrypts with.
    pub local_epoch: u16,
}

/// An encryption entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyEntry {
    /// Registers the epoch that a writer will encrypt with.
    Register(WriterRow),
    /// Installs the first two DEKs and registry rows for every member.
    Bootstrap {
        /// The storage key's ID and wrapped bytes.
        storage: (u32, Bytes),
        /// The Raft key's ID and wrapped bytes.
        raft: (u32, Bytes),
        /// The registry rows of all members.
        rows: Vec<WriterRow>,
    },
    /// Installs a new active DEK.
    Rotate {
        /// The purpose of the key.
        purpose: Purpose,
        /// The wrapped key. Its ID is in `row`.
        wrapped: Bytes,
        /// The proposer's registry row for the new key.
        row: WriterRow,
    },
    /// Enables storage encryption (phase 1), so that stored values are encrypted.
    EnableStorage {
        /// The proposer's registry row for the active storage key.
        row: WriterRow,
    },
    /// Enables Raft log encryption (phase 2), so that all later log entries are encrypted.
    EnableRaft {
        /// The proposer's registry row for the active Raft key.
        row: WriterRow,
    },
    /// Replaces the wrapped bytes of keys, which are listed by ID.
    Rewrap(Vec<(u32, Bytes)>),
    /// Removes the key with this ID and its registry rows.
    Retire(u32),
}

/// An error decoding an encryption entry.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum KeyEntryError {
    /// The entry is truncated or has trailing bytes.
    #[error("entry 0x{0:02x} is truncated or too long")]
    Length(u8),
    /// The entry has a version, sub-tag or purpose from a later release.
    #[error("entry 0x{opcode:02x} has unknown {what} 0x{value:02x}")]
    Unknown {
        /// The entry's opcode.
        opcode: u8,
        /// The name of the field with the unknown value.
        what: &'static str,
        /// The unknown value.
        value: u8,
    },
}

impl KeyEntry {
    /// Returns the first release that can apply this entry.
    pub fn stage(&self) -> Release {
        match self {
            KeyEntry::Register(_) => Release::Stage6A,
            KeyEntry::Bootstrap { .. } | KeyEntry::Rotate { .. } => Release::Stage6B,
            KeyEntry::EnableStorage { .. } => Release::Stage6D,
            KeyEntry::EnableRaft { .. } => Release::Stage6E,
            KeyEntry::Rewrap(_) | KeyEntry::Retire(_) => Release::Stage9,
        }
    }

    /// Encodes the entry as a log payload that starts with the opcode.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            KeyEntry::Register(row) => {
                out.extend_from_slice(&[REGISTER, VERSION]);
                put_row(&mut out, row);
            }
            KeyEntry::Bootstrap {
                storage,
                raft,
                rows,
            } => {
                out.extend_from_slice(&[BOOTSTRAP, VERSION]);
                for (id, wrapped) in [storage, raft] {
                    out.put_u32(*id);
                    put_bytes(&mut out, wrapped);
                }
                out.put_u32(rows.len() as u32);
                for row in rows {
                    put_row(&mut out, row);
                }
            }
            KeyEntry::Rotate {
                purpose,
                wrapped,
                row,
            } => put_rotation(&mut out, ROTATE_DEK, *purpose, wrapped, row),
            KeyEntry::EnableStorage { row } => {
                put_rotation(&mut out, ENABLE_STORAGE, Purpose::Storage, &[], row);
            }
            KeyEntry::EnableRaft { row } => {
                put_rotation(&mut out, ENABLE_RAFT, Purpose::Raft, &[], row);
            }
            KeyEntry::Rewrap(keys) => {
                out.extend_from_slice(&[ROTATION, VERSION, REWRAP_DEKS]);
                out.put_u32(keys.len() as u32);
                for (id, wrapped) in keys {
                    out.put_u32(*id);
                    put_bytes(&mut out, wrapped);
                }
            }
            KeyEntry::Retire(id) => {
                out.extend_from_slice(&[ROTATION, VERSION, RETIRE_DEK]);
                out.put_u32(*id);
            }
        }
        out
    }

    /// Decodes a payload that starts with one of the three opcodes.
    ///
    /// # Errors
    /// See [`KeyEntryError`].
    pub fn decode(payload: &[u8]) -> Result<Self, KeyEntryError> {
        let opcode = payload.first().copied().unwrap_or(0);
        let mut reader = Reader {
            opcode,
            rest: payload.get(1..).unwrap_or_default(),
        };
        let unknown = |what, value| KeyEntryError::Unknown {
            opcode,
            what,
            value,
        };
        match reader.u8()? {
            VERSION => {}
            version => return Err(unknown("version", version)),
        }
        let entry = match opcode {
            REGISTER => KeyEntry::Register(reader.row()?),
            BOOTSTRAP => reader.bootstrap()?,
            ROTATION => match reader.u8()? {
                REWRAP_DEKS => reader.rewrap()?,
                RETIRE_DEK => KeyEntry::Retire(reader.u32()?),
                tag => reader.rotation(tag)?,
            },
            other => return Err(unknown("opcode", other)),
        };
        if reader.rest.is_empty() {
            Ok(entry)
        } else {
            Err(KeyEntryError::Length(opcode))
        }
    }
}

fn put_row(out: &mut Vec<u8>, row: &WriterRow) {
    out.put_u32(row.dek_id);
    out.put_u64(row.full_node_id);
    out.put_u16(row.local_epoch);
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32(bytes.len() as u32);
    out.extend_from_slice(bytes);
}

fn put_rotation(out: &mut Vec<u8>, tag: u8, purpose: Purpose, wrapped: &[u8], row: &WriterRow) {
    out.extend_from_slice(&[ROTATION, VERSION, tag]);
    out.put_u32(row.dek_id);
    out.put_u8(match purpose {
        Purpose::Storage => 1,
        Purpose::Raft => 2,
    });
    put_bytes(out, wrapped);
    put_row(out, row);
}

struct Reader<'a> {
    opcode: u8,
    rest: &'a [u8],
}

impl Reader<'_> {
    fn need(&self, bytes: usize) -> Result<(), KeyEntryError> {
        if self.rest.len() < bytes {
            return Err(KeyEntryError::Length(self.opcode));
        }
        Ok(())
    }

    fn u8(&mut self) -> Result<u8, KeyEntryError> {
        self.need(1)?;
        Ok(self.rest.get_u8())
    }

    fn u32(&mut self) -> Result<u32, KeyEntryError> {
        self.need(4)?;
        Ok(self.rest.get_u32())
    }

    fn bytes(&mut self) -> Result<Bytes, KeyEntryError> {
        let length = self.u32()? as usize;
        self.need(length)?;
        Ok(self.rest.copy_to_bytes(length))
    }

    fn row(&mut self) -> Result<WriterRow, KeyEntryError> {
        self.need(14)?;
        Ok(WriterRow {
            dek_id: self.rest.get_u32(),
            full_node_id: self.rest.get_u64(),
            local_epoch: self.rest.get_u16(),
        })
    }

    fn rotation(&mut self, tag: u8) -> Result<KeyEntry, KeyEntryError> {
        let unknown = |what, value| KeyEntryError::Unknown {
            opcode: ROTATION,
            what,
            value,
        };
        let dek_id = self.u32()?;
        let purpose = match self.u8()? {
            1 => Purpose::Storage,
            2 => Purpose::Raft,
            other => return Err(unknown("purpose", other)),
        };
        let wrapped = self.bytes()?;
        let row = self.row()?;
        if row.dek_id != dek_id {
            return Err(KeyEntryError::Length(ROTATION));
        }
        match tag {
            ROTATE_DEK => Ok(KeyEntry::Rotate {
                purpose,
                wrapped,
                row,
            }),
            ENABLE_STORAGE => Ok(KeyEntry::EnableStorage { row }),
            ENABLE_RAFT => Ok(KeyEntry::EnableRaft { row }),
            other => Err(unknown("sub-tag", other)),
        }
    }

    fn rewrap(&mut self) -> Result<KeyEntry, KeyEntryError> {
        let keys = (0..self.u32()?).map(|_| Ok((self.u32()?, self.bytes()?)));
        keys.collect::<Result<_, _>>().map(KeyEntry::Rewrap)
    }

    fn bootstrap(&mut self) -> Result<KeyEntry, KeyEntryError> {
        let storage = (self.u32()?, self.bytes()?);
        let raft = (self.u32()?, self.bytes()?);
        let count = self.u32()? as usize;
        if count > ROWS_MAX {
            return Err(KeyEntryError::Length(self.opcode));
        }
        let rows = (0..count).map(|_| self.row()).collect::<Result<_, _>>()?;
        Ok(KeyEntry::Bootstrap {
            storage,
            raft,
            rows,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROW: WriterRow = WriterRow {
        dek_id: 0x0102_0304,
        full_node_id: 0x1112_1314_1516_1718,
        local_epoch: 0x2122,
    };

    #[test]
    fn entries_round_trip_and_reject_wrong_length() {
        let wrapped = Bytes::from_static(&[5; 60]);
        let entries = [
            KeyEntry::Register(ROW),
            KeyEntry::Bootstrap {
                storage: (1, wrapped.clone()),
                raft: (2, wrapped.clone()),
                rows: vec![ROW, ROW],
            },
            KeyEntry::Rotate {
                purpose: Purpose::Raft,
                wrapped,
                row: ROW,
            },
            KeyEntry::EnableStorage { row: ROW },
            KeyEntry::EnableRaft { row: ROW },
        ];
        for entry in entries {
            let bytes = entry.encode();
            assert_eq!(KeyEntry::decode(&bytes).as_ref(), Ok(&entry));
            for end in 0..bytes.len() {
                assert!(KeyEntry::decode(&bytes[..end]).is_err());
            }
            assert!(KeyEntry::decode(&[&bytes[..], &[0]].concat()).is_err());
        }
    }

    #[test]
    fn registration_has_documented_layout() {
        let bytes = KeyEntry::Register(ROW).encode();
        assert_eq!(bytes.len(), 16);
        assert_eq!(bytes[..6], [3, 1, 1, 2, 3, 4]);
        assert_eq!(bytes[14..], [0x21, 0x22]);
    }
}
