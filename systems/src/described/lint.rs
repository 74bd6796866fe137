//! Finds misspelled and missing placeholders in a store file that is otherwise valid.
//!
//! Braces that contain no valid placeholder name are literal text, which scripts and configuration files rely on. Such
//! text is therefore an error only if it respells a known placeholder.

use toml::Value;

use super::check::line_of;
use super::file::StoreFile;
use super::names::{BUILT_IN_NAMES, COPY};
use super::text::is_name;
use crate::spelling::hint;

/// The keys whose strings are not templates.
const LITERAL_KEYS: [&str; 5] = ["about", "folder", "promises", "raft-log", "values"];
/// The words that users add to the name of a placeholder, as in `{data_dir}`.
const QUALIFIERS: [&str; 7] = ["", "addr", "address", "dir", "directory", "path", "port"];

pub(super) struct Lint {
    pub message: String,
    /// Whether to reject the file. A store that is embedded in a plan is never rejected, so that stored runs still open.
    pub is_error: bool,
}

/// Checks all templates. `source` is the file's text, which is used for line numbers.
pub(super) fn lints(file: &StoreFile, source: Option<&str>) -> Vec<Lint> {
    let document = Value::try_from(file).ok();
    let all = Vec::from_iter(document.iter().flat_map(|value| templates(value, false)));
    let mut lints = Vec::new();
    for &(text, is_argument) in &all {
        let is_script = is_argument && text.contains(char::is_whitespace);
        for name in literal_names(text).filter(|name| !is_variable(text, name)) {
            let intended = respelled(file, name);
            let line = source
                .and_then(|source| line_of(source, name))
                .map_or_else(String::new, |line| format!("line {line}: "));
            lints.push(Lint {
                message: format!(
                    "{line}unknown placeholder {{{name}}} (if it is literal text, define it in [values]){}",
                    hint(intended.as_deref())
                ),
                is_error: intended.is_some() && !is_script,
            });
        }
    }
    if file
        .envelopes()
        .is_some_and(|argv| !argv.iter().any(|arg| arg.contains("{copy}")))
    {
        lints.push(Lint {
            message: "`envelopes` in [encryption] must read {copy}, the copy of the data directory that is audited".to_owned(),
            is_error: true,
        });
    }
    let is_used = |placeholder| all.iter().any(|(text, _)| text.contains(placeholder));
    if file.key_template().is_some() && !(is_used("{key}") && is_used("{encryption}")) {
        lints.push(Lint {
            message: "the nodes receive no key; use {key} in `text` of [encryption], and {encryption} in [start] or [files]".to_owned(),
            is_error: false,
        });
    }
    lints
}

/// Returns each template in a value, and whether it is an argument of a command.
fn templates(value: &Value, is_argument: bool) -> Vec<(&str, bool)> {
    match value {
        Value::String(text) => vec![(text, is_argument)],
        Value::Array(items) => items
            .iter()
            .flat_map(|item| templates(item, true))
            .collect(),
        Value::Table(table) => table
            .iter()
            .filter(|(key, _)| !LITERAL_KEYS.contains(&key.as_str()))
            .flat_map(|(_, item)| templates(item, false))
            .collect(),
        _ => Vec::new(),
    }
}

/// Returns the identifiers in braces that are not replaced, except in the syntax of shells, curl and other templates.
fn literal_names(text: &str) -> impl Iterator<Item = &str> {
    text.match_indices('{').filter_map(|(brace, _)| {
        let rest = &text[brace + 1..];
        let end = rest.find(|ch: char| !ch.is_ascii_alphanumeric() && !"-_.".contains(ch))?;
        let name = &rest[..end];
        let is_identifier = rest[end..].starts_with('}')
            && name.starts_with(|first: char| first.is_ascii_alphabetic());
        (is_identifier && !is_name(name) && !text[..brace].ends_with(['$', '%', '#', '{']))
            .then_some(name)
    })
}

/// Returns whether another statement uses the name without braces, as for a variable in a Python f-string.
fn is_variable(text: &str, name: &str) -> bool {
    let braced = format!("{{{name}}}");
    text.split(['\n', ';'])
        .any(|statement| statement.contains(name) && !statement.contains(&braced))
}

/// Returns the placeholder from which a name differs only in case, separators and qualifiers.
fn respelled(file: &StoreFile, name: &str) -> Option<String> {
    let normalize = |name: &str| name.to_lowercase().replace(['-', '_', '.'], "");
    let of_node = Vec::from_iter(
        file.ports
            .iter()
            .map(String::as_str)
            .chain(["id", "number", "ip"]),
    );
    let of_others = ["leader", "n1", "n2", "n3"]
        .into_iter()
        .flat_map(|node| of_node.iter().map(move |name| format!("{node}.{name}")));
    let defined = file
        .init
        .iter()
        .flat_map(|request| request.names.keys())
        .chain(file.values.keys())
        .chain(file.all.keys())
        .chain(&file.ports);
    let typed = normalize(name);
    BUILT_IN_NAMES
        .iter()
        .chain(&[COPY, "shared", "keyquake"])
        .map(|&known| known.to_owned())
        .chain(defined.cloned())
        .chain(of_others)
        .find(|known| {
            typed
                .split_once(&normalize(known))
                .is_some_and(|(before, after)| {
                    ["", "node"].contains(&before) && QUALIFIERS.contains(&after)
                })
        })
        .map(|known| format!("{{{known}}}"))
}
