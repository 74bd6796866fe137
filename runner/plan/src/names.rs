//! Builds errors for unknown names. Each error suggests the closest known name.

use std::fmt::Display;

use anyhow::anyhow;
use keyquake_systems::text_file;

/// Returns the error for an unknown name, with the closest known name as a suggestion.
pub fn unknown(error: impl Display, input: &str, names: &[&str]) -> anyhow::Error {
    match nearest(input, names.iter().copied()) {
        Some(suggestion) => anyhow!("{error}; did you mean `{suggestion}`?"),
        None => anyhow!("{error}"),
    }
}

/// Adds a suggestion to a parser error that lists the known names itself, such as
/// ``unknown variant `kil`, expected one of `kill`, `pause` ``.
pub fn unknown_in_file(error: &toml::de::Error) -> anyhow::Error {
    let text = text_file::with_short_lines(&error.to_string());
    match nearest_listed(error.message()) {
        Some(suggestion) => anyhow!("{}; did you mean `{suggestion}`?", text.trim_end()),
        None => anyhow!("{}", text.trim_end()),
    }
}

fn nearest_listed(message: &str) -> Option<&str> {
    let listed = [", expected ", "; expected one of ", "; there are "];
    let (unknown, listed) = listed.iter().find_map(|list| message.split_once(list))?;
    // "expected u64" names a type, not a value to suggest.
    if message.contains(", expected ") && !listed.contains('`') {
        return None;
    }
    let input = unknown.split('`').nth(1)?;
    let names = listed.split(|ch: char| !ch.is_alphanumeric() && ch != '-');
    let between = ["", "one", "of", "or"];
    nearest(input, names.filter(|name| !between.contains(name)))
}

/// Returns the known name that is closest to the input. A name that contains the input, or is contained in it, is
/// preferred. Otherwise the smallest edit distance wins.
fn nearest<'a>(input: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let input = input.to_lowercase();
    names.min_by_key(|name| {
        let name = name.to_lowercase();
        let related = !input.is_empty() && (name.contains(&input) || input.contains(&name));
        (!related, strsim::damerau_levenshtein(&input, &name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 5] = ["kill", "pause", "crash-loop", "full-disk", "lost-write"];

    #[test]
    fn suggests_closest_name() {
        for (input, expected) in [
            ("kil", "kill"),
            ("PAUSE", "pause"),
            ("pasue", "pause"),
            ("disk", "full-disk"),
            ("lost-wirtes", "lost-write"),
        ] {
            assert_eq!(nearest(input, NAMES.into_iter()), Some(expected), "{input}");
        }
        assert_eq!(nearest("lim", ["SSER", "LIN"].into_iter()), Some("LIN"));
        assert_eq!(nearest("x", std::iter::empty()), None);
    }

    #[test]
    fn suggests_name_from_parser_error() {
        for (message, expected) in [
            (
                "unknown field `nods`, expected one of `system`, `nodes`",
                Some("nodes"),
            ),
            (
                "unknown variant `apend`, expected `register` or `append`",
                Some("append"),
            ),
            (
                "unknown fault `kil`; expected one of pause, kill, crash-loop",
                Some("kill"),
            ),
            ("missing field `seed`", None),
            ("invalid value: integer `-200`, expected u64", None),
        ] {
            assert_eq!(nearest_listed(message), expected, "{message}");
        }
    }
}
