//! Parses users' TOML files, and suggests a correction for an invalid key or value.

use std::ops::Range;

use keyquake_formats::text_file;
use serde::de::DeserializeOwned;

use crate::spelling::{hint, nearest, similar};

/// The length of the longest value for which corrections are tried.
const VALUE_BYTES_MAX: usize = 200;

/// A parser error with its source line and, if there is one, a correction.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidToml(String);

impl InvalidToml {
    /// Describes an error. Unless serde lists a similar name, `advise` is called with the span of the invalid value.
    pub fn new(
        error: &toml::de::Error,
        advise: impl FnOnce(Range<usize>) -> Option<String>,
    ) -> Self {
        let advice = match nearest_expected(error.message()) {
            Some(name) => hint(Some(name)),
            None => error.span().and_then(advise).unwrap_or_default(),
        };
        let message = text_file::with_short_lines(&error.to_string());
        InvalidToml(format!("{}{advice}", message.trim_end()))
    }
}

/// Parses a file's text.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, InvalidToml> {
    parse_with_names(text, &[])
}

/// Like [`parse`], but may also suggest one of `names`. These are the valid values that serde cannot list, because
/// they are not the variants of an enum.
pub fn parse_with_names<T: DeserializeOwned>(text: &str, names: &[&str]) -> Result<T, InvalidToml> {
    toml::from_str(text)
        .map_err(|error| InvalidToml::new(&error, |span| correction::<T>(text, span, names)))
}

/// Picks a name from serde's error for an unknown field or variant, of which `toml` keeps only the message.
fn nearest_expected(message: &str) -> Option<&str> {
    let rest = message
        .strip_prefix("unknown field `")
        .or_else(|| message.strip_prefix("unknown variant `"))?;
    let (input, expected) = rest.rsplit_once("`, expected ")?;
    nearest(input, expected.split('`').skip(1).step_by(2))
}

/// Returns the advice for the first correction of the value at `span` that the parser accepts.
fn correction<T: DeserializeOwned>(
    text: &str,
    span: Range<usize>,
    names: &[&str],
) -> Option<String> {
    let value = text
        .get(span.clone())
        .filter(|value| (1..=VALUE_BYTES_MAX).contains(&value.len()))?;
    let is_accepted = |replacement: &str| {
        let mut corrected = text.to_owned();
        corrected.replace_range(span.clone(), replacement);
        let Ok(document) = toml::Deserializer::parse(&corrected) else {
            return false;
        };
        // The file may have further errors in other values.
        let replaced = span.start..span.start + replacement.len();
        T::deserialize(document).err().is_none_or(|error| {
            error
                .span()
                .is_some_and(|next| !replaced.contains(&next.start))
        })
    };
    corrections(value, names)
        .into_iter()
        .find_map(|(replacement, advice)| is_accepted(&replacement).then_some(advice))
}

/// Returns the replacements to try for a value, each with the advice that describes it.
fn corrections(value: &str, names: &[&str]) -> Vec<(String, String)> {
    let mut all = Vec::new();
    for string in value.split(['"', '\'']).skip(1).step_by(2) {
        for name in similar(string, names.iter().copied()) {
            all.push((value.replace(string, name), hint(Some(name))));
        }
    }
    let mut add = |action: &str, replacement: String| {
        let advice = format!("; {action}, as in {replacement}");
        all.push((replacement, advice));
    };
    if !value.starts_with(['[', '{']) {
        add("use a list", format!("[{value}]"));
        add("add quotes", format!("\"{value}\""));
    }
    if value.parse::<f64>().is_ok() {
        for unit in ["s", "GB"] {
            add("add a unit and quotes", format!("\"{value}{unit}\""));
        }
    }
    all
}
