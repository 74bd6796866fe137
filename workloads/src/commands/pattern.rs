//! Expands the placeholders in a script's lines, and compares responses with patterns.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::Value as Json;

pub(super) type Variables = BTreeMap<String, String>;

/// The number of characters of a request or response that a history shows.
const SHOWN: usize = 300;
/// The field of a pattern that allows the response to have further fields.
const OPEN: &str = "...";

/// Replaces each `${name}` and each `<<START..END|SEPARATOR|TEXT>>`.
pub(super) fn expand(text: &str, variables: &Variables) -> String {
    let text = variables
        .iter()
        .fold(text.to_owned(), |text, (name, value)| {
            text.replace(&format!("${{{name}}}"), value)
        });
    let mut parts = text.split("<<");
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    expanded.extend(parts.map(|part| repetition(part).unwrap_or_else(|| format!("<<{part}"))));
    expanded
}

/// Checks whether a text uses a variable that has no value.
pub(super) fn has_unbound(text: &str, variables: &Variables) -> bool {
    let mut names = text
        .split("${")
        .skip(1)
        .filter_map(|rest| rest.split_once('}'));
    names.any(|(name, _)| !variables.contains_key(name))
}

fn repetition(text: &str) -> Option<String> {
    let (inner, rest) = text.split_once(">>")?;
    let (range, inner) = inner.split_once('|')?;
    let (separator, item) = inner.split_once('|')?;
    let (start, end) = bounds(range)?;
    let pieces = Vec::from_iter(item.split('#'));
    let items = (start..end).map(|number| pieces.join(format!("{number:07}").as_str()));
    Some(Vec::from_iter(items).join(separator) + rest)
}

pub(super) fn bounds(range: &str) -> Option<(i64, i64)> {
    let (start, end) = range.split_once("..")?;
    Some((start.parse().ok()?, end.parse().ok()?))
}

/// Returns a short part of a text that includes the character at `position`.
pub(super) fn excerpt(text: &str, position: usize) -> String {
    let start = position.saturating_sub(SHOWN / 2);
    let mut rest = text.chars().skip(start);
    let shown: String = rest.by_ref().take(SHOWN).collect();
    let mark = |is_cut: bool| if is_cut { "…" } else { "" };
    format!("{}{shown}{}", mark(start > 0), mark(rest.next().is_some()))
}

/// A part of a response that does not match its part of the pattern.
pub(super) struct Mismatch<'a> {
    /// The enclosing fields and elements, each followed by a colon and a space.
    pub path: String,
    pub expected: &'a Json,
    pub found: &'a Json,
}

impl Mismatch<'_> {
    fn inside(mut self, parent: &str) -> Self {
        self.path = format!("{parent}: {}", self.path);
        self
    }
}

impl fmt::Display for Mismatch<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (path, expected, found) = (
            &self.path,
            self.expected.to_string(),
            self.found.to_string(),
        );
        if self.expected == "?" {
            return write!(f, "{path}{}", excerpt(&found, 0));
        }
        let same = expected
            .chars()
            .zip(found.chars())
            .take_while(|(a, b)| a == b)
            .count();
        write!(
            f,
            "{path}{} instead of {}",
            excerpt(&found, same),
            excerpt(&expected, same)
        )
    }
}

/// Returns all differences between a response and its pattern, and sets the variables that the pattern names.
pub(super) fn differences<'a>(
    expected: &'a Json,
    found: &'a Json,
    variables: &mut Variables,
) -> Vec<Mismatch<'a>> {
    let matches = match (expected, found) {
        _ if expected.get("error").or(found.get("error")).is_some() => {
            expected["error"] == found["error"]
        }
        (Json::String(pattern), _) if pattern.starts_with('?') => {
            matches_wildcard(&pattern[1..], found, variables)
        }
        (Json::Object(wanted), Json::Object(fields)) => {
            let extra = fields
                .keys()
                .filter(|name| !wanted.contains_key(OPEN) && !wanted.contains_key(*name));
            let names = wanted.keys().filter(|name| *name != OPEN).chain(extra);
            return Vec::from_iter(names.flat_map(|name| {
                let inner = differences(&expected[name], &found[name], variables);
                inner.into_iter().map(move |one| one.inside(name))
            }));
        }
        (Json::Array(wanted), Json::Array(items)) if expected[0] == "?unordered" => {
            sorted(&wanted[1..]) == sorted(items)
        }
        (Json::Array(wanted), Json::Array(items)) if wanted.len() == items.len() => {
            return Vec::from_iter((0..items.len()).flat_map(|index| {
                let inner = differences(&wanted[index], &items[index], variables);
                inner
                    .into_iter()
                    .map(move |one| one.inside(&format!("element {index}")))
            }));
        }
        _ => expected == found,
    };
    Vec::from_iter((!matches).then(|| Mismatch {
        path: String::new(),
        expected,
        found,
    }))
}

fn matches_wildcard(name: &str, found: &Json, variables: &mut Variables) -> bool {
    let text = found
        .as_str()
        .map_or_else(|| found.to_string(), str::to_owned);
    if let Some((low, high)) = bounds(name) {
        return text
            .parse::<i64>()
            .is_ok_and(|number| (low..=high).contains(&number));
    }
    if !name.is_empty() && !found.is_null() {
        variables.insert(name.to_owned(), text);
    }
    !found.is_null()
}

fn sorted(items: &[Json]) -> Vec<String> {
    let mut texts = Vec::from_iter(items.iter().map(Json::to_string));
    texts.sort();
    texts
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn patterns_accept_only_what_they_describe() {
        for (pattern, right, wrong) in [
            (json!("?"), json!(1), json!({"error": "A"})),
            (json!("?5..9"), json!(9), json!(-1)),
            (json!([1, 2]), json!([1, 2]), json!([1, 2, 3])),
            (json!(["?unordered", 1, 2]), json!([2, 1]), json!([2, 1, 1])),
            (json!({"a": 1}), json!({"a": 1}), json!({"a": 1, "b": 2})),
            (
                json!({"a": null, "...": 0}),
                json!({"b": 2}),
                json!({"a": 1}),
            ),
            (json!({"...": 0}), json!({}), json!({"error": "A"})),
            (
                json!({"error": "A"}),
                json!({"error": "A", "message": "x"}),
                json!({}),
            ),
        ] {
            let variables = &mut Variables::new();
            assert!(differences(&pattern, &right, variables).is_empty());
            assert!(
                !differences(&pattern, &wrong, variables).is_empty(),
                "{pattern}"
            );
        }
    }

    #[test]
    fn captured_values_and_repetitions_are_expanded() {
        let variables = &mut Variables::new();
        assert!(differences(&json!(["?id"]), &json!(["x"]), variables).is_empty());
        assert_eq!(
            expand("${id} <<1..3|,|m#>>.", variables),
            "x m0000001,m0000002."
        );
    }
}
