//! Parses the flat MessagePack maps in which HashiCorp's Raft library stores its log entries.

use std::collections::BTreeMap;

use super::bytes::{Cursor, Read};

/// Returns the bytes of each field by name. Integers are big-endian, and nil is empty.
pub(super) fn fields(bytes: &[u8]) -> Read<BTreeMap<&[u8], &[u8]>> {
    let mut cursor = Cursor::new(bytes);
    let tag @ 0x80..=0x8f = cursor.byte()? else {
        return Err("it is not a MessagePack map".to_owned());
    };
    (0..tag & 0x0f)
        .map(|_| Ok((scalar(&mut cursor)?, scalar(&mut cursor)?)))
        .collect()
}

fn scalar<'a>(cursor: &mut Cursor<'a>) -> Read<&'a [u8]> {
    let tag = cursor.take(1)?;
    let length = match tag[0] {
        // Small integers and Booleans are part of the tag.
        0x00..=0x7f | 0xe0..=0xff | 0xc2 | 0xc3 => return Ok(tag),
        0xc0 => 0,
        // Strings and binary data.
        tag @ 0xa0..=0xbf => usize::from(tag & 0x1f),
        0xc4 | 0xd9 => usize::from(cursor.byte()?),
        0xc5 | 0xda => usize::from(cursor.u16_big()?),
        0xc6 | 0xdb => cursor.u32_big()? as usize,
        // Integers of 1, 2, 4 and 8 bytes.
        tag @ 0xcc..=0xd3 => 1 << (tag & 0x03),
        // Extensions, such as timestamps, start with a type byte.
        tag @ 0xd4..=0xd8 => 1 + (1 << (tag - 0xd4)),
        0xc7 => 1 + usize::from(cursor.byte()?),
        tag => return Err(format!("unsupported MessagePack type {tag:#04x}")),
    };
    cursor.take(length)
}
