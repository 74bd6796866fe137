//! The formats of histories: names, and detection from the first bytes.

use std::str::FromStr;

use super::lines;

/// The format of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Jepsen's EDN. Porcupine's key-value histories are EDN too.
    Edn,
    /// Jepsen's maps in JSON.
    Json,
    /// Porcupine's test logs of Jepsen runs, with tabs between words.
    Porcupine,
    /// keyquake's own format (`history.kqh`).
    Keyquake,
}

/// The name of no format.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name:?} is no format of histories; there are edn, json, porcupine and keyquake")]
pub struct UnknownFormat {
    /// The unknown name.
    pub name: String,
}

impl FromStr for Format {
    type Err = UnknownFormat;

    fn from_str(name: &str) -> Result<Self, UnknownFormat> {
        match name {
            "edn" => Ok(Format::Edn),
            "json" => Ok(Format::Json),
            "porcupine" => Ok(Format::Porcupine),
            "keyquake" => Ok(Format::Keyquake),
            _ => Err(UnknownFormat {
                name: name.to_owned(),
            }),
        }
    }
}

/// The first byte outside of blanks and comments.
pub(super) fn first_byte(start: &[u8]) -> Option<u8> {
    meaningful(start).next()
}

/// The bytes of a text without blanks, commas and EDN's comments.
fn meaningful(start: &[u8]) -> impl Iterator<Item = u8> + '_ {
    start
        .split(|&byte| byte == b'\n')
        .filter(|line| !line.trim_ascii_start().starts_with(b";"))
        .flatten()
        .copied()
        .filter(|byte| !byte.is_ascii_whitespace() && *byte != b',')
}

/// Text that begins with a map or vector that begins with a string is JSON; text that begins with neither
/// may be a log.
pub(super) fn format_of(start: &[u8]) -> Format {
    let mut bytes = meaningful(start);
    match bytes.next() {
        Some(b'{' | b'[') => match bytes.find(|&byte| byte != b'{' && byte != b'[') {
            Some(b'"') => Format::Json,
            _ => Format::Edn,
        },
        None | Some(b'(') => Format::Edn,
        Some(_) if lines::is_one(start) => Format::Porcupine,
        // A comment or a Markdown fence before JSON is reported by the JSON reader, with its line.
        Some(_)
            if start
                .split(|&byte| byte == b'\n')
                .any(|line| line.starts_with(b"{\"")) =>
        {
            Format::Json
        }
        Some(_) => Format::Edn,
    }
}
