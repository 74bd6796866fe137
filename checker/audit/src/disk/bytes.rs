//! Bounds-checked parsing of bytes that may be corrupt. Nothing in this module panics on bad input.

/// A parsed value, or a description of the parse error.
pub(super) type Read<T> = Result<T, String>;

/// A forward-only read position in a byte slice.
pub(super) struct Cursor<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Cursor<'a> {
        Cursor { bytes, at: 0 }
    }

    /// Returns the number of bytes consumed so far.
    pub(super) fn at(&self) -> usize {
        self.at
    }

    pub(super) fn is_done(&self) -> bool {
        self.at >= self.bytes.len()
    }

    pub(super) fn rest(&self) -> &'a [u8] {
        self.bytes.get(self.at..).unwrap_or_default()
    }

    pub(super) fn take(&mut self, bytes: usize) -> Read<&'a [u8]> {
        let end = self.at.checked_add(bytes);
        let taken = end
            .and_then(|end| self.bytes.get(self.at..end))
            .ok_or_else(|| format!("unexpected end of data at byte {}", self.at))?;
        self.at += bytes;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Read<[u8; N]> {
        let mut array = [0; N];
        array.copy_from_slice(self.take(N)?);
        Ok(array)
    }

    pub(super) fn byte(&mut self) -> Read<u8> {
        self.array::<1>().map(|[byte]| byte)
    }

    pub(super) fn u16_big(&mut self) -> Read<u16> {
        self.array().map(u16::from_be_bytes)
    }

    pub(super) fn u32_big(&mut self) -> Read<u32> {
        self.array().map(u32::from_be_bytes)
    }

    pub(super) fn u64_big(&mut self) -> Read<u64> {
        self.array().map(u64::from_be_bytes)
    }

    pub(super) fn u16_little(&mut self) -> Read<u16> {
        self.array().map(u16::from_le_bytes)
    }

    pub(super) fn u32_little(&mut self) -> Read<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(super) fn u64_little(&mut self) -> Read<u64> {
        self.array().map(u64::from_le_bytes)
    }

    /// Reads a base-128 varint, least significant group first.
    pub(super) fn varint(&mut self) -> Read<u64> {
        let start = self.at;
        let mut value = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(format!("the varint at byte {start} is too long"))
    }

    /// Reads a varint that must fit in a `usize`.
    pub(super) fn length(&mut self) -> Read<usize> {
        let start = self.at;
        let length = usize::try_from(self.varint()?);
        length.map_err(|_| format!("the length at byte {start} is out of range"))
    }

    /// Reads a length-prefixed byte string.
    pub(super) fn prefixed(&mut self) -> Read<&'a [u8]> {
        let length = self.length()?;
        self.take(length)
    }
}

/// Returns whether a record is a torn write from a power loss or a kill, that is, whether all of its bytes within some
/// sector are zero. `offset` is the record's position in the file. etcd uses the same criterion (`isTornEntry`).
pub(super) fn is_torn(bytes: &[u8], offset: usize) -> bool {
    const SECTOR_BYTES: usize = 512;
    let mut at = 0;
    while at < bytes.len() {
        let end = (at + SECTOR_BYTES - (offset + at) % SECTOR_BYTES).min(bytes.len());
        if bytes[at..end].iter().all(|byte| *byte == 0) {
            return true;
        }
        at = end;
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_varints_and_rejects_truncated_input() {
        let mut cursor = Cursor::new(&[0xac, 0x02, 3, b'a', b'b', b'c', 0x80]);
        assert_eq!(cursor.varint(), Ok(300));
        assert_eq!(cursor.prefixed(), Ok(&b"abc"[..]));
        assert!(cursor.varint().is_err() && cursor.is_done());
        assert!(Cursor::new(&[0xff; 11]).varint().is_err());
        assert!(
            Cursor::new(&[0xff, 0xff, 0xff, 0xff, 0xff, 1])
                .prefixed()
                .is_err()
        );
        assert!(Cursor::new(&[1, 2]).u32_big().is_err());
    }

    #[test]
    fn zeroed_sector_marks_torn_record() {
        let mut record = vec![7; 1500];
        assert!(!is_torn(&record, 100));
        record[412..924].fill(0);
        assert!(
            is_torn(&record, 100),
            "an entire sector in the middle is zeroed"
        );
        assert!(
            !is_torn(&record, 0),
            "the zeros span two sectors but fill neither"
        );
        let mut tail = vec![7; 600];
        tail[512..].fill(0);
        assert!(is_torn(&tail, 0));
    }
}
