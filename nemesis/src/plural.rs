//! Formats counts for evidence texts.

use std::fmt::Display;

/// Formats a count with its noun, which must form its plural with `s`: `1 file`, `2 files`.
pub(crate) fn counted<T: Display + PartialEq + From<u8>>(count: T, noun: &str) -> String {
    let suffix = if count == T::from(1) { "" } else { "s" };
    format!("{count} {noun}{suffix}")
}
