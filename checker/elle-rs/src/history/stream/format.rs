//! History formats, their names, and their detection from the first bytes of a file.

use std::str::FromStr;

use super::lines;

/// The format of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Jepsen's EDN. Porcupine's key-value histories are EDN too.
    Edn,
    /// Jepsen's maps in JSON.
    Json,
    /// The Jepsen logs in Porcupine's tests, with tab-separated fields.
    Porcupine,
    /// keyquake's own format (`history.kqh`).
    Keyquake,
}

/// The error returned when parsing an unknown [`Format`] name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown history format {name:?}; expected edn, json, porcupine or keyquake")]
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

/// Returns the first byte that is not whitespace or part of a comment.
pub(super) fn first_byte(start: &[u8]) -> Option<u8> {
    meaningful(start).next()
}

/// Returns the bytes of the input without whitespace, commas and EDN comments.
fn meaningful(start: &[u8]) -> impl Iterator<Item = u8> + '_ {
    start
        .split(|&byte| byte == b'\n')
        .filter(|line| !line.trim_ascii_start().starts_with(b";"))
        .flatten()
        .copied()
        .filter(|byte| !byte.is_ascii_whitespace() && *byte != b',')
}

/// Detects the format. An input is JSON if it starts with a map or vector whose first element is a string. If it starts
/// with neither a map nor a vector, it may be a log.
pub(super) fn format_of(start: &[u8]) -> Format {
    let mut bytes = meaningful(start);
    match bytes.next() {
        Some(b'{' | b'[') => match bytes.find(|&byte| byte != b'{' && byte != b'[') {
            Some(b'"') => Format::Json,
            _ => Format::Edn,
        },
        None | Some(b'(') => Format::Edn,
        Some(_) if lines::is_one(start) => Format::Porcupine,
        // Treat JSON that follows a comment or a Markdown fence as JSON, so that the JSON reader reports the offending
        // line.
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
